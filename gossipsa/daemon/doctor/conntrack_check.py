"""Checks that the kernel's connection tracking table has room."""

from pathlib import Path

from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Finding, problem

_SETTINGS = Path("/proc/sys/net/netfilter")
_FULL = 0.98
"""Entries keep expiring, so the count of a table that overflows hovers below its limit."""


def check_conntrack() -> list[Finding]:
    try:
        count, limit = (int((_SETTINGS / f"nf_conntrack_{each}").read_text()) for each in ("count", "max"))
    except OSError, ValueError:
        # The host tracks no connections.
        return []
    if not limit or count < _FULL * limit:
        return []
    cause = f"the connection tracking table is full ({limit} entries): new connections and logins fail"
    remedy = "raise net.netfilter.nf_conntrack_max. `conntrack -L` shows what fills the table"
    return [problem(Check.CONNECTIONS, cause, remedy, code=Code.CONNTRACK_FULL)]
