"""Compares the settings of gateways with each other. No IO."""

from collections.abc import Iterator, Mapping
from ipaddress import ip_address, ip_network
from itertools import combinations

from msgspec.structs import replace

from gossipsa.daemon.doctor.inherited_settings import compare_inherited_settings
from gossipsa.daemon.doctor.input_checks import compare_closed_ports
from gossipsa.daemon.doctor.login_checks import compare_authorities
from gossipsa.daemon.doctor.site_checks import missing_vti
from gossipsa.daemon.doctor.spi_ranges import compare_spi_ranges
from gossipsa.findings import Check, Finding, GatewayDigest, named, problem, warning
from gossipsa.identifiers import IpAddress

_CLOCKS_APART_S = 60.0
"""A fifth of the clock skew that the validation of mesh identities tolerates."""
_SHUNTS = frozenset({"PASS", "DROP"})

type Digests = Mapping[str, GatewayDigest]


def compare(gateways: Digests, *, own: str, is_complete: bool = True) -> Iterator[Finding]:
    """Find settings that disagree between gateways. Each finding names the gateway to change.

    Args:
        is_complete: `gateways` has every live gateway, so what none of them has is missing from the mesh.
    """
    with_charon = {name: digest for name, digest in gateways.items() if digest.charon_version}
    for finding in (
        *_compare_clocks(gateways, own),
        *_compare_mtus({name: digest.mtu for name, digest in gateways.items() if digest.mtu}),
        *_compare_ports(with_charon),
        *compare_closed_ports(gateways),
        *_compare_forwarding(with_charon),
        *_compare_connections(with_charon, is_complete=is_complete and len(with_charon) == len(gateways)),
        *compare_authorities(with_charon),
        *_compare_vtis(gateways),
        *_compare_algorithms(with_charon),
        *_compare_pools(with_charon),
        *compare_spi_ranges(with_charon),
        *compare_inherited_settings(gateways),
        *_compare_service_addresses(gateways, is_complete=is_complete),
    ):
        yield replace(finding, gateway="") if finding.gateway == own else finding


def pool_bounds(text: str) -> tuple[IpAddress, IpAddress] | None:
    """The first and the last address of a pool in a digest: `10.1.0.1-10.1.0.9` or `10.1.0.0/24`."""
    first, dash, last = text.partition("-")
    try:
        if dash:
            bounds = ip_address(first), ip_address(last)
            return bounds if bounds[0].version == bounds[1].version else None
        network = ip_network(text, strict=False)
    except ValueError:
        return None
    return network[0], network[-1]


def _compare_clocks(gateways: Digests, own: str) -> Iterator[Finding]:
    for name, digest in gateways.items():
        apart_s = digest.unix_s - gateways[own].unix_s
        if abs(apart_s) > _CLOCKS_APART_S:
            yield warning(
                Check.CLOCK,
                f"its clock is {abs(apart_s):.0f} s {'ahead of' if apart_s > 0 else 'behind'} that of {own}",
                "synchronise both clocks with NTP",
                gateway=name,
            )


def _compare_mtus(mtus: Mapping[str, int]) -> Iterator[Finding]:
    """After a failover, a client keeps the path MTU that it found with its former gateway."""
    largest = max(mtus.values(), default=0)
    others = named(sorted(other for other in mtus if mtus[other] == largest))
    for name, mtu in mtus.items():
        if mtu < largest:
            yield warning(
                Check.MTU,
                f"its interface has an MTU of {mtu}, compared with {largest} on {others}: large packets of "
                "clients that fail over to it are fragmented, or lost where ICMP is filtered",
                "use the same MTU, or the same MSS on all gateways (charon.plugins.kernel-netlink.mss)",
                gateway=name,
            )


def _compare_ports(gateways: Digests) -> Iterator[Finding]:
    for name, digest in gateways.items():
        deaf = {
            other: each.ike_ports
            for other, each in sorted(gateways.items())
            if other != name and each.ike_ports and digest.probe_port not in (0, *each.ike_ports)
        }
        if deaf:
            yield problem(
                Check.PORTS,
                f"sends liveness probes to UDP port {digest.probe_port}, where charon of {named(deaf)} does "
                "not listen: if only gossipsa stops there, a working gateway loses its clients",
                "give charon the same port on all gateways, and set ike.probe_port to it (there: "
                f"{next(iter(deaf.values()))[0]})",
                gateway=name,
            )


def _compare_forwarding(gateways: Digests) -> Iterator[Finding]:
    for version, setting in ((4, "net.ipv4.ip_forward"), (6, "net.ipv6.conf.all.forwarding")):
        routers = [
            name
            for name, digest in sorted(gateways.items())
            if version in (digest.forwards or ())
            and any((":" in pool) == (version == 6) for pool in digest.pools.values())
        ]
        for name, digest in gateways.items():
            if routers and digest.forwards is not None and version not in digest.forwards:
                yield problem(
                    Check.KERNEL,
                    f"does not forward IPv{version}, unlike {named(routers)}: clients that fail over to it "
                    "reach no other host",
                    f"run `sysctl -w {setting}=1`, and add the setting to /etc/sysctl.d/",
                    gateway=name,
                )


