"""Opens the files of `record.write_files` with version 0.8.0, and writes again those that it would replace.

It runs in that version's source, so its imports do not follow a move or a new name in the current package.
"""

import sys
from pathlib import Path

import trio

sys.path.insert(0, "")

from gossipsa import key_files
from gossipsa.cli._authority.authority_key_file import read_authority_key
from gossipsa.cli._authority.issued_identities import issued_under, recorded_grants
from gossipsa.cli._setup.backup import Backup, Record
from gossipsa.cli._setup.pools import store_shared_pools, stored_shared_pools
from gossipsa.daemon._features.ends.end_file import EndFile
from gossipsa.daemon._features.guards.network_guards import STATE_FILE, encode_saved, load_state
from gossipsa.daemon._features.history import ledger as history
from gossipsa.daemon._features.leases.gate import Gate
from gossipsa.daemon._features.leases.ledger_file import LedgerFile
from gossipsa.daemon._features.radius.session_file import read_state, write_state
from gossipsa.daemon._state import state_files as lists
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import decode_token
from gossipsa.wire.enrolment_key import decode_enrolment_key
from gossipsa.wire.text_form import TextKind, from_text

directory = Path(sys.argv[1])
state, config = directory / "state", directory / "gossipsa.toml"

trust = key_files.read_trust_list(directory / "trust")
assert read_authority_key(directory / "authority.key", passphrase=None).public in trust.authorities
key_files.read_gateway_keys(directory / "private.key")
token = decode_token(from_text(TextKind.TOKEN, (directory / "token").read_text()))
renewed = key_files.read_identities(directory / "trust.renewed")
assert [*issued_under(directory / "trust", trust).identities] == [token.identity, *renewed]
key = decode_enrolment_key(from_text(TextKind.ENROLMENT_KEY, (directory / "enrolment.key").read_text()))
assert recorded_grants(directory / "trust", trust) == [key.grant]

lists.write_trust_list(state, encode(key_files.read_trust_list(state / "trust")))
lists.write_identities(state, lists.read_renewed(state))
lists.write_members(state, lists.read_members(state))
lists.write_called_owners(state, lists.read_called_owners(state))
lists.write_drained(state, draining=lists.is_drained(state))
lists.write_pins(state, lists.read_pins(state))
lists.write_sites(state, lists.read_sites(state))
lists.write_gateways(state, lists.read_gateways(state))
lists.write_gateways(state, lists.read_stopped(state), lists.STOPPED_FILE)

ledgers = LedgerFile(state, directory / "admin.sock")
trio.run(ledgers.write, "12:34", ledgers.read("12:34"))
trio.run(ledgers.link)
assert Gate(state, port=500, nat_port=4500).is_needed
write_state(state, read_state(state))
(state / "history").write_bytes(history.encode(history.read(state / "history")))
homes, served_in = load_state(state / STATE_FILE)
(state / STATE_FILE).write_bytes(encode_saved(homes, served_in=served_in))
ends = EndFile(state, report=print)
ends._write(ends.ends, replaces=True)

backup = Backup(config)
assert backup.record != Record()
backup.note()
assert [each.after for each in backup.edits()[directory / "swanctl.conf"]] == ["after\n"]
store_shared_pools(config, stored_shared_pools(config))
