"""Checks site-to-site tunnels for what neither the guards nor the prediction of a failover cover."""

from collections.abc import Collection, Iterator, Sequence
from itertools import product
from typing import NamedTuple

import trio

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.guards.cover import SHORTEST_LENGTH
from gossipsa.backends.kernel.scope import PLAIN
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.vici.sa_listing import AddressRange, ListedChild, ListedConnection
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.findings import Check, Finding, Outcome, named, not_checked, problem, warning


class Child(NamedTuple):
    """A loaded child in tunnel mode, with the settings that only its file shows."""

    connection_name: str
    name: str
    connection: ListedConnection
    listed: ListedChild
    policy: ChildPolicy

    def __str__(self) -> str:
        return f"{self.connection_name}/{self.name}"

    @property
    def networks(self) -> list[AddressRange]:
        """The site's networks. A connection that accepts any peer and any network leaves them to the peer."""
        remote = filter(None, self.listed.remote)
        return [each for each in remote if self.connection.has_peer or not each.first.is_unspecified]


def read_children(charon: CharonFacts) -> list[Child]:
    """Read the files of the loaded children. `charon_gaps` reports those that are in no file."""
    policies = trio.run(ConfiguredChildren().read)
    return [
        Child(connection, name, facts.listed, listed, policy)
        for connection, facts in sorted(charon.connections.items())
        for name, listed in facts.listed.children.items()
        if listed.mode == "TUNNEL"
        if (policy := policies.get((connection, name)) or policies.get(("", name)))
    ]


def marked_children(children: Sequence[Child], vti_keys: Collection[int]) -> dict[str, bool]:
    """Tell for each child with a fixed mark whether it has a VTI. A script may create one at any time."""
    return {
        str(each): any(key & scope.mask == scope.mark for key in vti_keys)
        for each in children
        if (scope := each.policy.scope).mark and not scope.is_unique and not each.policy.has_script
    }


def missing_vti(children: Sequence[str], *, gateway: str = "") -> Finding:
    return problem(
        Check.CONNECTIONS,
        f"{named(children)}: no VTI has the child's mark as its key, unlike on another gateway, so "
        "the tunnel would have no traffic after a failover",
        "create the same VTIs on all gateways (`ip tunnel show` lists them)",
        gateway=gateway,
    )


def check_sites(children: Sequence[Child], service: AddressSettings) -> Iterator[Outcome]:
    """Report tunnels whose traffic may leave unencrypted, and tunnels that exclude each other."""
    yield from _check_clear_text(children)
    yield from _check_twins(children, service)


def _check_clear_text(children: Sequence[Child]) -> Iterator[Outcome]:
    wide: list[str] = []
    others: list[str] = []
    for each in children:
        # A trap catches a route-based tunnel's traffic only while a route leads there.
        is_plain = each.policy.scope == PLAIN
        if each.networks and not (is_plain and each.policy.has_trap):
            needs_trap = is_plain and each.connection.has_peer and any(map(_is_too_wide, each.networks))
            (wide if needs_trap else others).append(str(each))
    if wide:
        yield warning(
            Check.CONNECTIONS,
            f"{named(wide)}: the remote network is too wide for gossipsa to guard, so its traffic leaves "
            "unencrypted during a failover unless a firewall drops it",
            "add `trap` to start_action (auto=route)",
        )
    if others:
        yield not_checked(
            Check.FIREWALL,
            reason=f"traffic for {named(others)} may leave unencrypted while the tunnel is down",
            remedy="make sure that a firewall rule or a blackhole route drops it: see docs/client-routes.md",
        )


def _is_too_wide(network: AddressRange) -> bool:
    width = network.first.max_prefixlen
    return width - (int(network.first) ^ int(network.last)).bit_length() < SHORTEST_LENGTH[width]


def _check_twins(children: Sequence[Child], service: AddressSettings) -> Iterator[Finding]:
    """A standby checks each copy against the clients that it serves, but not against other copies."""
    by_traffic: dict[object, dict[str, ListedConnection]] = {}
    for each in children:
        if not each.policy.scope.is_unique and each.connection.ike_version != "IKEv1":
            for pair in product(each.listed.local, each.networks):
                by_traffic.setdefault((pair, each.policy.scope), {})[each.connection_name] = each.connection
    twins: set[str] = set()
    for group in by_traffic.values():
        first, *others = (set(filter(service.can_hold, each.local_addresses)) for each in group.values())
        if others and not first.intersection(*others):
            twins.update(group)
    if twins:
        yield warning(
            Check.CONNECTIONS,
            f"{named(sorted(twins))}: of tunnels with identical selectors, only one fails over to a "
            "standby, unless they use the same service address",
            "name one service address in their local_addrs (left), or give each its own mark or if_id",
        )
