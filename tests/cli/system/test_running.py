"""`gossipsa run`. tests/daemon has the tests of a running daemon."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION, main


def test_run_refuses_a_bad_configuration_with_the_status_that_ends_restarts(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(config.read_text() + "colour = 1\n")

    assert main(["run", "--config", str(config)]) == EXIT_CONFIGURATION
    assert "admin.colour: is not a known setting" in capsys.readouterr().err
