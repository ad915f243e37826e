"""Flows that carry a tunnel itself, because the gateway forwards another UDP port or address to charon's.

Without such an entry, the new owner sends from a port that the client's NAT does not admit.
"""

from gossipsa.core.model.flows import UDP, Flow, addresses_of, source_of

_UNCLAIMED_MAX = 4_096


def is_forwarded(flow: Flow) -> bool:
    """Return True for a UDP flow whose destination is translated, and whose source is not."""
    original, reply = flow.original, flow.reply
    if original[0] != UDP:
        return False
    (initiator, called), (responder, seen_as) = addresses_of(original), addresses_of(reply)
    is_same_source = (initiator, original[-4:-2]) == (seen_as, reply[-2:])
    return is_same_source and (called, original[-2:]) != (responder, reply[-4:-2])


def leads_to(flow: Flow, outer: bytes) -> bool:
    """Return True if a flow is forwarded to the local end of an `outer_tuple`."""
    return is_forwarded(flow) and (source_of(flow.reply), flow.reply[-4:-2]) == (
        source_of(outer),
        outer[-4:-2],
    )


class UnclaimedFlows:
    """The latest forwarded flows without a client. The kernel reports a tunnel's flow during its login."""

    def __init__(self) -> None:
        self._by_reply: dict[bytes, Flow] = {}

    def __bool__(self) -> bool:
        return bool(self._by_reply)

    def add(self, flow: Flow) -> None:
        if is_forwarded(flow):
            self._by_reply[flow.reply] = flow
            if len(self._by_reply) > _UNCLAIMED_MAX:
                del self._by_reply[next(iter(self._by_reply))]

    def take(self, reply: bytes) -> Flow | None:
        return self._by_reply.pop(reply, None)
