"""Predicts what a client would lose when the rekey after a failover applies the standby's selectors.

Source of the notation: strongSwan, src/libstrongswan/selectors/traffic_selector.c.
"""

import re
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address, ip_network

from gossipsa.daemon.features.drift.inventory import CONNECTION, Inventory
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import ClientState
from gossipsa.ipsec.traffic_selector import TrafficSelector

_ICMP = (1, 58)
_PORT = re.compile(r"(\d+)(?:\((\d+)\))?")

Selectors = Mapping[tuple[str, str], tuple[str, ...]]
"""A standby's selectors, by connection and setting."""


def with_numbers(selector: str) -> str:
    """Turn `10.0.0.0/8[tcp/ssh]` into `10.0.0.0/8[6/22]`. The names depend on the host's /etc/services."""
    addresses, bracket, rest = selector.removesuffix("]").partition("[")
    if not bracket:
        return selector
    protocol, slash, port = rest.partition("/")
    with suppress(OSError):
        port = str(socket.getservbyname(port))
    with suppress(OSError):
        protocol = str(socket.getprotobyname(protocol))
    return f"{addresses}[{protocol}{slash}{port}]"


def lesser_selectors(owner: Inventory, standby: Inventory) -> Selectors:
    """The standby's selectors, where they lack one of the owner's."""
    return {
        (name, key): theirs
        for name, settings in standby.loaded.get(CONNECTION, {}).items()
        for key, theirs in settings.items()
        if key.endswith("_ts") and set(owner.loaded[CONNECTION].get(name, {}).get(key, ())) - set(theirs)
    }


def loss(state: ClientState, standby: Selectors) -> str:
    """Describe the first part of a client's tunnel that the standby does not offer; empty for none."""
    sa = state.ike_sa
    for child in state.children:
        for key, used, hosts in (
            ("local_ts", child.local_selectors, [sa.local.address]),
            ("remote_ts", child.remote_selectors, sa.virtual_addresses or [sa.remote.address]),
        ):
            if (texts := standby.get((sa.connection, f"{child.name}.{key}"))) is not None:
                offered = list(_resolved(texts, hosts))
                for each in used:
                    if not _is_covered(each, offered):
                        first, *more = each.to_networks()
                        lost = f"{each.start}-{each.end}" if more else first
                        return f"all or part of {lost}, which {key} of {sa.connection}/{child.name} lacks"
    return ""


def _resolved(texts: Iterable[str], hosts: Sequence[IpAddress]) -> Iterator[TrafficSelector]:
    for text in texts:
        for each in [text.replace("dynamic", str(host)) for host in hosts] if "dynamic" in text else [text]:
            with suppress(ValueError):
                yield _parsed(each)


@lru_cache(maxsize=1_024)
def _parsed(text: str) -> TrafficSelector:
    addresses, _, rest = text.removesuffix("]").partition("[")
    first, dots, last = addresses.partition("..")
    bounds = (ip_address(first), ip_address(last)) if dots else ip_network(addresses)
    number, _, ports = rest.partition("/")
    protocol = int(number or 0)
    limits = [int(port) << 8 * (protocol in _ICMP) | int(code or 0) for port, code in _PORT.findall(ports)]
    limits = limits or ([0xFFFF, 0] if ports else [0, 0xFFFF])
    return TrafficSelector(
        protocol=protocol, from_port=limits[0], to_port=limits[-1], start=bounds[0], end=bounds[-1]
    )


def _is_covered(used: TrafficSelector, offered: Iterable[TrafficSelector]) -> bool:
    uncovered = int(used.start)
    for first, last in sorted(
        (int(each.start), int(each.end))
        for each in offered
        if each.start.version == used.start.version
        and each.protocol in (0, used.protocol)
        and each.from_port <= used.from_port
        and used.to_port <= each.to_port
    ):
        if first <= uncovered:
            uncovered = max(uncovered, last + 1)
    return uncovered > int(used.end)
