"""The parts of a gateway's status that only its driver knows."""

from collections.abc import Sequence

from gossipsa.core.model.ike_daemon import Unreported
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.ipsec.security_association import ClientState


class DriverFacts:
    """The daemon overrides these. They hold as they are for a driver without a real IKE daemon."""

    def ikev1_peers(self) -> Sequence[Ikev1Peer]:
        """Return the IKE daemon's IKEv1 peers, which are reported as unprotected clients."""
        return ()

    def stop_obstacle(self) -> str:
        """Return why a stop would not drain this gateway; empty if it would."""
        return ""

    def traffic(self, state: ClientState) -> tuple[int, int] | tuple[None, None]:
        """Return the bytes that an own client's CHILD_SAs have received and sent, if they are known."""
        return None, None

    def unreported(self) -> Unreported:
        """Return the clients that the IKE daemon has, and of which the core has had no input yet."""
        return Unreported()
