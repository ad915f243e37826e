"""`gossipsa status`."""

import json
from pathlib import Path

import msgspec
import pytest

from gossipsa.cli.commands import main
from tests.cli.small_gateway import STATUS, daemon_answering


@pytest.mark.parametrize("columns", ["20", "80", "400", None])
def test_status_shows_members_clients_and_copies_however_narrow_the_terminal(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, columns: str | None
) -> None:
    monkeypatch.delenv("COLUMNS", raising=False)
    if columns is not None:
        monkeypatch.setenv("COLUMNS", columns)
    with daemon_answering(config.parent / "a.sock"):
        assert main(["status", "--config", str(config)]) == 0
    output = capsys.readouterr().out

    for word in (
        "b",
        "failed",
        "80.2 ms",
        "81.5 ms",
        "TCP blocked",
        "berlin",
        "192.0.2.20:7946",
        "older release",
        "the first 50 of 60",
        "60 with 1 replica",
        "gateway-failed",
    ):
        assert word in output
    assert any({"b", "failed,", "80.2", "berlin"} <= set(line.split()) for line in output.splitlines())


def test_one_client_is_found_by_its_identity(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    wanted = msgspec.structs.replace(STATUS.clients[58], identity="Notebook@example.org", movable=True)
    status = msgspec.structs.replace(STATUS, clients=(*STATUS.clients[:58], wanted, STATUS.clients[59]))
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        assert main(["status", "--config", str(config), "--client", "notebook@"]) == 0
        shown = capsys.readouterr().out
        assert main(["status", "--config", str(config), "--json", "--client", "notebook@"]) == 0
        (found,) = json.loads(capsys.readouterr().out)["clients"]
    assert shown.count(" owner ") == 1
    assert "Notebook@example.org" in shown
    assert found["client"] == wanted.client


def test_status_as_json_is_what_the_daemon_says(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with daemon_answering(config.parent / "a.sock"):
        assert main(["status", "--config", str(config), "--json"]) == 0
    status = json.loads(capsys.readouterr().out)

    assert status["members"][0]["state"] == "failed"
    assert status["copies"] == {"1": 60}


def test_status_shows_that_a_gateway_is_being_drained(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    status = msgspec.structs.replace(STATUS, draining=True, moving=16)
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        assert main(["status", "--config", str(config)]) == 0
    assert "draining: 60 clients left, 16 being moved" in capsys.readouterr().out
