"""Parses the fields that gossipsa needs from VICI's IKE_SAs, CHILD_SAs and connections. No IO.

Source: strongSwan, src/libcharon/plugins/vici/vici_query.c (list_ike, list_child, ike_update, list_conns).
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.core.model.inputs import RekeyTimesListed
from gossipsa.identifiers import IKE_SPI_BYTES, Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSpis

PASSIVE = "PASSIVE"
ESTABLISHED = "ESTABLISHED"
UNNAMED = "(unnamed)"
"""The connection name under which charon lists an IKE_SA that has no connection yet."""
NAT_CONDITIONS = {"nat-any": 1 << 0, "nat-local": 1 << 1, "nat-remote": 1 << 2, "nat-fake": 1 << 3}
"""The bit of `IkeSa.conditions` for each of VICI's keys."""
_ANY = ("%any", "%any4", "%any6", "0.0.0.0", "::")


class ListedTimers(NamedTuple):
    """The timers of an SA. One that is overdue is negative, and one that is off is None."""

    age_s: int
    rekey_in_s: int | None
    end_in_s: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedChildSa:
    name: str
    unique_id: str
    """The ID by which VICI commands refer to this CHILD_SA."""
    inbound_spi: int
    outbound_spi: int = field(default=0, compare=False)
    timers: ListedTimers | None = field(default=None, compare=False)
    is_per_cpu: bool = False
    """True for a per-CPU SA (RFC 9611)."""
    is_current: bool = field(default=True, compare=False)
    """False once the CHILD_SA has been replaced, or is being deleted."""
    is_encapsulated: bool = field(default=False, compare=False)
    idle_s: int | None = field(default=None, compare=False)
    """The time since the last inbound packet; None if there was none."""
    selectors: tuple[object, object] = field(default=(None, None), compare=False)
    """The local and remote traffic selectors, unparsed because few callers need them."""

    def ranges(self) -> Iterator[set[AddressRange | None]]:
        """Yield the addresses of the local, then of the remote traffic selectors."""
        return (set(_ranges(each)) for each in self.selectors)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedIkeSa:
    connection: str
    unique_id: str
    ike_version: str
    spis: IkeSpis
    we_initiated: bool
    state: str
    """Such as PASSIVE or ESTABLISHED."""
    local: Endpoint | None
    remote: Endpoint | None
    children: tuple[ListedChildSa, ...]
    """The installed CHILD_SAs."""
    has_interface_id: bool = False
    """True if the connection sets an if_id, which its CHILD_SAs inherit unless they set their own."""
    has_own_virtual_ip: bool = False
    """True if the peer has assigned a virtual IP to this host."""
    is_creating_child: bool = False
    nat: int = field(default=0, compare=False)
    """The bits of `NAT_CONDITIONS`."""
    virtual_addresses: tuple[IpAddress, ...] = field(default=(), compare=False)
    timers: ListedTimers | None = field(default=None, compare=False)
    """None unless the IKE_SA is ESTABLISHED."""
    reauth_in_s: int | None = field(default=None, compare=False)
    is_asking: bool = field(default=False, compare=False)
    """True while charon awaits a response."""
    is_deleting: bool = field(default=False, compare=False)
    """True if charon has sent or queued a DELETE of this IKE_SA, and no rekey has replaced it."""
    is_deleting_child: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressRange:
    """The address range of a configured traffic selector."""

    first: IpAddress
    last: IpAddress


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedChild:
    """A child of a connection, as it is configured."""

    mode: str = ""
    """Such as TUNNEL or TRANSPORT."""
    has_label: bool = False
    """True if the child has a security label (RFC 5570 or SELinux)."""
    local: tuple[AddressRange | None, ...] = ()
    remote: tuple[AddressRange | None, ...] = ()
    """Addresses of the traffic selectors; None where they follow the addresses of the IKE_SA ("dynamic")."""
    has_volume_limit: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedConnection:
    """A connection of charon's configuration."""

    ike_version: str = ""
    """IKEv1, IKEv2, or IKEv1/2 for both."""
    local_addresses: tuple[IpAddress, ...] = ()
    """The literal addresses in `local_addrs`, without DNS names, networks and %any."""
    children: Mapping[str, ListedChild] = field(default_factory=dict)
    has_peer: bool = False
    """True if `remote_addrs` names a host, so that charon can initiate."""
    reauth_s: int = 0
    rekey_s: int = field(default=0, compare=False)
    """The intervals of the IKE_SA; 0 for never."""


Connections = Mapping[str, ListedConnection]
"""By name."""


def rekey_times(connections: Connections) -> RekeyTimesListed:
    """Return the settings for rekeys that charon has loaded."""
    children = ((name, *child) for name, each in connections.items() for child in each.children.items())
    return RekeyTimesListed(
        seconds={name: each.rekey_s for name, each in connections.items()},
        limited=frozenset((name, child) for name, child, each in children if each.has_volume_limit),
    )


def after_rekey(event: ViciMessage) -> ViciMessage:
    """Return an ike-rekey or child-rekey event as the listing of the new SA."""
    listing: ViciMessage = {}
    for name, section in subsections(event).items():
        if children := subsections(section).get("child-sas"):
            new = {child: each.get("new", {}) for child, each in subsections(children).items()}
            listing[name] = {**section, "child-sas": new}
        else:
            listing[name] = section.get("new", {})
    return listing


