"""Finds the clients with an IKE exchange that makes no progress, although both sides are awake."""

from collections.abc import Iterator
from typing import NamedTuple

from gossipsa.core.failover.repair.symptoms import Evidence, Symptom
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.exchanges import Exchanges
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.authenticity import is_authentic
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
_IGNORED_NS = 5 * _S
"""From the first retransmission. Android gives up 15 s after it."""
_GIVEN_UP_NS = 165 * _S
_UNANSWERED_NS, _FIRST_WAIT_NS = 12 * _S, 4 * _S
"""By default charon sends a request three times in 12 s. No later pause exceeds its age by more than 4 s."""
AWAKE_NS = 5 * _S


class _Repeated(NamedTuple):
    spis: IkeSpis
    expected: int
    """The message ID that the IKE daemon expected then. Another one means an answer, or a correction."""
    since_ns: int
    evidence: Evidence


class StuckExchanges(FailoverComponent):
    """A replayed request is no evidence: the record has passed its message ID, or the IKE daemon answers."""

    def __init__(self, shared: FailoverDependencies, exchanges: Exchanges) -> None:
        super().__init__(shared)
        self._exchanges = exchanges
        self._repeated: dict[ClientId, _Repeated] = {}
        self._awake_ns: dict[IkeSpis, int] = {}
        """Since when each client with an unanswered request has been sending."""
        self._late_until_ns = 0

    def hear_request(self, context: ClientContext, header: Header, data: bytes, now_ns: int) -> None:
        """Only a retransmission is authenticated, which spares all other requests a key derivation."""
        ike_sa, evidence = context.ike_sa, context.evidence
        is_repeated, evidence.asked_id = evidence.asked_id == header.message_id, header.message_id
        is_open = is_repeated and header.message_id >= ike_sa.message_id_responder
        if not self._ike_daemon.is_running or self._ike_daemon.is_importing or now_ns < self._late_until_ns:
            # The IKE daemon cannot have seen this request, and a client that falls asleep sends no other.
            return
        if is_open and context.client not in self._repeated and is_authentic(data, ike_sa):
            found = Evidence(Symptom.IGNORED, request=data, message_id=header.message_id)
            self._repeated[context.client] = _Repeated(
                ike_sa.spis, ike_sa.message_id_responder, now_ns, found
            )

    def forget(self) -> None:
        """Start again, because the IKE daemon has had a reason to be slow."""
        self._repeated.clear()
        self._awake_ns.clear()

    def resume(self, now_ns: int) -> None:
        """After a stall, the next requests may be from before the IKE daemon had their clients."""
        self.forget()
        self._late_until_ns = now_ns + _S

    def review(self, now_ns: int) -> Iterator[tuple[ClientContext, Evidence]]:
        """Yield the clients whose request the IKE daemon ignores."""
        for client, (spis, expected, since_ns, evidence) in tuple(self._repeated.items()):
            context = self._contexts.ours(client)
            if (
                context is None
                or context.ike_sa.spis != spis
                or context.ike_sa.message_id_responder != expected
                or now_ns - since_ns >= _GIVEN_UP_NS
            ):
                del self._repeated[client]
            elif now_ns - since_ns >= _IGNORED_NS:
                yield context, evidence

    def unanswered(self, now_ns: int) -> Iterator[tuple[ClientContext, int]]:
        """Yield the clients that send but ignore a request, each with the ID that it last expected."""
        before, self._awake_ns = self._awake_ns, {}
        for spis, expected, asked_ns in self._exchanges.unanswered():
            context = self._contexts.ours(self._replicator.index.with_ike_sa(spis))
            if context is None or context.ike_sa.spis != spis:
                continue
            evidence, ids = context.evidence, context.window
            if not evidence.is_heard_since(now_ns - AWAKE_NS) or (ids is not None and ids.is_in_sync):
                continue
            since_ns = self._awake_ns[spis] = max(asked_ns, before.get(spis, now_ns - _S))
            wait_ns = max(_UNANSWERED_NS, _FIRST_WAIT_NS + since_ns - asked_ns)
            if evidence.is_heard_since(since_ns + wait_ns):
                yield context, expected
