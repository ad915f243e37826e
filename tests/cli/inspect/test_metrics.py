"""`gossipsa metrics`."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import main
from tests.cli.small_gateway import daemon_answering


def test_metrics_are_passed_on(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with daemon_answering(config.parent / "a.sock"):
        assert main(["metrics", "--config", str(config)]) == 0
    assert capsys.readouterr().out == "gossipsa_up 1\n"
