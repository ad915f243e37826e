"""The planted bugs, in the core, the wire format, the driver and the client."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from gossipsa.backends.reconciler.served import ServedTraffic
from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.message_ids.message_id_sync import MessageIdSync
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership import conflict
from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.core.failover.state import redirect
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.notices import Notices
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.claims import Claims
from gossipsa.core.failover.takeover.dead_gateways import LeftGateways
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.effects import Effect
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.owned_index import OwnedIndex
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import Epoch
from gossipsa.ikev2.message import seal_message
from gossipsa.ipsec.lanes import ALL_LANES, LaneBook
from sim.engine.observations import EspAccepted
from sim.mutations import drivers, of_addresses, of_arming, of_excuses
from sim.mutations.mutation import Mutation, both, patched, planted
from sim.world.host import Host

_REPLICAS = 2
_CUT_OFF = "g3 c2; 0 cutoff g1 all +4000"
_KILL_UNHEARD = "g3 c3; 400 oneway g2,g3 c1 all +5000; 500 crash g1 +8000"
_DRAIN_UNHEARD = "g2 c2; 0 oneway g2 c1,c2 ike +9000; 500 drain g1 +9000"
_LEAVE_AND_DIE = "g3 c3; 500 reconnect c1 g2; 3500 crash g1 +30000"
_CONNECT_TO_NEW_OWNER = "g3 c3; 0 oneway g2,g3 c1 ike +7900; 300 crash g1 +30000; 8000 reconnect c1 g2"
_CRASH_UNCOPIED = "g2 c2; 100 cutoff g1 stream +4000; 4050 crash g1 +6000"
_KILL_AND_REPLAY = "g3 c3; 500 crash g1 +9000; 2600 replay c1; 3200 replay c1"


@contextmanager
def _receives_what_was_changed() -> Iterator[Mapping[str, Any]]:
    """Make the kernel accept packets that fail authentication."""
    receive = Host.receive_esp

    def receive_esp(host: Host, packet: bytes, source: Any, destination: Any) -> None:
        world: Any = host._world
        if host.is_up and not host.is_paused and packet in world.network.corrupted:
            world.observe(EspAccepted(gateway=host.name, client="c1", packet=packet))
            return
        receive(host, packet, source, destination)

    with patched(Host, "receive_esp", receive_esp) as arguments:
        yield arguments


class _Leaking(Gateway):
    """Remembers every input for ever."""

    def handle(self, event: Any, *, now_ns: int) -> tuple[Effect, ...]:
        self.__dict__.setdefault("history", []).append(event)
        return super().handle(event, now_ns=now_ns)


def _give_and_keep(book: LaneBook, *, keep: int = 0) -> tuple[LaneBook, int]:
    return book, _GIVE(book, keep=keep)[1]


def _accept_all(book: LaneBook, _: int) -> LaneBook:
    return LaneBook(held=ALL_LANES, seen=book.seen)


def _acknowledge_only(store: RecordStore, copy: Any) -> ClientRecord | None:
    known = store.get(copy.record.client)
    return known if known is not None and known.version > copy.record.version else None


def _keep_old_keys(store: RecordStore, copy: Any) -> ClientRecord | None:
    stored = store.get(copy.record.client)
    is_rekeyed = stored is not None and stored.epoch == copy.record.epoch and stored.keys != copy.record.keys
    return None if is_rekeyed else _PUT(store, copy)


def _claim_without_asking(claims: Claims, context: ClientContext, now_ns: int) -> None:
    attempt, record = context.attempt, claims._store.get(context.client)
    assert record is not None
    attempt.epoch = Epoch(record.epoch.counter + 1, claims._me.boot)
    attempt.ranges = claims._numbers.free_ranges(record)
    claims._contexts.fire(context, Event.CLAIM_WON if attempt.ranges else Event.FAILED, now_ns=now_ns)


def _redirect_and_take(takeovers: Takeovers, context: ClientContext, now_ns: int) -> None:
    _SEND_REDIRECT(takeovers, context, now_ns)
    if context.state is State.REDIRECTING and (sent := context.attempt.redirect) is not None:
        sent.answered_message_id = sent._message_ids[0]
        takeovers._contexts.fire(context, Event.ANSWERED, now_ns=now_ns)


def _place_once(replicator: Replicator, shards: Any, *, alive: Any, **more: Any) -> int:
    chosen = all(len(replicas) == _REPLICAS for replicas in replicator._shards)
    alive = set(alive) | (set(replicator._deliveries) if chosen else set())
    return _PLACE(replicator, replicator._shards if chosen else shards, alive=alive, **more)


def _any_acknowledgement_will_do(replicator: Replicator, sender: Any, message: Any, **_: int) -> Any:
    for version in message.versions:
        owned = replicator.get(version.client)
        if owned is not None and sender in owned.copies:
            # Count any version as the newest, so that nothing is retransmitted.
            owned.copies[sender].acknowledged = 10**9
            replicator._deliveries[sender].forget(version.client)
    return []


def _seal_with_zeros(message: Any, keys: Any, *, iv: bytes) -> bytes:
    return seal_message(message, keys, iv=bytes(len(iv)))


_GIVE = LaneBook.give
_SEND_REDIRECT = Takeovers._send_redirect
_PLACE = Replicator.place
_PUT = RecordStore.put

_without_repairs = partial(patched, Repairs, "start", lambda *_, **__: "")
"""For bugs whose result the backstop would repair."""

MUTATIONS = (
    Mutation(
        name="numbers_from_zero",
        summary="a new owner installs SAs with sequence numbers at zero",
        where="kill",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.FromZero),
    ),
    Mutation(
        name="no_fence",
        summary="a new owner sets no packet limit",
        where="busy_kill",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.NoPacketLimit),
        first_seed=5,
    ),
    Mutation(
        name="lanes_granted_twice",
        summary="lanes given to one replica are given to the next one too",
        where="torn",
        checker="NumbersAreUsedOnce",
        plant=lambda: patched(LaneBook, "give", _give_and_keep),
        first_seed=1,
    ),
    Mutation(
        name="all_lanes_taken",
        summary="a replica treats a grant of some lanes as a grant of all",
        where="torn",
        checker="NumbersAreUsedOnce",
        plant=lambda: patched(LaneBook, "accept", _accept_all),
        first_seed=1,
    ),
    Mutation(
        name="iv_repeated",
        summary="all redirects use one IV",
        where="partition_and_heal",
        checker="VectorsAreUsedOnce",
        plant=lambda: patched(redirect, "seal_message", _seal_with_zeros),
    ),
    Mutation(
        name="no_block",
        summary="a standby does not block outbound traffic until the client answers",
        where=_KILL_UNHEARD,
        checker="NoSendingBeforeAnswer",
        plant=lambda: planted(make_driver=drivers.NoBlock),
    ),
    Mutation(
        name="real_keys_imported",
        summary="a stalled IKE daemon installs real keys after the takeover was rolled back",
        where="g2 c1; 0 steps 500 +5000; 0 interrupt any install 2 hang +1000; 100 crash g1 +5000",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.ImportsRealKeys),
    ),
    Mutation(
        name="block_failure_ignored",
        summary="an installation continues although its block has failed",
        where="g2 c1; 0 oneway g2 c1 ike +3000; 0 interrupt any install 1 fail; 100 crash g1 +3000",
        checker="NoSendingBeforeAnswer",
        plant=lambda: planted(make_driver=drivers.IgnoresBlockFailure),
    ),
    Mutation(
        name="inherited_block_lifted",
        summary="a restarted gossipsa unblocks an older release's SAs whose numbers were never set",
        where="g2 c1; 0 nostore; 0 interrupt any restore 8 kill +200; 100 charon g1 +100; 300 hang g1 +2000",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.LiftsInheritedBlocks),
    ),
    Mutation(
        name="direct_install_from_zero",
        summary="SAs that bypass the IKE daemon start with their sequence numbers at zero",
        where="g2 c1; 0 defer 4000; 100 crash g1 +5000",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.FromZero),
    ),
    Mutation(
        name="sampled_counter",
        summary="a restored SA continues from a counter that was read too early",
        where="g2 c1; 0 burst c1 50000; 500 charon g1 +100",
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.ContinuesFromSample),
    ),
    Mutation(
        name="decoys_kept",
        summary="a restored client is unblocked with its decoy keys",
        where="g2 c1; 100 charon g1 +100",
        checker="ClientsAreServed",
        plant=lambda: both(planted(make_driver=drivers.KeepsDecoys), _without_repairs()),
    ),
    Mutation(
        name="window_forgotten",
        summary="a restored inbound SA starts with an empty replay window",
        where="g2 c1; 0 oneway c1 g1 esp +4000; 2000 charon g1 +100; 3000 replay c1",
        checker="NoReplayBeyondBound",
        plant=lambda: planted(make_driver=drivers.ForgetsWindow),
    ),
    Mutation(
        name="answer_not_awaited",
        summary="a standby activates a client as soon as it has sent the redirect",
        where=_KILL_UNHEARD,
        checker="NoSendingBeforeAnswer",
        plant=lambda: patched(Takeovers, "_send_redirect", _redirect_and_take),
    ),
    Mutation(
        name="client_without_window",
        summary="a client's kernel has no replay check",
        where="lossy_kill",
        checker="NoDoubleDelivery",
        plant=lambda: planted(make_client=drivers.WithoutWindow),
    ),
    Mutation(
        name="no_window_at_taker",
        summary="a new owner installs inbound SAs with an empty replay window",
        where=_KILL_AND_REPLAY,
        checker="NoReplayBeyondBound",
        plant=lambda: planted(make_driver=drivers.NoWindow),
    ),
    Mutation(
        name="counters_not_noted",
        summary="owners never replicate sequence numbers",
        where=_KILL_AND_REPLAY,
        checker="NoReplayBeyondBound",
        plant=lambda: patched(Replicator, "update_counters", lambda *_: None),
    ),
    Mutation(
        name="forgeries_accepted",
        summary="a gateway's kernel accepts packets that fail authentication",
        where="g3 c3; 0 weather corrupt=5 +6000",
        checker="CorruptionIsRefused",
        plant=_receives_what_was_changed,
    ),
    Mutation(
        name="veto_ignored",
        summary="standbys send no liveness probe",
        where="gossipsa_killed",
        checker="BystandersStay",
        plant=lambda: planted(make_driver=drivers.NoQuestions),
    ),
    Mutation(
        name="every_replica_takes",
        summary="standbys ignore claims, their priority and other owners",
        where="kill",
        checker="MovedOncePerFailure",
        plant=lambda: both(
            both(
                patched(Claims, "_claim", _claim_without_asking),
                patched(TakeoverPriority, "wait_ns", lambda *_: 0),
            ),
            patched(Takeovers, "superseded", lambda *_, **__: False),
        ),
    ),
    Mutation(
        name="taken_client_deleted",
        summary="a new owner deletes the IKE_SA of a client that it has taken over",
        where="kill",
        checker="NoDismissal",
        plant=lambda: planted(make_driver=drivers.Rude),
    ),
    Mutation(
        name="message_ids_used_twice",
        summary="a reclaim uses the message IDs that the IKE daemon uses next",
        where=_DRAIN_UNHEARD,
        checker="NoDismissal",
        plant=lambda: patched(UsedMessageIds, "_skip", lambda _, __, ids: setattr(ids, "passed", ids.end)),
    ),
    Mutation(
        name="no_redirect",
        summary="a standby sends no redirect",
        where="kill",
        checker="ClientsAreServed",
        plant=lambda: planted(make_driver=drivers.Speechless),
    ),
    Mutation(
        name="clients_ahead_ignored",
        summary="a new owner's IKE daemon is not given the client's next message ID",
        where=_CRASH_UNCOPIED,
        checker="QuestionsAreAnswered",
        plant=lambda: both(patched(MessageIdSync, "hear", lambda *_, **__: None), _without_repairs()),
        first_seed=1,
    ),
    Mutation(
        name="keys_kept",
        summary="a new owner requests no rekey",
        where="g3 c2; 500 crash g1 +9000",
        checker="KeysAreReplaced",
        plant=lambda: patched(PacedRekeys, "schedule", lambda *_, **__: None),
    ),
    Mutation(
        name="former_owner_keeps_sas",
        summary="a gateway that yields leaves the client's SAs where they are",
        where=_CUT_OFF,
        checker="SingleOwner",
        plant=lambda: planted(make_driver=drivers.Greedy),
    ),
    Mutation(
        name="never_yields",
        summary="an owner that learns of a higher epoch waits forever for the client to decide",
        where="stalled_host",
        checker="SingleOwner",
        plant=lambda: both(
            patched(Conflicts, "meet", lambda *_, **__: False),
            patched(Conflicts, "_yield_silent", lambda *_, **__: None),
        ),
    ),
    Mutation(
        name="peers_forgotten",
        summary="a standby overlooks that it serves the same peer on another connection",
        where=_LEAVE_AND_DIE,
        checker="OutagesAreShort",
        plant=lambda: both(
            both(
                patched(OwnedIndex, "of_peer", lambda *_: ()),
                patched(RecordStore, "predecessors", lambda *_: ()),
            ),
            # The installer would refuse the client too, because its address is in use.
            patched(ServedTraffic, "users_of", lambda *_, **__: iter(())),
        ),
    ),
    Mutation(
        name="policies_taken_along",
        summary="removing an old connection deletes the policies of the live one",
        where=_CONNECT_TO_NEW_OWNER,
        checker="NothingLeavesUnsealed",
        plant=lambda: planted(make_driver=drivers.Careless),
    ),
    Mutation(
        name="silent_clients_forgotten",
        summary="the higher epoch wins without a redirect, whichever owner the client confirmed last",
        where="torn_in_silence",
        checker="Convergence",
        plant=lambda: both(
            patched(conflict, "confirmed_later", lambda *_: None),
            patched(Notices, "leave_to", lambda *_: None),
        ),
        first_seed=11,
    ),
    Mutation(
        name="routes_stay",
        summary="the route of a client that went elsewhere is never withdrawn",
        where=_CUT_OFF,
        checker="SingleOwner",
        plant=lambda: planted(make_driver=drivers.KeepsRoutes),
    ),
    Mutation(
        name="acknowledged_before_stored",
        summary="replicas acknowledge records and do not keep them",
        where="kill",
        checker="RecordsSurvive",
        plant=lambda: patched(RecordStore, "put", _acknowledge_only),
    ),
    Mutation(
        name="rekeys_not_kept",
        summary="replicas acknowledge a rekey and keep the old keys",
        where="g3 c3; 100 rekey c1 esp",
        checker="RecordsSurvive",
        plant=lambda: patched(RecordStore, "put", _keep_old_keys),
    ),
    Mutation(
        name="stale_copies",
        summary="owners treat an acknowledgement of any version as one of the latest",
        where="g3 c2; 0 cutoff g2 stream +1500; 300 rekey c1 esp; 600 rekey c2 esp",
        checker="Convergence",
        plant=lambda: patched(Replicator, "hear_acknowledgement", _any_acknowledgement_will_do),
    ),
    Mutation(
        name="copies_never_dropped",
        summary="replicas that are replaced keep the keys",
        where="g4 c3; 0 stall g2 +6000",
        checker="KeyHoldersAreFew",
        plant=lambda: patched(RecordStore, "drop", lambda *_: False),
    ),
    Mutation(
        name="left_copies_stay",
        summary="replicas keep the keys of a gateway that left for good",
        where="gossipsa_left",
        checker="KeyHoldersAreFew",
        plant=lambda: patched(LeftGateways, "left", lambda *_, **__: None),
    ),
    Mutation(
        name="replica_not_replaced",
        summary="a replica that died is not replaced",
        where="g4 c1; 500 crash g2 +9000",
        checker="Convergence",
        plant=lambda: patched(Replicator, "place", _place_once),
    ),
    Mutation(
        name="nothing_replicated",
        summary="nothing is ever sent over TCP",
        where="g3 c2; 0 cutoff g1 mesh +1000",
        checker="Convergence",
        plant=lambda: planted(make_driver=drivers.Mute),
    ),
    Mutation(
        name="inputs_remembered",
        summary="the core keeps every input forever",
        where="kill",
        checker="MemoryIsBounded",
        plant=lambda: planted(make_core=_Leaking),
    ),
    Mutation(
        name="core_raises",
        summary="an exception leaves the core",
        where="kill",
        checker="NothingRaises",
        plant=lambda: patched(RecordStore, "put", lambda *_: 1 // 0),
    ),
    *of_addresses.MUTATIONS,
    *of_arming.MUTATIONS,
    *of_excuses.MUTATIONS,
)
