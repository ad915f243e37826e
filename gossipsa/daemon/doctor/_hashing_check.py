"""Checks that the kernel can add the policies of many clients quickly. No IO."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from gossipsa.backends.strongswan.settings import HASHED_FROM_CLIENTS, POLICY_HASH_BITS
from gossipsa.daemon.doctor.remedies import RESTART_CHARON
from gossipsa.examination import Check, Finding, warning
from gossipsa.plain_text import plural

_QUICK_KERNEL = (6, 12)


def check_policy_hashing(settings: Mapping[str, str], *, ike_sas: int, kernel: str) -> Iterator[Finding]:
    """Warn if each new policy is compared with all others. `kernel` is the release, as from `uname -r`."""
    name, release = POLICY_HASH_BITS.format(4), tuple(map(int, re.findall(r"\d+", kernel)[:2]))
    if ike_sas >= HASHED_FROM_CLIENTS and release < _QUICK_KERNEL and not settings.get(name):
        yield warning(
            Check.CHARON,
            f"Linux {kernel} adds IPsec policies slowly when there are many, which can prolong the failover "
            f"of {plural(ike_sas, 'client')} by seconds or minutes",
            "on every gateway, use Linux 6.12 or later. Or, if no site or shunt policy overlaps a pool, set "
            f"{name} = 0, likewise for ipv6, and {RESTART_CHARON}",
        )
