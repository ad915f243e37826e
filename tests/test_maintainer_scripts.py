"""The Debian packages' scripts, with their paths moved into a directory in which no systemd runs."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from gossipsa.cli.setup.backup import Backup

REPOSITORY = Path(__file__).parents[1]
SYSTEMCTL = shutil.which("systemctl")


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    write_program(tmp_path / "gossipsa", "")
    return tmp_path


def write_program(file, text):
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(0o755)


def run_script(root, name, *arguments, check=True):
    text = (REPOSITORY / "packaging/debian" / name).read_text()
    text = re.sub(r"(?<=[ =])/(run|usr|etc|var)/", rf"{root}/\1/", text)
    return subprocess.run(["sh", "-c", text, name, *arguments], check=check).returncode


@pytest.mark.parametrize(("is_replaced", "is_active"), [(True, False), (True, True), (False, False)])
def test_removal_warns_while_keepalived_is_still_off(root, capfd, is_replaced, is_active):
    write_program(root / "systemctl", f'case "$*" in *is-active*) {str(is_active).lower()};; esac')
    Backup(root / "etc/gossipsa/gossipsa.toml").note(replaced_keepalived=is_replaced, owes_test_move=True)
    run_script(root, "control/prerm", "upgrade")
    assert not capfd.readouterr().err
    run_script(root, "control/prerm", "remove")
    assert ("systemctl unmask keepalived" in capfd.readouterr().err) == (is_replaced and not is_active)


@pytest.mark.skipif(not SYSTEMCTL, reason="needs systemctl")
@pytest.mark.parametrize("is_wanted", [True, False])
def test_the_agent_keeps_its_state_through_an_upgrade_and_a_reinstallation(root, is_wanted):
    write_program(root / "systemctl", f'exec {SYSTEMCTL} --root={root} "$@"')
    (units := root / "usr/lib/systemd/system").mkdir(parents=True)
    shutil.copy(REPOSITORY / "examples/gossipsa-client.service", units)
    link = root / "etc/systemd/system/multi-user.target.wants/gossipsa-client.service"

    def is_enabled_after(script, *arguments):
        run_script(root, f"client-control/{script}", *arguments)
        return link.is_symlink()

    assert is_enabled_after("postinst", "configure", "")
    if not is_wanted:
        link.unlink()
    for _ in range(2):
        assert is_enabled_after("postinst", "configure", "1") == is_wanted
        assert not is_enabled_after("prerm", "remove")
        assert not is_enabled_after("postrm", "remove")
    assert not is_enabled_after("postrm", "purge")
    assert not list(root.glob("var/lib/*"))


@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
@pytest.mark.parametrize(
    ("installed", "daemon", "refused"),
    [
        ("0.7.0-1", "0.7.0", "0.7.0"),
        ("0.7.0-1", "silent", "0.7.0-1"),
        ("0.8.0-1", "0.7.0", "0.7.0"),
        ("0.7.0-1", "stopped", None),
        ("0.8.0-1", "0.8.0", None),
        ("0.10.0-1", "silent", None),
    ],
)
def test_a_daemon_that_cannot_share_a_mesh_is_not_replaced(root, capfd, installed, daemon, refused):
    write_program(root / "systemctl", str(daemon != "stopped").lower())
    status = json.dumps({"members": [{"version": "0.1.0"}], "version": daemon}, indent=2)
    write_program(root / "gossipsa", f"echo '{status}'" if daemon[0].isdigit() else "exit 1")
    assert run_script(root, "control/preinst", "upgrade", installed, check=False) == bool(refused)
    said = capfd.readouterr().err
    assert re.findall(r"version (\S+) is running.*Upgrade all gateways to 0.8.0", said) == [refused] * bool(
        refused
    )
