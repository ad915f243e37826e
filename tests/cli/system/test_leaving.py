"""`gossipsa leave`."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import main
from tests.cli.small_gateway import daemon_answering


def test_leave_warns_of_remaining_clients(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with daemon_answering(config.parent / "a.sock") as asked:
        assert main(["leave", "--config", str(config)]) == 0
    said = capsys.readouterr()
    assert said.out.startswith("a is leaving the mesh")
    assert "60 clients stay connected to this gateway, without failover protection" in said.err
    assert asked == ["leave"]
