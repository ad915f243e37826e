"""Years in the life of a mesh from `gossipsa setup`: real daemons on loopback, with an advanced clock."""

import io
import os
import re
import shutil
import subprocess
import sys
import time

import msgspec
import pytest

from gossipsa.backends import services
from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.cli.setup.authority import key_file, keyring_of, own_key
from gossipsa.cli.setup.mesh import comes_true, is_running, status_of
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.state.state_files import read_gateways, read_members, read_renewed
from gossipsa.key_files import write_private_file
from gossipsa.wire.trust import sign_trust_list
from tests.backends.strongswan.real_charon import network_namespace
from tests.cli.operators import Operator

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("ip"), reason="needs root and iproute2")

YEAR_S = 366 * 86_400
DAEMON = """import sys, time
now = time.time
time.time = lambda: now() + int(sys.argv[1])
from gossipsa.cli.commands import main
main(["run", "--config", sys.argv[2]])
"""


class Hosts(Operator):
    """Gateways named by one letter. Stands in for their systemd."""

    def __init__(self, directory, capsys, monkeypatch):
        super().__init__(directory, capsys)
        self.ahead_s, self.daemons, self._patch = 0, {}, monkeypatch.setattr
        now = time.time
        self._patch(time, "time", lambda: now() + self.ahead_s)
        self._patch(services, "has_systemd", lambda unit: True)

    def setup(self, name, *arguments, piped="", status=0):
        self._patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(piped.encode())))
        self._patch(services, "start_gossipsa", lambda: self.boot(name))
        host = ("--config", self.config(name), "--name", name, "--listen", f"127.0.0.{ord(name)}")
        memory = ("--set", "ike.daemon=none", "--set", "kernel.backend=memory")
        assert self.type("setup", "--yes", *host, *memory, *arguments) == status, self.said
        return re.findall(r"gossipsa-[a-z-]+:[^'\s]+", self.printed)

    def boot(self, *names):
        self.kill(*names)
        for name in names:
            command = [sys.executable, "-c", DAEMON, str(self.ahead_s), self.config(name)]
            self.daemons[name] = subprocess.Popen(command)
        assert comes_true(lambda: all(is_running(self.config(name)) for name in names), every_s=0.1)

    def kill(self, *names):
        for name in self.daemons.keys() & names:
            self.daemons[name].kill()
            self.daemons.pop(name).wait()

    def sees(self, name, **states):
        return comes_true(
            lambda: {each.name: each.state for each in status_of(self.config(name)).members} == states
        )

    def configuration(self, name):
        return load_configuration(self.config(name))


@pytest.fixture
def hosts(tmp_path, capsys, monkeypatch):
    (tmp_path / "strongswan.conf").write_text(
        f"charon {{ plugins {{ vici {{ socket = unix://{tmp_path}/no }} }} }}"
    )
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    with network_namespace():
        made = Hosts(tmp_path, capsys, monkeypatch)
        yield made
        made.kill(*made.daemons)


def test_mesh_outlives_its_first_gateway(hosts):
    recovery, secret = hosts.setup("a")
    for name in "bc":
        assert hosts.setup(name, "--join", piped=secret) == []
    assert hosts.sees("b", a="alive", c="alive")
    states = [hosts.configuration(name).state_directory for name in "bc"]
    assert comes_true(
        lambda: all(read_members(each) and len(read_gateways(each) or ()) == 2 for each in states)
    )
    stolen = own_key(hosts.configuration("a"))

    hosts.kill("a")
    hosts.ahead_s = 10 * YEAR_S
    hosts.boot("b", "c")
    assert hosts.sees("b", a="failed", c="alive")

    hosts.setup("b", "--invite", status=EXIT_CONFIGURATION)
    for name, key in (("a", ""), ("a", key_file(hosts.configuration("a")).read_text()), ("A", recovery)):
        hosts.setup("b", "--revoke", name, piped=key, status=EXIT_CONFIGURATION)
    hosts.setup("b", "--revoke", "a", piped=recovery)
    trust = keyring_of(hosts.configuration("b")).trust
    assert trust.is_revoked(keyring_of(hosts.configuration("a")).own)
    later = msgspec.structs.replace(trust, version=trust.version + 1, authorities=(stolen.public,))
    assert not trust.accepts(sign_trust_list(later, stolen))
    stored = (each.read_bytes() for each in hosts.directory.rglob("*") if each.is_file())
    assert not any(recovery.encode() in data for data in stored)

    # The new identities exist only in the state directories, and must survive more than one restart.
    for _ in range(2):
        hosts.ahead_s += YEAR_S
        hosts.boot("b", "c")
        assert hosts.sees("b", c="alive")
    (secret,) = hosts.setup("c", "--invite", piped=recovery)
    hosts.setup("a", "--join", piped=secret)
    assert hosts.sees("a", b="alive", c="alive")
    assert own_key(hosts.configuration("a")) is None


