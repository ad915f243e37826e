"""Decides where a client route leads, from the SAs that carry its traffic. No IO."""

from collections.abc import Collection, Iterable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from gossipsa.backends.kernel.scope import UNIQUE, Scope
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import (
    Carrier,
    NoInterfaceError,
    TunnelInterface,
    interface_for,
)


class Lead(Enum):
    """Where a route leads, unless that is a tunnel interface."""

    TOWARDS_PEER = auto()
    """To the next hop of the client's outer address. A guard policy drops what no IPsec policy takes."""
    TO_GUARD = auto()
    """Into the guard device, until there is an interface. Packets that a firewall marks are encrypted."""
    NOWHERE = auto()
    """There is no route. The operator routes a VRF, and chooses between several interfaces."""


class RoutePath(NamedTuple):
    lead: TunnelInterface | Lead
    is_final: bool = True
    """False if an interface may yet appear."""
    problem: str = ""
    """Set if the client has no traffic until it does."""


def path_for(carriers: Iterable[Carrier], interfaces: Sequence[TunnelInterface], *, table: int) -> RoutePath:
    """Return the path of a route in this routing table. Raises NoInterfaceError if there is none."""
    usable: set[TunnelInterface] = set()
    problems: list[str] = []
    has_plain = has_vrf = False
    for carrier in carriers:
        if carrier.mark is None and not carrier.interface_id:
            has_plain = True
            continue
        own = [each for each in interfaces if each.has(carrier)]
        if own and own[0].vrf_table not in (0, table):
            has_vrf = True
            continue
        try:
            if (interface := interface_for([carrier], own)) is None:
                problems.append("")
            else:
                usable.add(interface)
        except NoInterfaceError as error:
            problems.append(str(error))
    if has_plain and usable:
        raise NoInterfaceError(f"some of the client's SAs belong to {min(usable).name}, and some to none")
    if len(usable) == 1:
        return RoutePath(usable.pop(), is_final=not problems)
    if problems and not usable:
        return RoutePath(Lead.TO_GUARD, is_final=False, problem=max(problems))
    return RoutePath(Lead.NOWHERE if usable or (has_vrf and not has_plain) else Lead.TOWARDS_PEER)


def unusable_scopes(
    scopes: Collection[Scope], interfaces: Sequence[TunnelInterface], with_vti: Collection[Scope] = ()
) -> dict[Scope, str]:
    """Describe the scopes that lack their interface.

    Args:
        with_vti: the marks that are known to need a VTI. A firewall may set any other.
    """
    masks = {scope.mask for scope in scopes}
    found: dict[Scope, TunnelInterface] = {}
    for each in sorted(interfaces, key=lambda each: each.is_up):
        if each.interface_id:
            found[Scope(interface_id=each.interface_id)] = each
        else:
            found.update({Scope(each.key & mask, mask): each for mask in masks})
    reasons = {}
    for scope in scopes:
        own = found.get(Scope(interface_id=scope.interface_id) if scope.interface_id else scope)
        if own is not None and not own.is_up:
            reasons[scope] = f"interface {own.name} is down"
        elif own is None and scope.interface_id:
            number = "%unique" if scope.interface_id == UNIQUE else scope.interface_id
            reasons[scope] = f"no XFRM interface has the if_id {number}"
        elif own is None and scope in with_vti:
            reasons[scope] = f"no VTI has the key {scope.mark}"
    return reasons