def _compare_connections(gateways: Digests, *, is_complete: bool) -> Iterator[Finding]:
    for connection in sorted({name for digest in gateways.values() for name in digest.connections}):
        having = {
            name: digest.connections[connection]
            for name, digest in sorted(gateways.items())
            if connection in digest.connections
        }
        children = {
            child for each in having.values() for child, mode in each.children.items() if mode not in _SHUNTS
        }
        # Neither shunt policies nor IKEv1 fail over.
        if not children or all(each.ike_version == "IKEv1" for each in having.values()):
            continue
        if any(each.ignores(f"connection {connection}") for each in gateways.values()):
            continue
        for name in sorted(gateways.keys() - having.keys()):
            yield (problem if is_complete and len(having) == 1 else warning)(
                Check.CONNECTIONS,
                f"lacks connection {connection!r} of {named(having)}, whose clients cannot fail over to it",
                "add a connection with the same name and children",
                gateway=name,
            )
        for child in sorted(children):
            lacking = [name for name, each in having.items() if child not in each.children]
            for name in lacking:
                yield (problem if is_complete and len(having) - len(lacking) == 1 else warning)(
                    Check.CONNECTIONS,
                    f"connection {connection!r} has no child {child!r}, which other gateways have: their "
                    "clients cannot fail over to it",
                    "give the connection the same children on all gateways",
                    gateway=name,
                )
        identities = {name: each.local_identity for name, each in having.items() if each.local_identity}
        if len(set(identities.values())) > 1:
            reauthenticates = any(each.reauth_s for each in having.values())
            yield (problem if reauthenticates else warning)(
                Check.CONNECTIONS,
                f"connection {connection!r} has different local IKE identities "
                f"({named(f'{each} on {name}' for name, each in identities.items())}): after a failover, a "
                "client that reauthenticates or reconnects to the new gateway is rejected"
                + (", and the connection requires reauthentication" if reauthenticates else ""),
                "use one identity (`local.id`, `leftid`), with a certificate for it, on all gateways"
                + (", or turn reauthentication off (`reauth_time = 0`, `reauth=no`)" * reauthenticates),
            )


def _compare_vtis(gateways: Digests) -> Iterator[Finding]:
    """A gateway cannot tell by itself that it lacks a VTI, because a firewall may set the mark instead."""
    with_vti = {child for each in gateways.values() for child, has in each.marked_children.items() if has}
    for name, digest in gateways.items():
        absent = (child for child in with_vti if digest.marked_children.get(child) is False)
        if lacking := sorted(
            it for it in absent if not digest.ignores(f"connection {it.partition('/')[0]}: vti")
        ):
            yield missing_vti(lacking, gateway=name)


def _compare_algorithms(gateways: Digests) -> Iterator[Finding]:
    algorithms = {name for digest in gateways.values() for name in digest.algorithms}
    for name, digest in gateways.items():
        lacking = sorted(algorithms - set(digest.algorithms)) if digest.algorithms else []
        if lacking:
            yield warning(
                Check.ALGORITHMS,
                f"charon lacks {', '.join(lacking)}, which other gateways have: clients that use them cannot "
                "fail over to it",
                "load the same plugins on all gateways (`swanctl --stats` lists them)",
                gateway=name,
            )


def _compare_pools(gateways: Digests) -> Iterator[Finding]:
    ranges = [
        (name, pool, addresses)
        for name, digest in gateways.items()
        for pool, text in digest.pools.items()
        if (addresses := pool_bounds(text)) is not None
    ]
    for (one, pool, first), (other, other_pool, second) in combinations(ranges, 2):
        # The fixed address of one client belongs on every gateway.
        is_fixed = first[0] == first[1] and second[0] == second[1]
        methods = {gateways[one].reserved_pools.get(pool), gateways[other].reserved_pools.get(other_pool)}
        is_reserved = "leases" in methods and None not in methods
        if one == other or is_fixed or is_reserved or first[0].version != second[0].version:
            continue
        if int(first[0]) <= int(second[1]) and int(second[0]) <= int(first[1]):
            yield problem(
                Check.POOLS,
                f"pool {pool!r} of {one} and pool {other_pool!r} of {other} share addresses, such as "
                f"{max(first[0], second[0], key=int)}: two clients can get one address",
                "give each gateway its own network for virtual IPs, or see docs/pools.md for sharing a pool",
            )


def _compare_service_addresses(gateways: Digests, *, is_complete: bool) -> Iterator[Finding]:
    is_complete = is_complete and all(digest.takes is not None for digest in gateways.values())
    for name, digest in gateways.items():
        for address in digest.service_addresses:
            standbys = {
                other: each for other, each in gateways.items() if other != name and _can_hold(each, address)
            }
            if is_complete and not standbys and len(gateways) > 1:
                yield problem(
                    Check.ADDRESSES,
                    f"no other gateway can take over service address {address}",
                    f"add {address} to `takes` under [addresses] on another gateway and reload it",
                    gateway=name,
                )
            for other, each in standbys.items():
                if each.linked.get(address, ()) != digest.linked.get(address, ()):
                    yield problem(
                        Check.ADDRESSES,
                        f"its linked addresses for service address {address} differ from those of {name}",
                        "list the same addresses in `[[addresses.group]]` or `linked` on both gateways",
                        gateway=other,
                    )


def _can_hold(digest: GatewayDigest, address: str) -> bool:
    try:
        wanted = ip_address(address)
        return address in digest.service_addresses or any(wanted in ip_network(n) for n in digest.takes or ())
    except ValueError:
        return False
