"""What the daemon's `EspWitness` tells the core with each reading of the counters, on a simulated host."""

from collections.abc import Callable, Iterable, Mapping

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.inbound_watch import InboundWatch
from gossipsa.backends.kernel.outbound_watch import OutboundWatch
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.core.model.effects import OwnedClientChanged
from gossipsa.core.model.inputs import EspObserved, EspSample
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class Witness:
    """Runs the daemon's watches. Simulated hosts have no foreign policies, and refuse no replies.

    Args:
        unrepaired: returns the clients whose SAs the reconciler has failed to restore.
    """

    def __init__(self, unrepaired: Callable[[], Iterable[ClientId]] = tuple) -> None:
        self.clients: dict[ClientId, ClientState] = {}
        """The owned clients."""
        self._inbound, self._outbound = InboundWatch(), OutboundWatch()
        self._unrepaired = unrepaired

    def follow(self, change: OwnedClientChanged) -> None:
        if change.after is None:
            self.clients.pop(change.client, None)
        else:
            self.clients[change.client] = change.after.state

    def take(self, sas: Mapping[SaId, KernelSa], samples: Iterable[EspSample]) -> EspObserved:
        """Return the input that follows a dump of the SAs."""
        observed = self._inbound.take(sas, sas.values(), samples)
        served = {pair[0]: (client, pair) for client, it in self.clients.items() for pair in sa_pairs(it)}
        set_back = frozenset(
            (served[it][0], it.spi) for it in self._outbound.set_back(sas, sas.values(), served)
        )
        return replace(observed, damaged=frozenset(self._unrepaired()), set_back=set_back)
