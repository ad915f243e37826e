"""Records which daemons have ever received a client's keys and address, to explain why it was lost.

It taps what arrives at the daemons, and forgets nothing. So a daemon that receives a record and then refuses
or drops it still counts as having it, until it dies. The exception is a copy that its owner has withdrawn
before the first fault, while the mesh was forming: `KeyHoldersAreFew` requires that.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import StrEnum
from typing import Any, NamedTuple

from gossipsa.core.gateway import Gateway
from gossipsa.core.mesh import mesh_port
from gossipsa.core.model.replication_messages import DropRecords, PutRecords, ReturnRecords
from gossipsa.core.model.ticket import TicketBody, TicketKey
from gossipsa.core.model.ticket_messages import GiveTicketKey
from gossipsa.core.tickets import issuing
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from sim.addresses.service_cluster import SERVICE_NETWORK
from sim.client import Client
from sim.cluster import Cluster
from sim.habits import REFUSING_REKEYS, Quirk
from sim.host import COUNTER_INTERVAL_NS, Host
from sim.ike_daemon import DaemonSession, SimulatedIkeDaemon
from sim.ike_session import IkeSession
from sim.mutations.mutation import patched
from sim.process import Process
from sim.scenarios.scenario import WARM_UP_NS
from sim.virtual_clock import SECOND_NS

Fact = IkeSpis | int | IpAddress | tuple[IkeSpis, bool] | bytes
"""An IKE_SA, a CHILD_SA by the gateway's inbound SPI, a client's address, an IKE_SA with whether its ESP
travels in UDP, or a ticket key by its name."""


class Cause(StrEnum):
    """Why a client is broken, judged by what became of its `newest_facts`."""

    POWER = "every host with its keys lost power"
    RESTARTS = "every daemon with its keys restarted"
    TIMEOUT = "the faults outlasted its retransmissions"
    UNNOTICED = "its gateway died within a second of an unanswered DELETE"
    RACE = "a running daemon has had its keys"


class _Holder(NamedTuple):
    host: Host
    kernel: object
    """Identifies one boot of the host."""
    daemon: object
    """A gossipsa process or an IKE daemon."""


class Reach:
    """The holders of each fact, in one run."""

    def __init__(self) -> None:
        self._holders: defaultdict[Fact, set[_Holder]] = defaultdict(set)
        self._by_core: dict[object, _Holder] = {}
        self._in_run: list[Fact] = []
        """The facts of the core that is handling an input."""
        self._copies_in_run: list[tuple[ClientId, tuple[Fact, ...]]] = []
        """The same for the copies of the warm-up. One without facts is withdrawn."""
        self._first_copies: dict[tuple[_Holder, ClientId], tuple[Fact, ...]] = {}
        self._timed_out: set[Client] = set()
        self._deleting_ns: dict[IkeSession, int] = {}
        self._unnoticed: set[IkeSpis] = set()
        self._cluster: Cluster

    @contextmanager
    def tapped(self) -> Iterator[None]:
        """Record the arrivals within this context."""
        taps: tuple[tuple[object, str, Callable[..., None]], ...] = (
            (Cluster, "start_process", self._note_start),
            (Gateway, "handle_all", self._note_run),
            (mesh_port, "read_message", self._note_received),
            (mesh_port, "write_message", self._note_sent),
            (issuing, "write_ticket", self._note_ticket),
            (Host, "receive_ike", self._note_packet),
            (Host, "client_changed", self._note_session),
            (Client, "session_gave_up", self._note_timeout),
            (IkeSession, "dismiss", self._note_delete),
            (SimulatedIkeDaemon, "stop", self._note_death),
        )
        with ExitStack() as stack:
            for owner, name, note in taps:
                stack.enter_context(patched(owner, name, _followed_by(getattr(owner, name), note)))
            yield

    def has_survived(self, fact: Fact) -> bool:
        """Return whether the fact has reached a host that has kept its power since."""
        return any(each.host.is_up and each.host.kernel is each.kernel for each in self._holders_of(fact))

    def is_end_unnoticed(self, client: Client) -> bool:
        """Return whether the client's gateway died while its DELETE was new and unanswered (limits.md)."""
        return client.session.state.ike_sa.spis in self._unnoticed

    def cause(self, client: Client) -> Cause:
        """Classify a broken client."""
        if client.is_terminated and (client.is_dismissed or not client.has_quit):
            return Cause.UNNOTICED if self.is_end_unnoticed(client) else Cause.RACE
        facts = newest_facts(client)
        if not all(map(self.has_survived, facts)):
            return Cause.POWER
        if client in self._timed_out:
            return Cause.TIMEOUT
        return Cause.RACE if all(map(self._is_with_a_daemon, facts)) else Cause.RESTARTS

    def _is_with_a_daemon(self, fact: Fact) -> bool:
        return any(
            each.daemon in (each.host.process, each.host.ike_daemon) for each in self._holders_of(fact)
        )

    def _holders_of(self, fact: Fact) -> set[_Holder]:
        first = {holder for (holder, _), facts in self._first_copies.items() if fact in facts}
        return self._holders[fact] | first

    def _add(self, facts: Iterable[Fact], *holders: _Holder) -> None:
        for fact in facts:
            self._holders[fact].update(holders)

    def _note_start(self, process: Process, cluster: Cluster, host: Host, *_: object) -> None:
        self._cluster = cluster
        self._by_core[process.core] = _Holder(host, host.kernel, process)

    def _note_run(self, _: object, core: Gateway, *__: object) -> None:
        if self._in_run:
            self._add(self._in_run, self._by_core[core])
            self._in_run.clear()
        for client, facts in self._copies_in_run:
            self._first_copies[self._by_core[core], client] = facts
        self._copies_in_run.clear()

    def _note_received(self, decoded: tuple[object, int], *_: object) -> None:
        is_warming_up = self._cluster.clock.now_ns < SECOND_NS + WARM_UP_NS
        match decoded[0]:
            case PutRecords(copies=copies) if is_warming_up:
                self._copies_in_run += ((each.record.client, _facts(each.record.state)) for each in copies)
            case DropRecords(versions=versions) if is_warming_up:
                self._copies_in_run += ((each.client, ()) for each in versions)
            case PutRecords(copies=copies):
                self._in_run += (fact for copy in copies for fact in _facts(copy.record.state))
            case ReturnRecords(records=records):
                self._in_run += (fact for record in records for fact in _facts(record.state))

    def _note_sent(self, _: bytes, message: object, *__: object) -> None:
        if isinstance(message, GiveTicketKey):
            self._in_run.append(message.key.name)

    def _note_ticket(self, _: object, body: TicketBody, keys: Sequence[TicketKey]) -> None:
        """A ticket counts for every daemon that could open it."""
        for key in keys:
            self._add(_facts(body), *self._holders[key.name])

    def _note_packet(self, _: None, host: Host, __: bytes, source: Endpoint, ___: Endpoint) -> None:
        if host.is_up:
            self._add([source.address], _Holder(host, host.kernel, host.ike_daemon))

    def _note_timeout(self, _: None, client: Client, __: object) -> None:
        if client.gave_up == 1 and 0 < client.session.abandoned_ns < self._cluster.answerable_since_ns(
            client
        ):
            self._timed_out.add(client)

    def _note_delete(self, _: None, session: IkeSession) -> None:
        self._deleting_ns.setdefault(session, self._cluster.clock.now_ns)

    def _note_death(self, _: None, daemon: SimulatedIkeDaemon) -> None:
        for known in daemon:
            since_ns = self._deleting_ns.get(known.session)
            if since_ns is not None and self._cluster.clock.now_ns - since_ns <= COUNTER_INTERVAL_NS:
                self._unnoticed.add(known.state.ike_sa.spis)

    def _note_session(self, _: None, host: Host, known: DaemonSession) -> None:
        self._add(_facts(known.state), _Holder(host, host.kernel, host.ike_daemon))
        if host.process is not None and known.follower == host.process.boot:
            self._add(_facts(known.state_told), _Holder(host, host.kernel, host.process))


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


def _facts(state: ClientState | TicketBody) -> tuple[Fact, ...]:
    ike_sa, children = state.ike_sa, (each.inbound_spi for each in state.children)
    return (ike_sa.spis, ike_sa.remote.address, (ike_sa.spis, is_encapsulated(ike_sa)), *children)


def _followed_by(function: Callable[..., Any], note: Callable[..., None]) -> Callable[..., Any]:
    """Wrap a function, so that `note` gets its result and its positional arguments."""

    def wrapped(*arguments: Any, **named: Any) -> Any:
        result = function(*arguments, **named)
        note(result, *arguments)
        return result

    return wrapped