def ike_sas_in(message: ViciMessage) -> Iterator[ListedIkeSa]:
    """Yield the IKE_SAs in a list-sa, ike-updown, child-updown or ike-update event.

    Sections that do not describe an IKE_SA with both SPIs are left out.
    """
    for connection, section in subsections(message).items():
        spis = _spis(section)
        if spis is None:
            continue
        yield ListedIkeSa(
            connection=connection,
            unique_id=text(section, "uniqueid"),
            ike_version=text(section, "version"),
            spis=spis,
            we_initiated=text(section, "initiator") == "yes",
            state=text(section, "state"),
            local=endpoint(section, "local"),
            remote=endpoint(section, "remote"),
            children=tuple(_children(section)),
            has_interface_id="if-id-in" in section or "if-id-out" in section,
            has_own_virtual_ip="local-vips" in section,
            nat=sum(bit for key, bit in NAT_CONDITIONS.items() if key in section),
            virtual_addresses=tuple(_addresses(section.get("remote-vips"))),
            timers=_timers(section, "established"),
            reauth_in_s=_seconds(section, "reauth-time"),
            is_asking="tasks-active" in section,
            is_deleting=text(section, "state") != "REKEYED"
            and any("IKE_DELETE" in section.get(queue, ()) for queue in ("tasks-queued", "tasks-active")),
            is_deleting_child=any(
                "CHILD_DELETE" in section.get(queue, ()) for queue in ("tasks-queued", "tasks-active")
            ),
            is_creating_child=any(
                task in ("CHILD_CREATE", "QUICK_MODE")
                for queue in ("tasks-queued", "tasks-active", "tasks-passive")
                for task in section.get(queue, ())
            ),
        )


def endpoint(section: ViciMessage, end: str) -> Endpoint | None:
    """Parse the keys `<end>-host` and `<end>-port` of a section. Returns None if missing or invalid."""
    port = text(section, f"{end}-port")
    try:
        return Endpoint(address=ip_address(text(section, f"{end}-host")), port=int(port))
    except ValueError:
        return None


def connections_in(message: ViciMessage) -> Iterator[tuple[str, ListedConnection]]:
    """Yield the connections in a list-conn event, with their names."""
    for name, section in subsections(message).items():
        children = section.get("children")
        yield (
            name,
            ListedConnection(
                ike_version=text(section, "version"),
                local_addresses=tuple(_addresses(section.get("local_addrs"))),
                reauth_s=_seconds(section, "reauth_time") or 0,
                rekey_s=_seconds(section, "rekey_time") or 0,
                has_peer=any(
                    each not in _ANY and "/" not in each for each in section.get("remote_addrs", ())
                ),
                children={
                    child: ListedChild(
                        mode=text(described, "mode"),
                        has_label="label" in described,
                        has_volume_limit=bool(
                            _seconds(described, "rekey_bytes") or _seconds(described, "rekey_packets")
                        ),
                        local=tuple(_ranges(described.get("local-ts"))),
                        remote=tuple(_ranges(described.get("remote-ts"))),
                    )
                    for child, described in subsections(children).items()
                }
                if isinstance(children, dict)
                else {},
            ),
        )


def _seconds(section: ViciMessage, key: str) -> int | None:
    try:
        return int(text(section, key))
    except ValueError:
        return None


def _timers(section: ViciMessage, age_key: str) -> ListedTimers | None:
    if (age_s := _seconds(section, age_key)) is None:
        return None
    return ListedTimers(age_s, _seconds(section, "rekey-time"), _seconds(section, "life-time"))


def _addresses(listed: object) -> Iterator[IpAddress]:
    for word in listed if isinstance(listed, list) else ():
        try:
            yield ip_address(word)
        except ValueError:
            continue


def _ranges(listed: object) -> Iterator[AddressRange | None]:
    """Addresses of selectors such as 10.1.0.0/16[tcp/80], 10.1.0.1..10.1.0.9, or dynamic."""
    for selector in listed if isinstance(listed, list) else ():
        addresses = selector.partition("[")[0]
        first, dots, last = addresses.partition("..")
        try:
            if dots:
                yield AddressRange(first=ip_address(first), last=ip_address(last))
            else:
                network = ip_network(addresses)
                yield AddressRange(first=network[0], last=network[-1])
        except ValueError:
            yield None


def _children(section: ViciMessage) -> Iterator[ListedChildSa]:
    children = section.get("child-sas")
    if not isinstance(children, dict):
        return
    for child in subsections(children).values():
        try:
            inbound_spi = int(text(child, "spi-in"), 16)
            outbound_spi = int(text(child, "spi-out") or "0", 16)
        except ValueError:
            continue
        yield ListedChildSa(
            name=text(child, "name"),
            unique_id=text(child, "uniqueid"),
            inbound_spi=inbound_spi,
            outbound_spi=outbound_spi,
            timers=_timers(child, "install-time"),
            is_per_cpu=text(child, "per-cpu-sas") == "yes",
            is_current=text(child, "state") in ("INSTALLED", "REKEYING"),
            is_encapsulated="encap" in child,
            idle_s=_seconds(child, "use-in"),
            selectors=(child.get("local-ts"), child.get("remote-ts")),
        )


def _spis(section: ViciMessage) -> IkeSpis | None:
    try:
        initiator = bytes.fromhex(text(section, "initiator-spi"))
        responder = bytes.fromhex(text(section, "responder-spi"))
    except ValueError:
        return None
    if len(initiator) != IKE_SPI_BYTES or len(responder) != IKE_SPI_BYTES:
        return None
    return IkeSpis(initiator=initiator, responder=responder)
