"""The first content of the files that `gossipsa init` writes."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE, CharonSettings
from gossipsa.cli.setup.plan.charon_plan import SEGMENT_COUNT, WITHOUT_MONITOR, basic_settings, settings_text
from gossipsa.daemon.doctor.charon_facts import VICI_PATHS, CharonFacts
from gossipsa.daemon.doctor.interfaces import InterfaceAddress
from gossipsa.identifiers import Endpoint

SEEDS_LINE = "seeds = []"
_HA = "charon.plugins.ha"

CHARON_SETTINGS = settings_text(
    [*basic_settings(CharonSettings(segment_count=SEGMENT_COUNT)), WITHOUT_MONITOR]
)
"""charon's settings on a gateway without pools and service addresses."""


def configuration_text(
    listen: Endpoint,
    *,
    reached: Endpoint,
    addresses: Sequence[InterfaceAddress],
    charon: CharonFacts | None,
    settings: Mapping[str, str],
    directory: Path | None,
) -> str:
    """The text of a new gossipsa.toml.

    Args:
        reached: where other gateways reach this one.
        settings: of strongswan.conf, by dotted names.
        directory: holds all files of the gateway; None for the default paths.
    """
    others = [str(each.address) for each in addresses if each.address != listen.address]
    lines = [
        "# Written by gossipsa, which keeps your edits when it changes this file.",
        "# examples/gossipsa.toml describes every setting. Check your changes with `gossipsa doctor`.",
        "",
        "[gateway]",
        "# The mesh port, UDP and TCP. Allow it only between the gateways.",
        f'listen = "{listen}"',
    ]
    if others:
        lines.append(f"# Other addresses of this host: {', '.join(others)}.")
    lines += [
        "# The address at which other gateways reach this one, if it differs, as behind a 1:1 NAT.",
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
        "# Gateways to contact at startup. Joining a mesh fills this in.",
        SEEDS_LINE,
        "",
        "[ike]",
        "# charon's local addresses. Default: that of `listen`, and the other family's on its interface.",
        f'#addresses = ["{listen.address}"]',
        "# The addresses that clients use, if they differ, as behind a 1:1 NAT. Default: `advertise`.",
        '#public_addresses = ["198.51.100.10"]',
        *_charon_lines(charon, settings),
    ]
    if directory is not None:
        lines += ["", "[admin]", 'socket = "admin.sock"']
    return "\n".join(lines) + "\n"


def _charon_lines(charon: CharonFacts | None, settings: Mapping[str, str]) -> list[str]:
    """The keys that must agree with charon's settings."""
    count = settings.get(f"{_HA}.segment_count", "1" if f"{_HA}.local" in settings else str(SEGMENT_COUNT))
    lines = ["# Must match charon.plugins.ha.segment_count.", f"segment_count = {count}"]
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
            "# Must match charon.plugins.ha.pools.",
            f"address_pools = [{quoted}]",
        ]
    return lines
