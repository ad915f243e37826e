"""Declares the replication of connection tracking entries to the daemon."""

from collections.abc import Iterable

from msgspec.structs import replace

from gossipsa.backends.kernel.conntrack_sysctls import read_sysctl
from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.features.feature import Feature, MeshFacts
from gossipsa.errors import KernelError
from gossipsa.findings import Check, GatewayDigest, Outcome, not_checked
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.conntrack.catch_all_links import read_catch_all_links
lazy from gossipsa.daemon.features.conntrack.checks import (
    check_connections,
    check_tracking_events,
    compare_nat,
)
lazy from gossipsa.daemon.features.conntrack.task import ConntrackTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "connections-unreplicated",
        "info",
        "has connections that are not replicated",
        "Connection tracking entries of this gateway's clients did not reach a replica, so those connections "
        "may break in a failover. The detail has the cause. Each cause is reported at most once a minute, "
        "with the number of entries and the latest client.",
        action="See docs/client-routes.md.",
    ),
    EventKind(
        "connections-refused",
        "warning",
        "has connections that this replica refused",
        "This replica did not store connection tracking entries that a client's owner sent. Each cause is "
        "reported at most once a minute, with the number of entries and the latest client.",
        action="Use the same `[addresses] nat` and `[connections]` settings on all gateways.",
    ),
    EventKind(
        "connections-unwritten",
        "warning",
        "lost connections in the takeover",
        "The kernel refused connection tracking entries of an arriving client. The tunnel is not affected.",
        action="Check the error in the detail, and compare `net.netfilter.nf_conntrack_count` with "
        "`net.netfilter.nf_conntrack_max`.",
    ),
    EventKind(
        "connection-events-lost",
        "info",
        "missed changes of connections",
        "Connections changed faster than gossipsa could read the kernel's events. It lists the whole table "
        "to catch up.",
        is_repeated=True,
    ),
    EventKind(
        "connection-tracking-failed",
        "warning",
        "cannot read the connection tracking table",
        "The kernel tracks connections, but gossipsa cannot read or write them. Tunnels still fail over, but "
        "connections through a stateful firewall or NAT do not. gossipsa tries again every minute.",
        action="Check the error in the detail, and load the kernel module `nf_conntrack_netlink`.",
    ),
)


class ConntrackFeature(Feature):
    title = "Connections"
    events = _EVENTS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return ConntrackTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_tracking_events(read_sysctl("events")) if replicates_connections(configuration) else ()

    def add_to_digest(self, digest: GatewayDigest, configuration: Configuration) -> GatewayDigest:
        return replace(digest, replicates_connections=replicates_connections(configuration))

    def check_mesh(self, mesh: MeshFacts) -> Iterable[Outcome]:
        yield from compare_nat(mesh.digests, own=mesh.own)
        hooks, links = list(mesh.firewall), []
        try:
            links = read_catch_all_links() if any(hook.is_nat and hook.table for hook in hooks) else []
        except KernelError as error:
            yield not_checked(Check.FIREWALL, reason=f"cannot list the tunnels' interfaces: {error}")
        yield from check_connections(hooks, mesh.digests, own=mesh.own, catch_all_links=links)


def replicates_connections(configuration: Configuration) -> bool:
    """Return True if the setting is on, and clients' packets pass the host's kernel."""
    return configuration.connections.replicate and configuration.xfrm is not None
