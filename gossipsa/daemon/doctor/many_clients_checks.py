"""Checks the settings of charon that slow down the failover of many clients. No IO."""

import re
from collections.abc import Iterator, Mapping

from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.settings import (
    HASHED_FROM_CLIENTS,
    POLICY_HASH_BITS,
    PROCESS_ROUTE,
    ROUTING_MARK,
    UNUSED_MARK,
)
from gossipsa.daemon.doctor.remedies import RESTART_CHARON
from gossipsa.findings import Check, Finding, warning
from gossipsa.plain_text import plural

_QUICK_KERNEL = (6, 12)


def check_policy_hashing(settings: Mapping[str, str], *, ike_sas: int, kernel: str) -> Iterator[Finding]:
    """Warn if each new policy is compared with all others. `kernel` is the release, as from `uname -r`."""
    name, version = POLICY_HASH_BITS.format(4), tuple(map(int, re.findall(r"\d+", kernel)[:2]))
    if ike_sas >= HASHED_FROM_CLIENTS and version < _QUICK_KERNEL and not settings.get(name):
        yield warning(
            Check.CHARON,
            f"Linux {kernel} adds IPsec policies slowly when there are many, which can prolong the failover "
            f"of {plural(ike_sas, 'client')} by seconds or minutes",
            "on every gateway, use Linux 6.12 or later. Or, if no site or shunt policy overlaps a pool, set "
            f"{name} = 0, likewise for ipv6, and {RESTART_CHARON}",
        )


def check_route_events(settings: Mapping[str, str], *, ike_sas: int) -> Iterator[Finding]:
    """Warn if charon reads each client's route, unless the operator has chosen that."""
    if ike_sas >= HASHED_FROM_CLIENTS and not settings.get(PROCESS_ROUTE):
        yield warning(
            Check.CHARON,
            f"charon reads every new route, which slows down the failover of {plural(ike_sas, 'client')}",
            f"on every gateway, set {PROCESS_ROUTE} = no and {RESTART_CHARON}. Set it to yes instead if "
            "charon must send MOBIKE updates when the gateway's routes change",
        )


def check_route_dumps(settings: Mapping[str, str], *, ike_sas: int) -> Iterator[Finding]:
    """Warn if charon reads all routes for each client that connects or is imported."""
    installs_routes = is_enabled(settings.get("charon.install_routes"), default=True)
    if ike_sas >= HASHED_FROM_CLIENTS and installs_routes and not settings.get(ROUTING_MARK):
        yield warning(
            Check.CHARON,
            f"charon reads all routes for each client, which slows down the failover of "
            f"{plural(ike_sas, 'client')}",
            f"on every gateway, set {ROUTING_MARK} = {UNUSED_MARK} and {RESTART_CHARON}",
        )
