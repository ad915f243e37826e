"""The Debian packages' scripts, with their paths moved into a directory in which no systemd runs."""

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
    for name in ("py3compile", "gossipsa"):
        write_program(tmp_path / name, "")
    return tmp_path


def write_program(file, text):
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(0o755)


def run_script(root, name, *arguments):
    text = (REPOSITORY / "packaging/debian" / name).read_text()
    text = re.sub(r"(?<=[ =])/(run|usr|etc|var)/", rf"{root}/\1/", text)
    subprocess.run(["sh", "-c", text, name, *arguments], check=True)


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


@pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root")
def test_an_upgrade_shows_the_running_daemon_the_keys_that_its_unit_no_longer_hides(root):
    names = ("etc/swanctl/private", "etc/swanctl/rsa", "etc/gossipsa/backup")
    for name in ("run/systemd/system", "inaccessible/dir", *(f"{each}/key" for each in names)):
        (root / name).mkdir(parents=True)
    hide = "".join(f"mount -n --bind inaccessible/dir {name}; " for name in names)
    command = ["unshare", "--mount", "sh", "-ec", f"{hide}echo; read line; ls -d etc/*/*/key"]
    with subprocess.Popen(command, cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as daemon:
        assert daemon.stdout.readline()
        answers = f"*MainPID*) echo {daemon.pid};; *Inaccessible*) echo -{root}/etc/swanctl/rsa;;"
        write_program(root / "systemctl", f'case "$*" in {answers} esac')
        run_script(root, "control/postinst", "configure", "0.5.0-1")
        assert daemon.communicate(b"\n")[0] == b"etc/swanctl/private/key\n"
