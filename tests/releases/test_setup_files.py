"""This version runs, manages and undoes what a released `gossipsa setup` has made."""

import subprocess
import time

import pytest

from gossipsa.backends import services
from gossipsa.cli.setup.authority import key_file
from gossipsa.cli.setup.mesh import status_of
from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.conftest import gateway
from tests.cli.setup.test_gateway import files, run
from tests.cli.setup.test_undo import UNDO
from tests.daemon.test_setup_mesh import hosts, pytestmark
from tests.releases.earlier_release import LATEST
from tests.releases.samples import unpack, versions

__all__ = ["gateway", "hosts", "pytestmark"]


@pytest.mark.parametrize("version", versions("mesh"))
def test_files_invitation_and_recovery_key_keep_working(version, hosts):
    printed_s, recovery, invitation = (
        (unpack(hosts.directory, version, "mesh") / "printed").read_text().split()
    )
    hosts.ahead_s = int(printed_s) - int(time.time())
    hosts.boot("a", "b")
    hosts.setup("c", "--join", piped=invitation)
    assert hosts.sees("a", b="alive", c="alive")
    assert all(each.post_quantum for each in status_of(hosts.config("a")).members)
    assert hosts.setup("a", "--invite")
    hosts.setup("a", "--offline-authority", piped=recovery)
    assert not key_file(hosts.configuration("a")).exists()


@needs_charon
@pytest.mark.parametrize("version", versions("after-setup"))
def test_undo_restores_the_files_that_a_released_setup_has_edited(version, gateway, monkeypatch):
    monkeypatch.setattr(services, "has_systemd", lambda unit: False)
    unpack(gateway.directory, version, "before-setup")
    before = files(gateway)
    unpack(gateway.directory, version, "after-setup")
    assert not before.items() <= files(gateway).items()
    assert "Now restart charon" in run(gateway, UNDO)
    assert {file: data for file, data in files(gateway).items() if "backup" not in file.parts} == before


def test_previous_release_accepts_the_files_of_a_new_setup(hosts):
    hosts.setup("a")
    hosts.kill("a")
    subprocess.run([LATEST.program, "check", "--config", hosts.config("a")], check=True)
