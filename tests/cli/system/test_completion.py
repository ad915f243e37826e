"""Completion in real shells on a terminal."""

import os
import pty
import select
import shutil
import subprocess

import pytest

from gossipsa.cli.commands import COMMANDS, main

_COMPINIT = "bindkey -e; LISTMAX=999; autoload -Uz compinit; compinit -u -D"
_SHELLS = {
    "bash": ("bash --norc -i", "bind 'set page-completions off'; source <(cat _gossipsa)"),
    "zsh": ("zsh -f -i", f"{_COMPINIT}; source <(cat _gossipsa)"),
    "zsh-package": ("zsh -f -i", f"fpath=($PWD $fpath); {_COMPINIT}"),
}
_COMPLETED = {
    "stat\t": "status",
    "auth\tiss\t--req\t": "authority issue --request",
    "completion z\t": "completion zsh",
    "addresses --json mo\t": "addresses --json move",
    "demo --format s\t": "demo --format svg",
    "drain --wait --ti\t": "drain --wait --timeout",
    "trust a-f\t": "trust a-file",
    "join a-f\t": "join a-file",
    "status --config a-d\tw\t--cl\t": "status --config a-directory/with space --client",
    "setup --join a-f\t": "setup --join a-file",
    "setup --join --y\t": "setup --join --yes",
    "page --listen 80\t --c\t": "page --listen 80 --config",
    "authority issue --request a-f\t": "authority issue --request a-file",
    "authority renew --identity a-f\ta-f\t": "authority renew --identity a-file a-file",
}


def enter(terminal: int, keys: str) -> str:
    """Type a line, and return what the terminal shows up to the next prompt."""
    os.write(terminal, f"{keys}\n".encode())
    shown = b""
    while b"ready>" not in shown.partition(b"<end>")[2]:
        assert select.select([terminal], [], [], 30)[0], shown
        shown += os.read(terminal, 65536)
    return shown.decode()


@pytest.fixture
def terminal(shell, tmp_path, capsys):
    """A shell with completion, in which `gossipsa` prints its arguments."""
    command, load = _SHELLS[shell]
    program = command.split()[0]
    if shutil.which(program) is None:
        pytest.skip(f"needs {program}")
    assert main(["completion", program]) == 0
    (tmp_path / "_gossipsa").write_text(capsys.readouterr().out)
    (tmp_path / "a-file").touch()
    (tmp_path / "a-directory").mkdir()
    (tmp_path / "a-directory/with space").touch()
    ours, theirs = pty.openpty()
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "TERM": "xterm", "PS1": "ready>"}
    with subprocess.Popen(
        ["setsid", "--ctty", *command.split()],
        cwd=tmp_path,
        env=environment,
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
    ) as process:
        try:
            enter(ours, f'{load}; gossipsa() {{ echo "<$*><e""nd>"; }}; gossipsa')
            yield ours
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)


@pytest.mark.parametrize("shell", _SHELLS)
def test_tab_completes_commands_options_choices_and_files(shell, terminal):
    for typed, completed in _COMPLETED.items():
        shown = enter(terminal, f"gossipsa {typed}")
        assert f"<{completed}>" in shown, shown
        assert "not found" not in shown
    listing = enter(terminal, "gossipsa \t\t")
    assert [command.name for command in COMMANDS if command.name not in listing] == []
    assert shell == "bash" or "Show one client" in listing
    assert "--until-restart" in enter(terminal, "gossipsa drain \t\t\t")
