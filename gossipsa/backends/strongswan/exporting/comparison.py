"""Compares a client's state with charon's listing and with the kernel's SAs. No IO.

HA messages supply keys and message IDs. They report no later change of addresses or NAT, and a resync repeats
outdated ones and omits the virtual IPs of a rekeyed IKE_SA. These facts therefore come from VICI.
"""

from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.strongswan.ha.sa_translation import uncarried_child
from gossipsa.backends.strongswan.vici.sa_listing import (
    NAT_CONDITIONS,
    AddressRange,
    ListedChildSa,
    ListedIkeSa,
)
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import (
    CHILDREN_MAX,
    ChildSa,
    ClientState,
    Selectors,
    Uncarried,
    ends_of,
    is_of_mobile_node,
)

_NAT_MASK = sum(NAT_CONDITIONS.values())
_REMEDY = "gossipsa repairs it when the client sends"
UNKNOWN_KEYS = IneligibleReason.UNKNOWN_KEYS.because(
    "gossipsa has missed the keys of a CHILD_SA, and rekeys it as soon as the client is awake"
)
OTHER_SELECTORS = IneligibleReason.SA_DIFFERS.because(
    f"a CHILD_SA has other traffic selectors in charon than in its record; {_REMEDY}"
)
OTHER_PATH = IneligibleReason.SA_DIFFERS.because(
    f"a CHILD_SA has another address, port or encapsulation in the kernel than its IKE_SA; {_REMEDY}"
)
NO_IKE_SA = IneligibleReason.SA_DIFFERS.because(f"charon has lost the IKE_SA, but not its SAs; {_REMEDY}")


def moved(state: ClientState, *, local: Endpoint, remote: Endpoint, nat: int | None) -> ClientState:
    """Return the client on another path. `nat` has charon's NAT conditions; None leaves them unchanged.

    Replaced IKE_SAs change too, because an import installs each CHILD_SA on the path of its own IKE_SA.
    """
    before = state.ike_sa
    nat = before.conditions & _NAT_MASK if nat is None else nat
    ike_sas = tuple(
        replace(sa, local=local, remote=remote, conditions=sa.conditions & ~_NAT_MASK | nat)
        for sa in state.ike_sas
    )
    if ike_sas == state.ike_sas:
        return state
    children = tuple(
        child
        if is_of_mobile_node(child)
        else replace(
            child,
            local_selectors=_following(child.local_selectors, before.local.address, local.address),
            remote_selectors=_following(child.remote_selectors, before.remote.address, remote.address),
        )
        for child in state.children
    )
    return replace(state, ike_sas=ike_sas, children=children)


def as_listed(state: ClientState, listed: ListedIkeSa) -> ClientState:
    """Return the client as charon has listed it. What a listing cannot repair is noted in `uncarried`."""
    if listed.local is not None and listed.remote is not None:
        # A liveness check can change charon's NAT conditions without changing the ESP SAs.
        is_applied = all(child.is_encapsulated == bool(listed.nat) for child in listed.children)
        state = moved(state, local=listed.local, remote=listed.remote, nat=listed.nat if is_applied else None)
    present = {child.inbound_spi: child for child in listed.children}
    children = {child.inbound_spi: child for child in state.children if child.inbound_spi in present}
    parts = {
        part.inbound_spi: part
        for part in state.uncarried
        if (not part.inbound_spi and part.what != NO_IKE_SA)
        or (part.inbound_spi in present and part.what not in (UNKNOWN_KEYS, OTHER_SELECTORS))
    }
    for spi, child in present.items():
        if child.is_current and spi not in parts and (part := _shortfall(children.get(spi), child)):
            parts[spi] = part
    return ClientState(
        ike_sas=tuple(replace(sa, virtual_addresses=listed.virtual_addresses) for sa in state.ike_sas),
        children=tuple(children.values()),
        uncarried=tuple(parts.values())[:CHILDREN_MAX],
    )


def on_other_path(state: ClientState, sas: Mapping[SaId, KernelSa]) -> Iterator[int]:
    """Yield the inbound SPI of each CHILD_SA whose addresses, ports or encapsulation differ in the kernel.

    Missing SAs are left to the reconciler.
    """
    ike_sa = state.ike_sa
    ports = (ike_sa.local.port, ike_sa.remote.port) if is_encapsulated(ike_sa) else ()
    for child in state.children:
        local, remote = ends_of(child, ike_sa)
        outbound, inbound = sas.get(SaId(child.outbound_spi, remote)), sas.get(SaId(child.inbound_spi, local))
        if (outbound and (outbound.source, outbound.udp_ports) != (local, ports)) or (
            inbound and (inbound.source, inbound.udp_ports) != (remote, ports[::-1])
        ):
            yield child.inbound_spi


def _shortfall(child: ChildSa | None, listed: ListedChildSa) -> Uncarried | None:
    if listed.is_per_cpu:
        return uncarried_child(listed.name, listed.inbound_spi, "is a per-CPU SA")
    if child is None:
        return Uncarried(inbound_spi=listed.inbound_spi, what=UNKNOWN_KEYS)
    for selectors, ranges in zip(
        (child.local_selectors, child.remote_selectors), listed.ranges(), strict=True
    ):
        if None not in ranges and ranges != {
            AddressRange(first=each.start, last=each.end) for each in selectors
        }:
            return Uncarried(inbound_spi=listed.inbound_spi, what=OTHER_SELECTORS)
    return None


def _following(selectors: Selectors, old: IpAddress, new: IpAddress) -> Selectors:
    """charon moves a selector that names exactly the old address (child_sa.c, update_ts)."""
    return tuple(
        replace(each, start=new, end=new) if each.start == each.end == old else each for each in selectors
    )
