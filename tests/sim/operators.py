"""What operators of a simulated mesh do with identities."""

from gossipsa.core.model.inputs import TrustListGiven
from gossipsa.wire.codec import encode
from sim.world.cluster import Cluster
from sim.world.mesh_authority import Enrolment


def install_trust_list(cluster: Cluster, name: str) -> None:
    """The operator hands the newest trust list to one gateway."""
    process = cluster.hosts[name].process
    assert process is not None
    process.feed(TrustListGiven(trust_list=encode(cluster.authority.trust)))


def restart(cluster: Cluster, name: str, enrolment: Enrolment | None = None) -> None:
    host = cluster.hosts[name]
    host.kill_process()
    if enrolment is not None:
        host.enrolment, host.trust = enrolment, None
    host.start_process()
