"""The completion script does in a real bash what it promises."""

from __future__ import annotations

import shutil
import subprocess
from importlib.util import find_spec
from pathlib import Path

import pytest

from gossipsa.cli._system.completion import bash_completion
from gossipsa.cli.commands import COMMANDS, main

_ASK = """
source /dev/stdin
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _gossipsa 2>/dev/null; echo "${COMPREPLY[@]}"
"""

# A zsh on a terminal of its own. Each `zpty -r` waits for what is to appear there.
_TYPE_INTO_ZSH = r"""
zmodload zsh/zpty
zpty typed zsh -f -i
zpty -w typed 'autoload -Uz compinit; compinit -u -D; source ./completion; print re""ady'
zpty -r typed seen '*ready*'
zpty -w -n typed $'gossipsa auth\t iss\t --req\t'
zpty -r typed seen '*authority*issue*--request*'
zpty -w -n typed $'\C-ugossipsa \t'
zpty -r typed seen '*explain*Show one client*'
zpty -w -n typed $'\C-ugossipsa trust a-tr\t'
zpty -r typed seen '*a-trust-list*'
zpty -d typed
"""


def completed(*words: str) -> list[str]:
    """What bash offers for the last word."""
    asked = ["bash", "--norc", "-c", _ASK, "bash", "gossipsa", *words]
    return subprocess.run(
        asked, input=bash_completion(), capture_output=True, text=True, check=True
    ).stdout.split()


def test_bash_offers_commands_options_and_choices() -> None:
    assert {command.name for command in COMMANDS} <= set(completed(""))
    assert completed("stat") == ["status"]
    assert "--client" in completed("status", "--")
    assert "issue" in completed("authority", "")
    assert "--request" in completed("authority", "issue", "--r")
    assert {"bash", "zsh"} <= set(completed("completion", ""))
    assert completed("status", "--config", "") == [], "files are for the shell to offer"


@pytest.mark.skipif(shutil.which("zsh") is None, reason="needs zsh")
def test_zsh_completes_what_is_typed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["completion", "zsh"]) == 0
    (tmp_path / "completion").write_text(capsys.readouterr().out)
    (tmp_path / "a-trust-list").touch()
    typed = ["zsh", "-f", "-c", _TYPE_INTO_ZSH]
    done = subprocess.run(typed, cwd=tmp_path, capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(("shell", "command"), [("bash", "complete -F"), ("zsh", "compdef")])
def test_script_is_printed(shell: str, command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["completion", shell]) == 0
    assert f"{command} _gossipsa gossipsa" in capsys.readouterr().out


def test_every_command_is_there() -> None:
    """A command whose module is missing would be found by who types it."""
    assert all(find_spec(f"gossipsa.cli.{command.place.partition(':')[0]}") for command in COMMANDS)
