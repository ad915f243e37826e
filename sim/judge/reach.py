"""Records which daemons have ever received a client's keys and address, to explain why it was lost.

It taps what arrives at the daemons, and forgets nothing. So a daemon that receives a record and then refuses
or drops it still counts as having it, until it dies. There are these exceptions:

- A copy that its owner has withdrawn while the mesh was forming, or from a drained gateway:
  `KeyHoldersAreFew` requires that.
- A record that a restarted owner has got back and released, until a standby has had time to entrust it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, NamedTuple

from gossipsa.core.gateway import Gateway
from gossipsa.core.mesh import mesh_port
from gossipsa.core.model.replication_messages import (
    DropRecords,
    PutRecords,
    RecordVersion,
    ReleaseRecords,
    ReturnRecords,
)
from gossipsa.core.model.ticket import TicketBody, TicketKey
from gossipsa.core.model.ticket_messages import GiveTicketKey
from gossipsa.core.tickets import issuing
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from sim.addresses.service_cluster import SERVICE_NETWORK
from sim.engine.virtual_clock import SECOND_NS
from sim.mutations.mutation import patched
from sim.scenarios.scenario import WARM_UP_NS
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.habits import REFUSING_REKEYS, Quirk
from sim.world.host import COUNTER_INTERVAL_NS, Host
from sim.world.ike_daemon import DaemonSession, SimulatedIkeDaemon
from sim.world.ike_session import IkeSession
from sim.world.process import Process

type Fact = IkeSpis | int | IpAddress | tuple[IkeSpis, bool] | bytes
"""An IKE_SA, a CHILD_SA by the gateway's inbound SPI, a client's address, an IKE_SA with whether its ESP
travels in UDP, or a ticket key by its name."""

_ENTRUSTED_NS = 3 * SECOND_NS
"""A standby waits 2 s for a silent client, and reviews its copies every second (custody.py)."""


class _Holder(NamedTuple):
    host: Host
    kernel: object
    """Identifies one boot of the host."""
    daemon: object
    """A gossipsa process or an IKE daemon."""


class Reach:
    """The holders of each fact, in one run."""

    def __init__(self) -> None:
        self.names: dict[str, str] = {}
        """The clients' names, by the start of their IDs."""
        self._holders: defaultdict[Fact, set[_Holder]] = defaultdict(set)
        self._by_core: dict[object, _Holder] = {}
        self._in_run: list[Fact] = []
        """The facts of the core that is handling an input."""
        self._copies_in_run: list[tuple[ClientId, tuple[Fact, ...]]] = []
        """The same for the copies of the warm-up. One without facts is withdrawn."""
        self._first_copies: dict[tuple[_Holder, ClientId], tuple[Fact, ...]] = {}
        self._copied: defaultdict[ClientId, set[Fact]] = defaultdict(set)
        self._dropped_in_run: list[Fact] = []
        self._withdrawn: set[tuple[_Holder, Fact]] = set()
        self._returned: dict[RecordVersion, tuple[Fact, ...]] = {}
        self._released_in_run: list[Fact] = []
        self._released_ns: dict[tuple[_Holder, Fact], int] = {}
        self._deleting_ns: dict[IkeSession, int] = {}
        self._unnoticed: set[IkeSpis] = set()
        self._discarded: set[Fact] = set()
        self._cluster: Cluster

    def tapped(self) -> AbstractContextManager[None]:
        """Record the arrivals within this context."""
        return tapping(
            (Cluster, "start_process", self._note_start),
            (Gateway, "handle_all", self._note_run),
            (mesh_port, "read_message", self._note_received),
            (mesh_port, "write_message", self._note_sent),
            (issuing, "write_ticket", self._note_ticket),
            (Host, "receive_ike", self._note_packet),
            (Host, "client_changed", self._note_session),
            (IkeSession, "dismiss", self._note_delete),
            (SimulatedIkeDaemon, "stop", self._note_death),
            (SimulatedIkeDaemon, "resynchronise", self._note_unknown),
        )

    def has_survived(self, fact: Fact) -> bool:
        """Return whether the fact has reached a host that has kept its power since."""
        return any(each.host.is_up and each.host.kernel is each.kernel for each in self._holders_of(fact))

    def is_end_unnoticed(self, client: Client) -> bool:
        """Return whether the client's gateway died while its DELETE was new and unanswered (limits.md)."""
        return client.session.state.ike_sa.spis in self._unnoticed

    def was_discarded(self, fact: Fact) -> bool:
        """Return whether a restarted gossipsa could have known a CHILD_SA's keys, and yet did not."""
        return fact in self._discarded

    def hosts_ever_with(self, fact: Fact) -> set[Host]:
        """Return the hosts that the fact has ever reached."""
        return {each.host for each in self._holders_of(fact)}

    def hosts_with(self, fact: Fact) -> set[Host]:
        """Return the hosts whose current gossipsa process has received the fact."""
        running = {each for each in self._holders_of(fact) if each.daemon is each.host.process}
        running = {each for each in running if (each, fact) not in self._withdrawn}
        keeping = {each for each in running if (each, fact) not in self._released_ns}
        for each in running - keeping if keeping else ():
            if self._cluster.clock.now_ns > self._released_ns[each, fact] + _ENTRUSTED_NS:
                del self._released_ns[each, fact]
        return {each.host for each in keeping}

    def _holders_of(self, fact: Fact) -> set[_Holder]:
        first = {holder for (holder, _), facts in self._first_copies.items() if fact in facts}
        return self._holders[fact] | first

    def _add(self, facts: Iterable[Fact], *holders: _Holder) -> None:
        for fact in facts:
            self._holders[fact].update(holders)

    def _note_start(self, process: Process, cluster: Cluster, host: Host, *_: object) -> None:
        self._cluster = cluster
        self._by_core[process.core] = holder = _Holder(host, host.kernel, process)
        for record in host.restart_store.readable():
            if host.ike_daemon is not None and host.ike_daemon.find_by_ike_sas(record.state) is not None:
                self._add(facts_of(record.state), holder)

    def _note_run(self, _: object, core: Gateway, *__: object) -> None:
        if self._in_run:
            self._add(self._in_run, self._by_core[core])
            for fact in self._in_run:
                self._released_ns.pop((self._by_core[core], fact), None)
                self._withdrawn.discard((self._by_core[core], fact))
            self._in_run.clear()
        if self._dropped_in_run and self._by_core[core].host.is_drained:
            self._withdrawn.update((self._by_core[core], fact) for fact in self._dropped_in_run)
        self._dropped_in_run.clear()
        while self._released_in_run:
            self._released_ns[self._by_core[core], self._released_in_run.pop()] = self._cluster.clock.now_ns
        for client, facts in self._copies_in_run:
            self._first_copies[self._by_core[core], client] = facts
        self._copies_in_run.clear()

    def _note_received(self, decoded: tuple[object, int], *_: object) -> None:
        is_warming_up = self._cluster.clock.now_ns < SECOND_NS + WARM_UP_NS
        for copy in decoded[0].copies if isinstance(decoded[0], PutRecords) else ():
            self._copied[copy.record.client].update(facts_of(copy.record.state))
        match decoded[0]:
            case PutRecords(copies=copies) if is_warming_up:
                self._copies_in_run += ((each.record.client, facts_of(each.record.state)) for each in copies)
            case DropRecords(versions=versions) if is_warming_up:
                self._copies_in_run += ((each.client, ()) for each in versions)
            case PutRecords(copies=copies):
                self._in_run += (fact for copy in copies for fact in facts_of(copy.record.state))
            case DropRecords(versions=versions):
                self._dropped_in_run += (fact for each in versions for fact in self._copied[each.client])
            case ReturnRecords(records=records):
                # A record with epoch 0 is no copy. It only says that the client has another owner.
                found = {RecordVersion.of(it): facts_of(it.state) for it in records if it.epoch.counter}
                self._in_run += (fact for facts in found.values() for fact in facts)
                self._returned |= found

    def _note_sent(self, _: bytes, message: object, *__: object) -> None:
        if isinstance(message, GiveTicketKey):
            self._in_run.append(message.key.name)
        elif isinstance(message, ReleaseRecords):
            for each in message.versions:
                self._released_in_run += self._returned.pop(each, ())

    def _note_ticket(self, _: object, body: TicketBody, keys: Sequence[TicketKey]) -> None:
        """A ticket counts for every daemon that could open it."""
        for key in keys:
            self._add(facts_of(body), *self._holders[key.name])

    def _note_packet(self, _: None, host: Host, __: bytes, source: Endpoint, ___: Endpoint) -> None:
        if host.is_up:
            daemons = filter(None, (host.ike_daemon, host.process))
            self._add([source.address], *(_Holder(host, host.kernel, each) for each in daemons))

    def _note_delete(self, _: None, session: IkeSession) -> None:
        self._deleting_ns.setdefault(session, self._cluster.clock.now_ns)

    def _note_death(self, _: None, daemon: SimulatedIkeDaemon) -> None:
        for known in daemon:
            since_ns = self._deleting_ns.get(known.session)
            if since_ns is not None and self._cluster.clock.now_ns - since_ns <= COUNTER_INTERVAL_NS:
                self._unnoticed.add(known.state.ike_sa.spis)

    def _note_unknown(self, _: None, daemon: SimulatedIkeDaemon, known: DaemonSession) -> None:
        host = next(each for each in self._cluster.hosts.values() if each.ike_daemon is daemon)
        has_store = not host.restart_store.has_failed
        self._discarded.update(spi for spi in known.untold_spis if has_store or host in self.hosts_with(spi))

    def _note_session(self, _: None, host: Host, known: DaemonSession) -> None:
        self.names[known.client.hex()[:8]] = known.name
        self._add(facts_of(known.state), _Holder(host, host.kernel, host.ike_daemon))
        if host.process is not None and known.follower == host.process.boot:
            self._add(facts_of(known.state_told), _Holder(host, host.kernel, host.process))


