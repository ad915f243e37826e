"""A mesh from an earlier release's `gossipsa setup` is run, managed and undone by the current code."""

import re
import subprocess

import pytest

from gossipsa.backends import services
from gossipsa.cli.setup.authority import key_file
from gossipsa.cli.setup.mesh import status_of
from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.conftest import gateway
from tests.cli.setup.test_gateway import FILE, SWANCTL, files, run
from tests.cli.setup.test_undo import UNDO, WITH_POOL
from tests.daemon.test_setup_mesh import hosts, pytestmark
from tests.releases.earlier_release import FIFTH, FOURTH, LATEST, SIXTH

__all__ = ["gateway", "hosts", "pytestmark"]

WITH_SETUP = [pytest.param(FOURTH, marks=pytest.mark.long), FIFTH, SIXTH, LATEST]


def run_setup(release, directory, *arguments, piped=""):
    release.source()
    # It must not start a gossipsa that is installed on this host.
    (systemctl := directory / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    systemctl.chmod(0o755)
    environment = {
        "PATH": str(directory),
        "STRONGSWAN_CONF": str(directory / "strongswan.conf"),
        "SWANCTL_DIR": str(directory / "swanctl"),
    }
    command = [release.program, "setup", *arguments]
    done = subprocess.run(command, input=piped, env=environment, capture_output=True, text=True, check=False)
    assert "setup is not finished" in done.stderr
    return done.stdout


def released_setup(release, hosts, name, *arguments, piped=""):
    """Returns the secrets that it prints."""
    host = ("--config", hosts.config(name), "--name", name, "--listen", f"127.0.0.{ord(name)}")
    memory = ("--set", "ike.daemon=none", "--set", "kernel.backend=memory")
    printed = run_setup(release, hosts.directory, "--yes", *host, *memory, *arguments, piped=piped)
    return re.findall(r"gossipsa-[a-z-]+:[^'\s]+", printed)


@pytest.mark.parametrize("release", WITH_SETUP, ids=str)
def test_files_invitation_and_recovery_key_keep_working(release, hosts):
    recovery, secret = released_setup(release, hosts, "a")
    released_setup(release, hosts, "b", "--join", piped=secret)
    hosts.boot("a", "b")
    hosts.setup("c", "--join", piped=secret)
    assert hosts.sees("a", b="alive", c="alive")
    assert all(each.post_quantum for each in status_of(hosts.config("a")).members)
    assert hosts.setup("a", "--invite")
    hosts.setup("a", "--offline-authority", piped=recovery)
    assert not key_file(hosts.configuration("a")).exists()


@needs_charon
@pytest.mark.parametrize("release", WITH_SETUP, ids=str)
def test_undo_restores_the_files_that_a_released_setup_has_edited(release, gateway, monkeypatch):
    monkeypatch.setattr(services, "has_systemd", lambda unit: False)
    gateway.write(FILE, SWANCTL)
    before = files(gateway)
    run_setup(release, gateway.directory, "--config", gateway.config, "--name", "a", *WITH_POOL.split())
    (gateway.directory / "systemctl").unlink()
    assert (gateway.directory / FILE).read_text() != SWANCTL
    assert "Now restart charon" in run(gateway, UNDO)
    assert {file: data for file, data in files(gateway).items() if "backup" not in file.parts} == before