def test_first_gateway_admits_and_revokes_until_the_authority_goes_offline(hosts):
    recovery, secret = hosts.setup("a")
    hosts.setup("b", "--join", piped=secret)
    hosts.ahead_s = YEAR_S
    hosts.boot("a", "b")
    (secret,) = hosts.setup("a", "--invite")
    hosts.setup("c", "--join", piped=secret)
    assert hosts.sees("c", a="alive", b="alive")
    hosts.setup("a", "--revoke", "b")
    assert hosts.sees("c", a="alive")

    hosts.setup("a", "--offline-authority", piped=recovery)
    assert not key_file(hosts.configuration("a")).exists()
    state = hosts.configuration("a").state_directory
    write_private_file(hosts.directory / "authority.key", recovery)
    shutil.copy(state / "trust", hosts.directory)
    shutil.copy(state / "identities", hosts.directory / "trust.issued")
    assert hosts.sees("a", c="alive")
    assert hosts.type("authority", "revoke", *hosts.authority, "--name", "c") == 0, hosts.said
    assert hosts.type("trust", "--config", hosts.config("a"), hosts.directory / "trust") == 0, hosts.said
    assert hosts.sees("a")


@pytest.mark.parametrize("has_systemd", [True, False])
def test_cancelled_invitation_admits_no_further_gateway(hosts, monkeypatch, has_systemd):
    _, secret = hosts.setup("a")
    hosts.setup("b", "--join", piped=secret)
    hosts.setup("a", "--cancel-invitations")
    with monkeypatch.context() as patch:
        patch.setattr("gossipsa.cli.setup.gateway.wait_for_others", lambda *_: None)
        hosts.setup("c", "--join", piped=secret)
    assert comes_true(lambda: status_of(hosts.config("a")).refusals)
    assert status_of(hosts.config("a")).refusals[0].reason == "enrolment key closed"
    assert hosts.sees("a", b="alive")

    (secret,) = hosts.setup("a", "--invite")
    if not has_systemd:
        assert comes_true(lambda: any(each.refuses_us for each in status_of(hosts.config("c")).refusals))
        monkeypatch.setattr(services, "has_systemd", lambda unit: False)
        hosts.setup("c", "--join", piped=secret, status=1)
        assert "restart gossipsa" in hosts.said
        hosts.boot("c")
    hosts.setup("c", "--join", piped=secret)
    assert hosts.sees("c", a="alive", b="alive")


@pytest.mark.long
@pytest.mark.parametrize("has_witness", [True, False])
def test_gateway_that_was_down_accepts_one_that_joined_meanwhile(hosts, has_witness):
    recovery, secret = hosts.setup("a")
    hosts.setup("b", "--join", piped=secret)
    assert comes_true(lambda: read_gateways(hosts.configuration("b").state_directory))
    hosts.kill("b")
    assert hosts.sees("a", b="failed")
    hosts.setup("c", "--join", piped=secret)
    assert comes_true(lambda: read_gateways(hosts.configuration("c").state_directory))
    absent = keyring_of(hosts.configuration("b")).identity
    assert comes_true(lambda: absent in read_renewed(hosts.configuration("c").state_directory))
    hosts.kill("a", "c")
    hosts.ahead_s = YEAR_S
    hosts.boot(*"abc" if has_witness else "bc")
    if not has_witness:
        (secret,) = hosts.setup("b", "--invite", piped=recovery)
        hosts.setup("c", "--join", "--set", 'mesh.seeds=["127.0.0.98:7946"]', piped=secret)
    assert hosts.sees("b", a="alive" if has_witness else "failed", c="alive")
