"""`--json`: every field that a command prints is described in docs/reference/json.md, and keeps its name."""

import json
import time
from pathlib import Path

import msgspec
import pytest

from gossipsa.agent.pinhole_keeper import StandbyList
from gossipsa.agent.report import ClientReport, ConnectionReport
from gossipsa.cli import main
from tests.cli.small_gateway import STATUS, daemon_answering, enrol
from tests.reference.json_shapes import assert_documented


def printed(capsys: pytest.CaptureFixture[str], *command: str) -> str:
    assert main(list(command)) == 0
    output = capsys.readouterr().out
    assert_documented(command, output)
    return output


def test_commands_print_json(
    config: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("gossipsa.cli.operate.draining.POLL_S", 0.0)
    enrol(config)
    capsys.readouterr()
    where = ("--json", "--config", str(config))
    checked = json.loads(printed(capsys, "check", *where))
    assert (checked["gateway"], checked["mesh"], checked["seeds"]) == ("a", "m", ["127.0.0.1:17946"])

    empty = msgspec.structs.replace(STATUS, draining=True, copies={}, clients=())
    with daemon_answering(config.parent / "a.sock", status=lambda: empty) as asked:
        trust = json.loads(printed(capsys, "trust", "--dry-run", str(config.parent / "trust"), *where))
        assert (trust["before"], trust["version"], trust["taken"], trust["dry_run"]) == (3, 1, False, True)
        (sample,) = json.loads(printed(capsys, "metrics", *where))["metrics"]
        assert (sample["name"], sample["labels"], sample["value"]) == ("gossipsa_up", {}, 1.0)
        left = {"gateway": "a", "draining": True, "clients": 0, "moving": 0}
        assert json.loads(printed(capsys, "drain", *where)) == left
        assert json.loads(printed(capsys, "drain", "--wait", *where)) == left
        assert json.loads(printed(capsys, "undrain", *where)) == {**left, "draining": False}
    shown = json.loads(
        printed(capsys, "authority", "show", "--json", "--trust", str(config.parent / "trust"))
    )
    assert (shown["mesh"], [each["name"] for each in shown["issued"]]) == ("m", ["a"])
    assert asked == ["drain", "drain", "undrain"], "a dry run hands nothing over"


def test_client_agent_prints_json(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    connection = ConnectionReport(name="vpn", gateway="192.0.2.10", others=(), answer=StandbyList.GIVEN)
    report = ClientReport(connections=(connection,), written_s=time.monotonic())
    (tmp_path / "status.json").write_bytes(msgspec.json.encode(report))
    (tmp_path / "client.toml").write_text('status_file = "status.json"')
    output = printed(capsys, "client", "status", "--json", "--config", str(tmp_path / "client.toml"))
    assert json.loads(output)["connections"][0]["name"] == "vpn"
