"""Declares the checks of address groups to the daemon."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from msgspec.structs import replace
lazy import trio

from gossipsa.daemon.features.feature import Feature, MeshFacts
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.errors import KernelError
from gossipsa.findings import Check, GatewayDigest, Outcome
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.addresses.next_hops import has_routing_daemon
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.doctor.comparison import pool_bounds
lazy from gossipsa.daemon.features.groups import route_lookups
lazy from gossipsa.daemon.features.groups.checks import check_return_paths
lazy from gossipsa.daemon.features.groups.inner_routes import compare_routes
lazy from gossipsa.daemon.features.groups.task import GroupsTask
lazy from gossipsa.daemon.features.task import OpenTask


class GroupsFeature(Feature):
    title = "Address groups"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if not _uses_lan(configuration):
            return None
        return GroupsTask

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        for group in statuses[0].addresses:
            for name, why in group.incomplete.items():
                yield reason(
                    Condition.GROUP_INCOMPLETE,
                    Check.ADDRESSES,
                    name,
                    f"cannot place all of the address group {group.address} ({why})",
                    "repair its network, or correct its `[addresses]` and run `gossipsa restart`",
                )

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        if charon is None or not _uses_lan(configuration):
            return ()
        if has_routing_daemon():
            # Client routes bring the replies to the owner, and drills test that.
            return ()
        local = {name: each.listed.local_addresses for name, each in charon.connections.items()}
        return check_return_paths(
            configuration.gateway.addresses, configuration.address_backend, charon.all_pools, local
        )

    def add_to_digest(self, digest: GatewayDigest, configuration: Configuration) -> GatewayDigest:
        if configuration.xfrm is None:
            return digest
        with suppress(KernelError):
            digest = replace(digest, host_only=trio.run(route_lookups.read_host_only_networks))
            if _uses_lan(configuration) and not has_routing_daemon():
                clients = [each[0] for each in map(pool_bounds, sorted(digest.pools.values())) if each]
                return replace(digest, routes=trio.run(route_lookups.read_routes, clients))
        return digest

    def check_mesh(self, mesh: MeshFacts) -> Iterable[Outcome]:
        if not any(each.routes or each.host_only for each in mesh.digests.values()):
            return ()
        return compare_routes(mesh.digests, own=mesh.own)


def _uses_lan(configuration: Configuration) -> bool:
    is_lan = configuration.xfrm is not None and configuration.address_backend.by == "lan"
    return is_lan and configuration.gateway.addresses.has_any
