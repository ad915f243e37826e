"""A mesh from the latest release's `gossipsa setup` is run and managed by the current code."""

import re
import subprocess

from gossipsa.cli._setup.authority import key_file
from gossipsa.cli._setup.mesh import status_of
from tests.daemon.test_setup_mesh import hosts, pytestmark
from tests.releases.earlier_release import LATEST

__all__ = ["hosts", "pytestmark"]


def released_setup(hosts, name, *arguments, piped=""):
    """Returns the secrets that it prints."""
    LATEST.source()
    host = ("--config", hosts.config(name), "--name", name, "--listen", f"127.0.0.{ord(name)}")
    memory = ("--set", "ike.daemon=none", "--set", "kernel.backend=memory")
    command = [LATEST.program, "setup", "--yes", *host, *memory, *arguments]
    # It must not start a gossipsa that is installed on this host.
    (systemctl := hosts.directory / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    systemctl.chmod(0o755)
    environment = {"PATH": str(hosts.directory), "STRONGSWAN_CONF": str(hosts.directory / "strongswan.conf")}
    done = subprocess.run(command, input=piped, env=environment, capture_output=True, text=True, check=False)
    assert "setup is not finished" in done.stderr
    return re.findall(r"gossipsa-[a-z-]+:[^'\s]+", done.stdout)


def test_files_invitation_and_recovery_key_keep_working(hosts):
    recovery, secret = released_setup(hosts, "a")
    released_setup(hosts, "b", "--join", piped=secret)
    hosts.boot("a", "b")
    hosts.setup("c", "--join", piped=secret)
    assert hosts.sees("a", b="alive", c="alive")
    assert all(each.post_quantum for each in status_of(hosts.config("a")).members)
    assert hosts.setup("a", "--invite")
    hosts.setup("a", "--offline-authority", piped=recovery)
    assert not key_file(hosts.configuration("a")).exists()
