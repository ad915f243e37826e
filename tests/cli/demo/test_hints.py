"""The commands that a newcomer is told to type are the right ones, and work."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from gossipsa import __version__
from gossipsa.cli import main
from gossipsa.cli.demo.hints import typed_command


@pytest.mark.parametrize(
    "directory", [Path(sys.prefix).parent, Path(__file__).parent], ids=["above", "apart"]
)
def test_hint_works_without_gossipsa_on_the_path(directory, monkeypatch, tmp_path):
    monkeypatch.chdir(directory)
    monkeypatch.setenv("PATH", str(tmp_path))
    done = subprocess.run(["/bin/sh", "-c", typed_command("--version")], capture_output=True, check=True)
    assert done.stdout.decode() == f"gossipsa {__version__}\n"


@pytest.mark.parametrize(("path", "hint"), [("own/bin", "gossipsa"), ("other/bin", "own/bin/gossipsa")])
def test_hint_is_short_only_if_the_path_leads_to_this_installation(path, hint, monkeypatch, tmp_path):
    for name in ("own", "other"):
        (tmp_path / name / "bin").mkdir(parents=True)
        (tmp_path / name / "bin/gossipsa").touch(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "executable", os.fspath(tmp_path / "own/bin/python"))
    monkeypatch.setenv("PATH", os.fspath(tmp_path / path))
    assert typed_command("status", "a b") == f"{hint} status 'a b'"


@pytest.mark.parametrize(("exists", "remedy"), [(False, "run `gossipsa setup`"), (True, "correct the file")])
def test_doctor_recommends_setup_only_on_a_new_host(exists, remedy, tmp_path, capsys):
    if exists:
        (tmp_path / "gossipsa.toml").write_text("[gateway")
    assert main(["doctor", "--config", str(tmp_path / "gossipsa.toml")]) == 1
    assert remedy in " ".join(capsys.readouterr().out.split())
