"""Planted bugs that look like known causes, or that a repair covers up."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from gossipsa.core.clients.clients import Clients
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from sim.engine.virtual_clock import SECOND_NS
from sim.judge.play import judge
from sim.mutations import drivers
from sim.mutations.mutation import Mutation, patched, planted

_LATE_NS = 5 * SECOND_NS


@contextmanager
def _replicates_ike_rekeys_late() -> Iterator[Mapping[str, Any]]:
    change, flush, deadline = Replicator.change, Replicator.flush, Replicator.next_deadline_ns
    until_ns: dict[Replicator, int] = {}

    def late_change(self: Replicator, client: ClientId, state: ClientState, **named: Any) -> object:
        owned = self.get(client)
        if owned is not None and owned.record.state.ike_sa.spis != state.ike_sa.spis:
            until_ns[self] = self._flushed_ns + _LATE_NS
        return change(self, client, state, **named)

    def late_flush(self: Replicator, *, now_ns: int, **named: Any) -> object:
        if now_ns >= until_ns.get(self, 0):
            return flush(self, now_ns=now_ns, **named)
        self._flushed_ns = now_ns
        return []

    def late_deadline(self: Replicator) -> int | None:
        return until_ns[self] if self._flushed_ns < until_ns.get(self, 0) else deadline(self)

    with (
        patched(Replicator, "change", late_change),
        patched(Replicator, "flush", late_flush),
        patched(Replicator, "next_deadline_ns", late_deadline),
    ):
        yield {}


MUTATIONS = (
    Mutation(
        name="failures_ignored",
        summary="a standby never takes over, so Android gives up its request",
        where="g2 c2; 0 quirk c1 android; 0 drift g2 100; 500 crash g1 +20000; 1000 rekey c1 ike",
        checker="SessionsSurvive",
        plant=lambda: patched(Clients, "gateway_failed", lambda *_, **__: None),
        judge=judge,
    ),
    Mutation(
        name="ike_rekeys_copied_late",
        summary="a new IKE_SA is replicated only after 5 s",
        where="g2 c1; 0 drift g2 100; 500 rekey c1 ike; 4500 crash g1 +4000",
        checker="SessionsSurvive",
        plant=_replicates_ike_rekeys_late,
        judge=judge,
    ),
    Mutation(
        name="decoys_repaired",
        summary="a restored client keeps its decoy keys until it is found not served",
        where="g2 c1; 0 defer off; 100 charon g1 +100",
        checker="RepairsAreExplained",
        plant=lambda: planted(make_driver=drivers.KeepsDecoys),
        judge=judge,
    ),
)
