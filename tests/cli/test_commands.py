"""The entry point: exit statuses, and which modules it loads."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_INTERRUPTED, EXIT_UNREAD, main
from tests.cli.small_gateway import daemon_answering


def test_reader_that_has_enough_is_no_error() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    # Not `--help`: newer releases of Python write that without looking whether anybody reads it.
    command = [sys.executable, "-m", "gossipsa", "--version"]
    shown = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, check=False)
    os.close(writer)
    assert (shown.returncode, shown.stderr) == (EXIT_UNREAD, b"")


def test_interrupted_command_ends_without_a_traceback(
    config: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(_: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("gossipsa.cli.operate.draining.time.sleep", interrupt)
    with daemon_answering(config.parent / "a.sock"):
        assert main(["drain", "--wait", "--config", str(config)]) == EXIT_INTERRUPTED
    assert capsys.readouterr().err.count("Traceback") == 0


def test_unknown_command_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as raised:
        main(["dance"])
    assert raised.value.code == 2


@pytest.mark.parametrize(
    ("loaded", "unwanted"),
    [
        ("()", {"msgspec", "gossipsa.cli.inspect"}),
        ("{'status'}", {"trio", "pyroute2", "shtab"}),
        ("None", {"tomlkit"}),
    ],
    ids=["help", "status", "client-package"],
)
def test_parser_imports_only_what_it_needs(loaded: str, unwanted: set[str]) -> None:
    program = (
        f"import sys, gossipsa.cli; gossipsa.cli.commands.build_parser(loaded={loaded}); print(*sys.modules)"
    )
    assert not unwanted & set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
