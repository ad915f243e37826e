"""Records the files that this version stores, as samples for later versions. Run it as root at a release.

python -m tests.releases.record
"""

import contextlib
import io
import re
import subprocess
import sys
import tempfile
import time
from ipaddress import ip_address, ip_network
from pathlib import Path

import trio

from gossipsa import __version__
from gossipsa.backends.guards.home_networks import HomeNetworks
from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.cli import main
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.plan.plan import FilePlan
from gossipsa.cli.setup.pools import store_shared_pools
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.session_facts import Login
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.features.guards.formats import encode_saved
from gossipsa.daemon.features.guards.network_guards import STATE_FILE
from gossipsa.daemon.features.history import ledger as history
from gossipsa.daemon.features.history.entries import Account
from gossipsa.daemon.features.leases.gate import Gate
from gossipsa.daemon.features.leases.ledger import Ledger, Range, between
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from gossipsa.daemon.features.radius.packet import StatusType
from gossipsa.daemon.features.radius.session import Request, Session
from gossipsa.daemon.features.radius.session_file import SavedSa, SavedSession, SavedState, write_state
from gossipsa.daemon.features.sessions.database import Change, Database
from gossipsa.daemon.features.sessions.entries import End, Entry, Leg
from gossipsa.daemon.state import state_files
from gossipsa.identifiers import Endpoint, Epoch, GatewayInstance
from gossipsa.ipsec.security_association import Identity, IkeSpis
from gossipsa.key_files import read_identities, read_trust_list
from gossipsa.wire.codec import encode
from gossipsa.wire.relayed import Usage
from tests.backends.strongswan.real_charon import network_namespace
from tests.cli.conftest import _LINKS
from tests.cli.gateway_host import Gateway
from tests.cli.operators import Operator
from tests.cli.setup.test_gateway import FILE, SWANCTL
from tests.cli.setup.test_undo import WITH_POOL
from tests.releases.samples import pack

_DAYS = ("--days", "36500")
_ADDRESS = ip_address("192.0.2.1")
_SPIS = IkeSpis(b"i" * 8, b"r" * 8)


def write_files(directory):
    """Write one file of each format, with a value in each field. Tests expect these values."""
    (state := directory / "state").mkdir()
    _write_authority(directory)
    _write_lists(state, directory)
    _write_leases(state, directory)
    _write_features(state)
    _write_session_log(state)
    _write_setup_records(directory)


def _type(*arguments):
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        assert main(list(map(str, arguments))) == 0
    return printed.getvalue()


def _write_authority(directory):
    files = ("--key", directory / "authority.key", "--trust", directory / "trust")
    _type("authority", "init", *files, "--mesh", "made-for-tests", "--no-passphrase")
    request = _type("genkey", "--out", directory / "private.key")
    token = _type("authority", "admit", *files, "--name", "amsterdam", *_DAYS, request)
    (directory / "token").write_text(token)
    _type("authority", "renew", *files, *_DAYS, "--out", directory / "trust.renewed")
    _type("authority", "enrolment-key", *files, "--name", "rome", "--out", directory / "enrolment.key")


def _write_lists(state, directory):
    (renewed,) = read_identities(directory / "trust.renewed")
    state_files.write_identities(state, [encode(renewed)])
    state_files.write_trust_list(state, encode(read_trust_list(directory / "trust")))
    state_files.write_members(state, [Endpoint(_ADDRESS, 7946), Endpoint(ip_address("2001:db8::1"), 7946)])
    state_files.write_redirected_owners(state, [GatewayInstance("rome 2", bytes(range(16)))])
    state_files.write_drained(state, draining=True)
    state_files.write_pins(state, [_ADDRESS])
    state_files.write_sites(state, [ip_network("10.1.0.0/16"), ip_address("2001:db8::7")])
    for name in (state_files.GATEWAYS_FILE, state_files.STOPPED_FILE):
        state_files.write_gateways(state, [state_files.KnownGateway("192.0.2.1:7946", renewed)], name)


def _write_leases(state, directory):
    pool, parked = Range(ip_address("10.99.0.1"), 254), {2: Identity(2, b"carol")}
    pools = {
        "staff": Ledger(pool, top=8, held=0xF0, parked=parked, allotted=between(100, 200)),
        "staff6": Ledger(Range(ip_address("2001:db8::1"), 1 << 20), is_unsure=True),
    }
    trio.run(LedgerFile(state, directory / "admin.sock").write, "12:34", pools)
    Gate(state, port=500, nat_port=4500)._store(is_needed=True)


