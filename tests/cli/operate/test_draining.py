"""`gossipsa drain` and `gossipsa undrain`."""

from pathlib import Path

import msgspec
import pytest

from gossipsa.cli.commands import EXIT_FAILED, main
from gossipsa.status import AddressStatus, GatewayStatus
from tests.cli.small_gateway import STATUS, daemon_answering


def test_drain_waits_until_nobody_is_left(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    left = [({"1": 60}, 16), ({"1": 20}, 16), ({"1": 20}, 16), ({}, 2), ({}, 0)]
    # Right after a start nobody knows yet who is here.
    settled = [False]

    def next_status() -> GatewayStatus:
        if settled:
            return msgspec.structs.replace(STATUS, draining=True, copies={}, settled=settled.pop())
        copies, moving = left.pop(0)
        return msgspec.structs.replace(STATUS, draining=True, copies=copies, moving=moving)

    monkeypatch.setattr("gossipsa.cli.operate.draining.POLL_S", 0.0)
    with daemon_answering(config.parent / "a.sock", status=next_status) as asked:
        assert main(["drain", "--wait", "--config", str(config)]) == 0

    assert asked == ["drain"]
    assert left == []
    assert capsys.readouterr().out.splitlines() == [
        *(f"Draining a: {count} clients remaining" for count in (60, 20, 0)),
        "a is drained. Run `gossipsa undrain` to put it back into service.",
    ]


def test_drain_ends_and_names_the_clients_that_do_not_follow(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    status = msgspec.structs.replace(
        STATUS, draining=True, copies={"2": 1}, moving=1, clients=STATUS.clients[:1]
    )
    monkeypatch.setattr("gossipsa.cli.operate.draining.POLL_S", 0.0)
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        command = ["drain", "--wait", "--timeout", "0", "--config", str(config)]
        assert main(command) == EXIT_FAILED
    said = capsys.readouterr()
    assert said.out == "Draining a: 1 client remaining\n"
    assert "no client has moved for 0 s. a still serves 1 client (10.0.1.2:4500)." in said.err
    assert "`gossipsa undrain`" in said.err


@pytest.mark.parametrize(
    ("left", "exit_status", "complaint"),
    [
        ({"unconfirmed": 2}, EXIT_FAILED, "the drain has lost 2 clients"),
        ({"state": "held", "holder": "a", "takers": ("b",)}, EXIT_FAILED, "has taken 192.0.2.100"),
        ({"state": "yielded"}, EXIT_FAILED, "has taken 192.0.2.100"),
        ({"state": "held", "holder": "a", "takers": ("b",), "pinned": True}, 0, "because it is pinned"),
    ],
)
def test_drain_of_an_empty_gateway_reports_what_has_not_arrived(
    left, exit_status, complaint, config, capsys
) -> None:
    if "state" in left:
        left = {"addresses": (AddressStatus(address="192.0.2.100", **left),)}
    status = msgspec.structs.replace(STATUS, draining=True, copies={}, **left)
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        assert main(["drain", "--wait", "--timeout", "0", "--config", str(config)]) == exit_status
    assert complaint in capsys.readouterr().err


def test_drain_that_is_undone_by_somebody_fails(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossipsa.cli.operate.draining.POLL_S", 0.0)
    with daemon_answering(config.parent / "a.sock") as asked:
        assert main(["drain", "--wait", "--config", str(config)]) == EXIT_FAILED
        assert main(["undrain", "--config", str(config)]) == 0

    assert asked == ["drain", "undrain"]
    complaints = capsys.readouterr().err
    assert "the drain was cancelled" in complaints
    assert "warning: applied, but could not be saved, so a restart would undo it: disk full" in complaints
