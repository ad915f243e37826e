"""Derives charon's timers from its files, because VICI lists only `rekey_time`. No IO.

Source: strongSwan, vici_config.c, stroke_config.c and starter's confread.c.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.files.child_settings import number
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.core.model.lifetimes import Lifetime

_TIME = re.compile(r"(0x[0-9a-f]+|[0-9]+) *([smhd]?)")
_UNITS_S = {"": 1, "s": 1, "m": 60, "h": 3_600, "d": 86_400}
_VOLUMES = ("rekey_bytes", "rekey_packets", "life_bytes", "life_packets", "lifebytes", "lifepackets")


class ConfiguredLifetime(NamedTuple):
    lifetime: Lifetime
    has_volume_limit: bool = False


type ConfiguredLifetimes = Mapping[tuple[str, str], ConfiguredLifetime]
"""By the names of connection and child, or "" for the IKE_SA. The connection "" stands for any."""


def configured_lifetimes(files: CharonConfiguration) -> ConfiguredLifetimes:
    """Leaves out what charon would not load either."""
    sections: dict[tuple[str, ...], dict[str, str]] = {}
    for path, value in files.swanctl.values.items():
        if value and path[0] == "connections":
            sections.setdefault(path[1:-1], {})[path[-1]] = value
    closes = is_enabled(files.settings.get("charon.inactivity_close_ike"), default=False)
    found = {}
    for name, connection in files.connections.items():
        with suppress(ValueError):
            if connection.conn is not None:
                found[name, ""], found["", name] = _of_conn(connection.conn.settings, closes=closes)
                continue
            found[name, ""] = ConfiguredLifetime(_of_ike_sa(sections.get((name,), {})))
            for child in connection.children:
                found[name, child] = _of_child(sections.get((name, "children", child), {}), closes=closes)
    return found


def _of_ike_sa(section: Mapping[str, str]) -> Lifetime:
    reauth_s = _seconds(section, "reauth_time", 0)
    rekey_s = _seconds(section, "rekey_time", 0 if "reauth_time" in section else 14_400)
    over_s = _seconds(section, "over_time", max(rekey_s, reauth_s) // 10)
    shortest_s = min(filter(None, (rekey_s, reauth_s)), default=0)
    rand_s = _seconds(section, "rand_time", min(over_s, shortest_s // 2))
    return Lifetime(rekey_s, min(rand_s, shortest_s), rekey_s + over_s if rekey_s else 0)


def _of_child(section: Mapping[str, str], *, closes: bool) -> ConfiguredLifetime:
    usual_s = int(_seconds(section, "life_time", 0) / 1.1) if "life_time" in section else 3_600
    rekey_s = _seconds(section, "rekey_time", usual_s)
    hard_s = _seconds(section, "life_time", int(rekey_s * 1.1))
    rand_s = _seconds(section, "rand_time", max(0, hard_s - rekey_s))
    lifetime = Lifetime(rekey_s, rand_s, hard_s, _seconds(section, "inactivity", 0), closes)
    return ConfiguredLifetime(lifetime, _has_volume_limit(section))


def _of_conn(conn: Mapping[str, str], *, closes: bool) -> tuple[ConfiguredLifetime, ConfiguredLifetime]:
    """Return the timers of the IKE_SA and of the child of a `conn` in ipsec.conf."""
    inactivity_s = _seconds(conn, "inactivity", 0)
    if not is_enabled(conn.get("rekey"), default=True):
        return ConfiguredLifetime(Lifetime(0)), ConfiguredLifetime(Lifetime(0, 0, 0, inactivity_s, closes))
    margin_s = _seconds(conn, "margintime", _seconds(conn, "rekeymargin", 540))
    rand_s = margin_s * int(conn.get("rekeyfuzz", "100").rstrip("%")) // 100
    ike_s = _seconds(conn, "ikelifetime", 10_800)
    life_s = _seconds(conn, "lifetime", _seconds(conn, "keylife", 3_600))
    reauthenticates = is_enabled(conn.get("reauth"), default=True)
    return (
        ConfiguredLifetime(Lifetime(0) if reauthenticates else Lifetime(ike_s - margin_s, rand_s, ike_s)),
        ConfiguredLifetime(
            Lifetime(life_s - margin_s, rand_s, life_s, inactivity_s, closes), _has_volume_limit(conn)
        ),
    )


def _has_volume_limit(section: Mapping[str, str]) -> bool:
    return any(section.get(key, "").strip("0") for key in _VOLUMES)


def _seconds(section: Mapping[str, str], key: str, default_s: int) -> int:
    """Raises ValueError."""
    if not (text := section.get(key)):
        return default_s
    if (match := _TIME.fullmatch(text.lower())) is None:
        raise ValueError(f"{key} is not a time")
    return number(match[1]) * _UNITS_S[match[2]]
