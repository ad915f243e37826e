"""The owner of one client, and what that client sends."""

from msgspec.structs import replace

from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import EspObserved, EspSample
from gossipsa.ikev2.sa_keys import child_keys_of
from gossipsa.ipsec.esp import seal_esp
from tests.core.failover.one_gateway import ME, NOW, REPLICA, STATE, OneGateway, S, record_of

CHILD = STATE.children[0]
_IPV4 = 4


def sample(sequence, *, next_header=_IPV4, child=CHILD, **fields):
    """A packet of the client that the kernel has dropped, although it has the SA."""
    packet = seal_esp(
        spi=CHILD.inbound_spi,
        sequence_low=sequence,
        sequence_high=0,
        keys=child_keys_of(STATE.ike_sa, child).initiator_to_responder,
        payload=b"ping",
        next_header=next_header,
        iv=sequence.to_bytes(8),
    )
    ike_sa = STATE.ike_sa
    plain = EspSample(
        source=ike_sa.remote, destination=ike_sa.local, is_in_udp=False, packet=packet, has_sa=True
    )
    return replace(plain, **fields)


def reading(*dropped, accepted=(), **fields):
    return EspObserved(accepted=frozenset(accepted), dropped=dropped, **fields)


class Owner(OneGateway):
    def __init__(self, state=STATE):
        super().__init__()
        self.keep(record_of(state=state))
        self.context = self.own(record_of(ME, 3, state=state, keys=record_of().keys), copies=(REPLICA,))
        self.now_ns = NOW

    def read(self, event):
        """Let a second pass, and return the alarms that begin or end with this reading."""
        self.now_ns += S
        self.context.evidence.heard_ns = self.now_ns
        self.unserved_clients.observed(event, now_ns=self.now_ns)
        return [(each.event, each.detail) for each in self.done(Report) if "served" in each.event]
