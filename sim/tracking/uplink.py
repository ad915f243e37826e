"""A gateway's outer cable, and the daemon's check of it."""

from gossipsa.core.model.inputs import UplinkChecked
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.world.cluster import Cluster
from sim.world.host import Host
from sim.world.network import Traffic

ROUTER = "router"
"""The node that answers the checks. Only the fault `unplug` cuts a gateway off from it."""
_INTERVAL_NS = 200 * MILLISECOND_NS


def check_uplink(cluster: Cluster, host: Host) -> None:
    """Check a host's uplink from now on. As in the daemon, a failure shows only when its probe times out."""

    def tell(*, works: bool) -> None:
        if host.process is not None and host.process.is_running:
            host.process.feed(UplinkChecked(works=works))

    def check(*, has_failed: bool = False) -> None:
        if has_failed:
            tell(works=False)
        works = cluster.network.passes(host.name, ROUTER, Traffic.IKE)
        if works:
            tell(works=True)
        cluster.clock.after(_INTERVAL_NS, lambda: check(has_failed=not works))

    cluster.clock.after(host.random_stream("uplink").randrange(_INTERVAL_NS), check)
