"""One gateway that runs strongSwan without gossipsa."""

from sim.world.cluster import Cluster
from sim.world.host import Host


class _PlainHost(Host):
    def start_process(self) -> None:
        """This host has no gossipsa."""


class PlainCluster(Cluster):
    """The settings must have one gateway, `g1`."""

    make_host = _PlainHost
