"""Writes the state files and setup records of 0.5.0 or later. Run it in that source, after `record.py`.

The imports are that release's private paths, so they do not follow a move in the current package.
"""

import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import trio

sys.path.insert(0, "")

from gossipsa import __version__
from gossipsa.backends.guards.home_networks import HomeNetworks
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.cli._setup.backup import Backup
from gossipsa.cli._setup.pools import store_shared_pools
from gossipsa.cli.host_setup.plan import FilePlan
from gossipsa.daemon._features.guards.network_guards import STATE_FILE, encode_saved
from gossipsa.daemon._features.history import ledger as history
from gossipsa.daemon._features.history.entries import Account
from gossipsa.daemon._features.leases.gate import Gate
from gossipsa.daemon._features.leases.ledger import Ledger, Range
from gossipsa.daemon._features.leases.ledger_file import LedgerFile
from gossipsa.daemon._state.state_files import KnownGateway, write_gateways
from gossipsa.ipsec.security_association import Identity
from gossipsa.key_files import read_identities

directory = Path(sys.argv[1])
state, config = directory / "state", directory / "gossipsa.toml"

pools = {
    "staff": Ledger(Range(ip_address("10.99.0.1"), 254), top=8, held=0xF0, parked={2: Identity(2, b"carol")}),
    "staff6": Ledger(Range(ip_address("2001:db8::1"), 1 << 20), is_unsure=True),
}
ledger = LedgerFile(state) if __version__ == "0.5.0" else LedgerFile(state, directory / "admin.sock")
trio.run(ledger.write, "12:34", pools)
gate = Gate(state, port=500, nat_port=4500)
(gate.store if __version__ == "0.5.0" else gate._store)(is_needed=True)

drain = {"origin": "a", "planned": True, "cause": "drain", "addresses": ("192.0.2.100",)}
accounts = (
    Account(author="a", time=1000.0, version=2, expected=5, stayed=1, target="b", **drain),
    Account(author="b", time=1000.5, version=3, duration_s=1.5, moved=4, settled=True, **drain),
)
(state / "history").write_bytes(history.encode(accounts))

home = HomeNetworks()
home.publish([prefix_of(ip_network("10.99.0.0/24"))])
home.seen.add(prefix_of(ip_network("2001:db8:1::/48")))
home.is_guarded = True
(state / STATE_FILE).write_bytes(encode_saved({"a": home}, served_in="a boot ID"))
write_gateways(state, [KnownGateway("192.0.2.1:7946", *read_identities(directory / "trust.renewed"))])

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
