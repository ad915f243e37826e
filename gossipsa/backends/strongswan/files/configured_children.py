"""Follows the children in charon's files. VICI does not list their marks, interface IDs or priorities.

Source: strongSwan, src/libstrongswan/ipsec/ipsec_types.c.
"""

from collections.abc import Mapping
from contextlib import suppress

import trio

from gossipsa.backends.child_policies import ChildPolicies, ChildPolicy
from gossipsa.backends.kernel.scope import UNIQUE, Scope
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
)
from gossipsa.backends.strongswan.files.child_settings import ALL_BITS, child_of_conn, child_settings, number
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.files.followed_files import FollowedFiles

_UNLISTED_LIMITS = ("inactivity", "life_bytes", "life_packets", "lifebytes", "lifepackets")


class ConfiguredChildren:
    """The children in the files, as of the last `read`.

    Attributes:
        inheriting: the complete settings of each child that has its if_id from the connection.
        encapsulating: the connections that force UDP encapsulation.
        settings: those of strongswan.conf.
        over_times: each connection's `over_time` or `margintime`, unparsed; "" for swanctl's default.
        limited: the names of the children that set a limit which VICI does not list. charon may not have
            loaded it, so it may cause no more than a rekey.
    """

    def __init__(self) -> None:
        self.policies: ChildPolicies = {}
        self.inheriting: Mapping[tuple[str, str], Mapping[str, str]] = {}
        self.limited: frozenset[tuple[str, str]] = frozenset()
        self.encapsulating: frozenset[str] = frozenset()
        self.over_times: Mapping[str, str] = {}
        self.settings: Mapping[str, str] = {}
        self._files = FollowedFiles()
        self._reading = trio.Lock()

    async def read(self) -> ChildPolicies:
        """Return the policies, after reading the files again if they have changed."""
        async with self._reading:
            if (configuration := await self._files.changed()) is not None:
                self._take(configuration)
        return self.policies

    def _take(self, configuration: CharonConfiguration) -> None:
        values = configuration.swanctl.values
        children: dict[tuple[str, str], dict[str, str]] = {}
        for path, value in values.items():
            match path:
                case ("connections", name, "children", child, key) if value:
                    children.setdefault((name, child), {})[key] = value
        conns = {("", name): it.conn.settings for name, it in configuration.connections.items() if it.conn}
        self.limited = frozenset(
            names
            for names, own in {**children, **conns}.items()
            if any(own.get(key, "").strip("0smhd") for key in _UNLISTED_LIMITS)
        )
        for name, connection in configuration.connections.items():
            # charon may list a `conn` as a child of another one.
            if (conn := connection.conn) is not None:
                children["", name] = child_of_conn(conn.settings, connection.children[name].updown)
        self.encapsulating, self.over_times = _encapsulating(configuration), _over_times(configuration)
        policies, inheriting = {}, {}
        for names, own in children.items():
            # charon does not load a connection with an invalid number either.
            with suppress(ValueError):
                inherited = {
                    key: value
                    for key in ("if_id_in", "if_id_out")
                    if number(value := values.get(("connections", names[0], key), ""))
                    and not number(own.get(key, ""))
                }
                policies[names] = _policy(own | inherited, configuration.settings)._replace(
                    forces_encapsulation=(names[0] or names[1]) in self.encapsulating
                )
                if inherited:
                    inheriting[names] = own | inherited
        self.policies, self.inheriting, self.settings = policies, inheriting, configuration.settings


def _policy(settings: Mapping[str, str], charon: Mapping[str, str]) -> ChildPolicy:
    value, _, bits = settings.get("mark_out", "").partition("/")
    mark, mask = number(value), number(bits) if bits else ALL_BITS
    if mark != UNIQUE:
        mark &= mask
    # Policies that the operator installs may have any priority.
    has_policies = is_enabled(settings.get("policies"), default=True)
    return ChildPolicy(
        Scope(mark, mask if mark else 0, number(settings.get("if_id_out", ""))),
        priority=number(settings.get("priority", "")) if has_policies else 1,
        has_script=bool(settings.get("updown")),
        has_trap=any(word in settings.get("start_action", "").lower() for word in ("trap", "route")),
        settings=child_settings(settings, charon),
    )


def _encapsulating(configuration: CharonConfiguration) -> frozenset[str]:
    values = configuration.swanctl.values
    return frozenset(
        name
        for name, it in configuration.connections.items()
        if is_enabled(
            it.conn.settings.get("forceencaps") if it.conn else values.get(("connections", name, "encap")),
            default=False,
        )
    )


def _over_times(configuration: CharonConfiguration) -> dict[str, str]:
    return {
        name: (it.conn.settings.get("margintime") or it.conn.settings.get("rekeymargin") or "9m")
        if it.conn
        else configuration.swanctl.values.get(("connections", name, "over_time"), "")
        for name, it in configuration.connections.items()
    }