def _write_features(state):
    session = Session(timeout_s=60)
    saved = SavedSession(
        client=bytes(16),
        spis=_SPIS,
        session=session,
        inherited=Usage(bytes_in=1),
        counted=Usage(bytes_in=2),
        sas=(SavedSa(id=SaId(256, _ADDRESS), is_inbound=True, mark=(3, 4)),),
    )
    stop = Request(status=StatusType.STOP, session=session)
    write_state(state, SavedState(sessions=(saved,), requests=(stop,)))

    drain = {"origin": "a", "planned": True, "cause": "drain", "addresses": ("192.0.2.100",)}
    accounts = (
        Account(author="a", time=1000.0, version=2, expected=5, stayed=1, target="b", **drain),
        Account(author="b", time=1000.5, version=3, duration_s=1.5, moved=4, settled=True, **drain),
        Account(author="a", origin="b", time=2000.0, moved=3, settled=True, instance="01", reported=4),
    )
    (state / "history").write_bytes(history.encode(accounts))

    home = HomeNetworks()
    home.publish([prefix_of(ip_network("10.99.0.0/24"))])
    home.seen.add(prefix_of(ip_network("2001:db8:1::/48")))
    home.is_guarded = True
    (state / STATE_FILE).write_bytes(encode_saved({"a": home}, served_in="a boot ID"))

    last_confirmed = SentRequest(spis=_SPIS, message_id=7)
    last = Ownership(client=bytes(16), owner="a", epoch=Epoch(3, b"b" * 16), last_confirmed=last_confirmed)
    ends = [SessionEnd(bytes([it]) * 16, it, None if it is EndKind.ORDERED else last) for it in EndKind]
    EndFile(state, report=print)._write(ends, replaces=True)


def _write_session_log(state):
    login = Login(
        Identity(2, b"laptop"), Identity(3, b"carol@example.org"), "staff", (ip_address("10.99.0.7"),)
    )
    first, second = Epoch(1, b"a" * 16), Epoch(2, b"b" * 16)
    legs = Leg(first, 1, 1_000, "a", _ADDRESS), Leg(second, 3, 2_000, "b", ip_address("2001:db8::1"))
    entry = Entry(bytes(16), login, legs, 900, 3_000, (End(second, EndReason.TIMEOUT, 4_000, True, True),))
    held = Entry(b"h" * 16, login, legs[:1], is_duplicate=True)
    database = Database(state)
    database.begin(now_ms=500)
    database.write([Change(entry, 4_000, None), Change(held, 1_000, first.boot)], {first.boot: 5_000})


def _write_setup_records(directory):
    config = directory / "gossipsa.toml"
    (edited := directory / "swanctl.conf").write_text("before\n")
    backup = Backup(config)
    backup.write([FilePlan(file=edited, old="before\n", new="after\n")])
    backup.note(
        replaced_keepalived=True,
        keepalived_was_enabled=False,
        enabled_charon="strongswan.service",
        owes_test_move=True,
    )
    store_shared_pools(config, {"staff": ip_network("10.99.0.0/22")})
    (removed := directory / "gossipsa.conf").write_text("removed\n")
    Backup(config, is_undo=True).remove(removed)


def record_mesh(directory, version, program):
    """Two gateways that `gossipsa setup` has joined, with what it has printed, and when."""

    def set_up(name, *arguments, piped=""):
        config = directory / name / "gossipsa.toml"
        host = ("--config", config, "--name", name, "--listen", f"127.0.0.{ord(name)}")
        memory = ("--set", "ike.daemon=none", "--set", "kernel.backend=memory")
        printed = _set_up(program, directory, "--yes", *host, *memory, *arguments, piped=piped)
        return re.findall(r"gossipsa-[a-z-]+:[^'\s]+", printed)

    vici = f"charon {{ plugins {{ vici {{ socket = unix://{directory}/no }} }} }}"
    (directory / "strongswan.conf").write_text(vici)
    recovery, invitation = set_up("a")
    set_up("b", "--join", piped=invitation)
    (directory / "printed").write_text(f"{int(time.time()) + 1}\n{recovery}\n{invitation}\n")
    pack(directory, version, "mesh")


def record_host(directory, version, program):
    """strongSwan's files before `gossipsa setup`, and the host's files afterwards."""
    subprocess.run(["ip", "-batch", "-"], input=_LINKS, text=True, check=True)
    gateway = Gateway(directory, Operator(directory, capsys=None))
    gateway.write(FILE, SWANCTL)
    pack(directory, version, "before-setup")
    _set_up(program, directory, "--config", gateway.config, "--name", "a", *WITH_POOL.split())
    pack(directory, version, "after-setup")


def _set_up(program, directory, *arguments, piped=""):
    # It must not start a gossipsa that is installed on this host.
    (systemctl := directory / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    systemctl.chmod(0o755)
    environment = {
        "PATH": str(directory),
        "STRONGSWAN_CONF": str(directory / "strongswan.conf"),
        "SWANCTL_DIR": str(directory / "swanctl"),
    }
    command = [*program, "setup", *arguments]
    done = subprocess.run(command, input=piped, env=environment, capture_output=True, text=True, check=False)
    systemctl.unlink()
    assert "setup is not finished" in done.stderr, done.stderr
    return done.stdout


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        write_files(Path(temporary))
        pack(Path(temporary), __version__, "files")
    for record in (record_mesh, record_host):
        with tempfile.TemporaryDirectory() as temporary, network_namespace():
            record(Path(temporary), __version__, (sys.executable, "-m", "gossipsa"))
