"""The files that `gossipsa init` writes, with a reason for each line that an operator may want to change."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from gossipsa.diagnosis.charon_facts import VICI_PATHS, CharonFacts
from gossipsa.diagnosis.interfaces import InterfaceAddress
from gossipsa.identifiers import Endpoint
from gossipsa.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE, IKE_SA_TABLE_SIZE, POLICY_HASHING

SEEDS_LINE = "seeds = []"
_HA = "charon.plugins.ha"
_SEGMENT_COUNT = 16

CHARON_SETTINGS = f"""# For gossipsa; written by `gossipsa init`. charon reads this when it starts.
charon {{
    # gossipsa makes the routes of clients that it moves, and routes of charon's would hide them.
    install_routes = no
    # Without a table, charon looks through all its clients for each one that comes.
    ikesa_table_size = {IKE_SA_TABLE_SIZE}
    plugins {{
        # charon tells gossipsa of its clients over loopback.
        ha {{
            local = {HA_REMOTE.address}
            remote = {HA_LOCAL.address}
            monitor = no
            resync = yes
            fifo_interface = no
            segment_count = {_SEGMENT_COUNT}
        }}
        # The kernel files policies by the client's address: else it looks through all for each new one.
        kernel-netlink {{
{POLICY_HASHING}
        }}
    }}
}}
"""


def configuration_text(
    listen: Endpoint,
    *,
    reached: Endpoint,
    addresses: Sequence[InterfaceAddress],
    charon: CharonFacts | None,
    settings: Mapping[str, str],
    directory: Path | None,
) -> str:
    """A configuration for what was found.

    Args:
        reached: where other gateways reach this one.
        settings: of strongswan.conf, by dotted names.
        directory: where all files of the gateway are to be; None for the usual places.
    """
    others = [str(each.address) for each in addresses if each.address != listen.address]
    lines = [
        "# gossipsa on this gateway; written by `gossipsa init`. All other settings have their defaults:",
        "# examples/gossipsa.toml of the release tells of each. Check changes with `gossipsa doctor`.",
        "",
        "[gateway]",
        "# The mesh port, UDP and TCP. Open it between gateways, and to nobody else.",
        f'listen = "{listen}"',
    ]
    if others:
        lines.append(f"# Other addresses of this host: {', '.join(others)}.")
    lines += [
        "# If the others reach it elsewhere, such as behind a static NAT:",
        f'#advertise = "198.51.100.10:{listen.port}"' if reached == listen else f'advertise = "{reached}"',
    ]
    if directory is not None:
        lines += [
            'private_key_file = "private.key"',
            'identity_file = "identity"',
            'state_directory = "state"',
        ]
    lines += ["", "[mesh]"]
    if directory is not None:
        lines.append('trust_file = "trust"')
    lines += [
        "# Some gateways that are mostly there: `gossipsa join` fills this in. They know all others.",
        SEEDS_LINE,
        "",
        "[ike]",
        "# Clients reach charon at the address above, and at that of the other family on the same interface.",
        "# If that is not so:",
        f'#addresses = ["{listen.address}"]',
        *_charon_lines(charon, settings),
    ]
    if directory is not None:
        lines += ["", "[admin]", 'socket = "admin.sock"']
    return "\n".join(lines) + "\n"


def _charon_lines(charon: CharonFacts | None, settings: Mapping[str, str]) -> list[str]:
    """Both ends of the link to charon have to agree."""
    count = settings.get(f"{_HA}.segment_count", "1" if f"{_HA}.local" in settings else str(_SEGMENT_COUNT))
    lines = ["# As charon.plugins.ha has it.", f"segment_count = {count}"]
    if charon is not None and charon.vici_path != VICI_PATHS[0]:
        lines.append(f'vici_path = "{charon.vici_path}"')
    for key, theirs, default in (("ha_local", "remote", HA_LOCAL), ("ha_remote", "local", HA_REMOTE)):
        address = settings.get(f"{_HA}.{theirs}", str(default.address))
        if address != str(default.address):
            lines.append(f'{key} = "{f"[{address}]" if ":" in address else address}:{HA_PORT}"')
    pools = [value for name, value in settings.items() if name.startswith(f"{_HA}.pools.")]
    if pools:
        quoted = ", ".join(f'"{pool}"' for pool in pools)
        lines += [
            "# Addresses of clients that moved away are not leased again from these.",
            f"address_pools = [{quoted}]",
        ]
    return lines
