"""Planted bugs in failover by ticket. They run in meshes without replicas."""

import msgspec

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.model import effects
from gossipsa.core.tickets.newcomers import Newcomers
from gossipsa.core.tickets.resuming import PresentedTickets
from sim.checkers import Patience
from sim.mutations.drivers import NoPacketLimit
from sim.mutations.mutation import Mutation, both, patched, planted
from sim.tickets.checkers import TicketsCarry
from sim.world.cluster import Cluster, Watcher


def _watch_tickets(cluster: Cluster) -> Watcher:
    return TicketsCarry(cluster, Patience())


class Hasty(NoPacketLimit):
    """Lets packets out before the keys are replaced."""

    def carry_out(self, effect: effects.Effect) -> None:
        if isinstance(effect, effects.ActivateClient):
            effect = msgspec.structs.replace(effect, stays_blocked=False)
        super().carry_out(effect)


PLANTED_BUGS = (
    Mutation(
        name="tickets_unasked",
        summary="standbys never ask a dead gateway's clients for their tickets",
        where="g3 c3; 0 tickets 0; 0 crash g1 +16000",
        checker="TicketsCarry",
        plant=lambda: both(
            patched(PresentedTickets, "_ask", lambda *_: None), planted(make_watchers=(_watch_tickets,))
        ),
    ),
    Mutation(
        name="stand_in_keys_used",
        summary="a new owner sends with the placeholder keys of a ticket",
        where="g3 c12; 0 tickets 0; 0 crash g1 +9000; 0 weather late=100 late_ms=200 +4000",
        checker="KeysAreReplacedFirst",
        plant=lambda: planted(make_driver=Hasty),
    ),
    Mutation(
        name="tickets_without_veto",
        summary="a client with a ticket is taken over although its gateway's IKE daemon answers",
        where="g3 c3; 0 tickets 0; 0 kill g1 +9000",
        checker="BystandersStay",
        plant=lambda: patched(
            Coordinator,
            "_begin_from_ticket",
            lambda self, record, now_ns: self.takeovers.begin(record, now_ns=now_ns),
        ),
    ),
    Mutation(
        name="brought_records_stay",
        summary="a ticket's record is kept although the client's gateway is alive",
        where="g3 c3; 0 tickets 0; 0 stall g1 +6000",
        checker="KeyHoldersAreFew",
        plant=lambda: patched(PresentedTickets, "forget_superfluous", lambda *_, **__: None),
    ),
    Mutation(
        name="found_clients_untold",
        summary="clients that a gateway finds in its IKE daemon without a record are not compared",
        where="g3 c2; 0 tickets 0; 0 suspend g1 +6000; 1500 kill g2 wipe +1000; 1500 kill g3 wipe +1000",
        checker="BystandersStay",
        plant=lambda: patched(Newcomers, "_compare", lambda *_: None),
    ),
)
