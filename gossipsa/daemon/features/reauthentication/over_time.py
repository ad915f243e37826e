"""Finds how long charon tolerates an overdue reauthentication. VICI does not list that. No IO."""

from __future__ import annotations

import re

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection

_TIME = re.compile(r"(0|[1-9][0-9]*) *([smhd]?)")
_UNITS_S = {"": 1, "s": 1, "m": 60, "h": 3_600, "d": 86_400}


def over_time_s(name: str, listed: ListedConnection, files: CharonConfiguration) -> int | None:
    """Return a connection's `over_time` or `margintime`; None if the files do not tell."""
    if (connection := files.connections.get(name)) is None:
        return None
    if connection.conn is not None:
        settings = connection.conn.settings
        text = settings.get("margintime") or settings.get("rekeymargin") or "9m"
    else:
        default_s = max(listed.reauth_s, listed.rekey_s) // 10
        text = files.swanctl.values.get(("connections", name, "over_time")) or str(default_s)
    match = _TIME.fullmatch(text.lower())
    return int(match[1]) * _UNITS_S[match[2]] if match else None