def newest_facts(client: Client) -> set[Fact]:
    """Return the client's current IKE_SA and the encapsulation that it has negotiated.

    Add its newest CHILD_SA only if the rekey after a takeover cannot replace one that was not replicated.
    Without a service address, add its own address: its packets reach no standby, which has to find it.
    """
    state = client.session.state
    keys: set[Fact] = {state.ike_sa.spis}
    if client.session.quirks & {Quirk.ANDROID, *REFUSING_REKEYS}:
        keys.update(each.outbound_spi for each in state.children[-1:])
    if not client.session.sendings_since(0) and not client.gave_up:
        # An unanswered address update would still tell the next gateway.
        keys.add((state.ike_sa.spis, client.session.is_behind_nat))
    return keys if client.gateway in SERVICE_NETWORK else keys | {client.endpoint.address}


def facts_of(state: ClientState | TicketBody) -> tuple[Fact, ...]:
    ike_sa, children = state.ike_sa, (each.inbound_spi for each in state.children)
    return (ike_sa.spis, ike_sa.remote.address, (ike_sa.spis, is_encapsulated(ike_sa)), *children)


@contextmanager
def tapping(*taps: tuple[object, str, Callable[..., None]]) -> Iterator[None]:
    """Within this context, each call of a class's or module's function is followed by the given one."""
    with ExitStack() as stack:
        for owner, name, note in taps:
            stack.enter_context(patched(owner, name, _followed_by(getattr(owner, name), note)))
        yield


def _followed_by(function: Callable[..., Any], note: Callable[..., None]) -> Callable[..., Any]:
    """Wrap a function, so that `note` gets its result and its positional arguments."""

    def wrapped(*arguments: Any, **named: Any) -> Any:
        result = function(*arguments, **named)
        note(result, *arguments)
        return result

    return wrapped
