"""The current code reads every field of the files that `store_fifth.py` writes with 0.5.0 and later."""

from __future__ import annotations

import subprocess
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from gossipsa.cli.setup.backup import Backup, Record
from gossipsa.cli.setup.pools import stored_shared_pools
from gossipsa.daemon.features.guards.network_guards import STATE_FILE, load_state
from gossipsa.daemon.features.history import ledger as history
from gossipsa.daemon.features.history.entries import Account, join
from gossipsa.daemon.features.leases.gate import Gate
from gossipsa.daemon.features.leases.ledger import Ledger, Range, between
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from gossipsa.daemon.state.state_files import KnownGateway, read_gateways
from gossipsa.ipsec.security_association import Identity
from gossipsa.key_files import read_identities
from tests.releases.earlier_release import FIFTH, LATEST, SIXTH, NoHistoryError
from tests.releases.test_stored_formats import RECORDED_BEFORE


@pytest.fixture(scope="module", params=[FIFTH, SIXTH, LATEST], ids=str)
def stored(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    try:
        source = request.param.source()
    except NoHistoryError as error:
        pytest.skip(str(error))
    directory = tmp_path_factory.mktemp("stored")
    for script in (RECORDED_BEFORE / "record.py", Path(__file__).with_name("store_fifth.py")):
        subprocess.run([sys.executable, "-P", script, directory], cwd=source, check=True)
    return directory


def test_leases_and_their_gate_open(stored: Path) -> None:
    parked = {2: Identity(2, b"carol")}
    assert LedgerFile(stored / "state", stored / "admin.sock").read("12:34") == {
        "staff": Ledger(
            Range(ip_address("10.99.0.1"), 254),
            top=8,
            held=0xF0,
            given=0x0F,
            parked=parked,
            allotted=between(8, 33),
        ),
        "staff6": Ledger(Range(ip_address("2001:db8::1"), 1 << 20), allotted=between(0, 128), is_unsure=True),
    }
    assert Gate(stored / "state", port=500, nat_port=4500).is_needed


def test_failover_history_opens(stored: Path) -> None:
    accounts = history.read(stored / "state" / "history")
    drain = {"origin": "a", "planned": True, "cause": "drain", "addresses": ("192.0.2.100",)}
    assert accounts == [
        Account(author="a", time=1000.0, version=2, expected=5, stayed=1, target="b", **drain),
        Account(author="b", time=1000.5, version=3, duration_s=1.5, moved=4, settled=True, **drain),
    ]
    (entry,) = join(accounts)
    assert (entry.gateway, entry.to, entry.lost, entry.duration_s) == ("a", {"b": 4}, 2, 2.0)


def test_client_networks_open(stored: Path) -> None:
    homes, served_in = load_state(stored / "state" / STATE_FILE)
    assert (list(homes), homes["a"].is_guarded, served_in) == (["a"], True, "a boot ID")
    assert [each.to_network() for each in homes["a"].published] == [ip_network("10.99.0.0/24")]
    assert [each.to_network() for each in homes["a"].seen] == [ip_network("2001:db8:1::/48")]


def test_known_gateways_open(stored: Path) -> None:
    (identity,) = read_identities(stored / "trust.renewed")
    assert read_gateways(stored / "state") == (KnownGateway("192.0.2.1:7946", identity),)


def test_undo_record_backups_and_shared_pools_open(stored: Path) -> None:
    backup = Backup(stored / "gossipsa.toml")
    assert backup.record == Record(
        replaced_keepalived=True,
        keepalived_was_enabled=False,
        enabled_charon="strongswan.service",
        owes_test_move=True,
    )
    edits = [(file, each.before, each.after) for file, runs in backup.edits().items() for each in runs]
    assert edits == [(stored / "swanctl.conf", "before\n", "after\n")]
    assert backup.last_undone(stored / "gossipsa.conf").read_text() == "removed\n"
    assert stored_shared_pools(stored / "gossipsa.toml") == {"staff": ip_network("10.99.0.0/22")}
