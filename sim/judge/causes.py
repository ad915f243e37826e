"""Recognises the causes in docs/internals/known-races.md, from what a run has done to each client.

A cause counts only for the connection that it has struck, and lapses when that recovers. It also needs two
faults since the client was last protected, unless the one fault has kept a message from every gateway that
could have used it: state in flight, keys from behind a partition, or a request to an unrouted address.
"""

from collections import defaultdict
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from enum import StrEnum

from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.ticket_datagrams import Result
from gossipsa.core.tickets.resuming import PresentedTickets
from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.message import Message
from gossipsa.ipsec.security_association import IkeSpis
from sim.addresses.service_cluster import ServiceHost
from sim.checkers.moves import BystandersStay
from sim.checkers.records_survive import RecordsSurvive
from sim.checkers.servability import is_heard
from sim.engine.observations import ClientDismissed, ClientMoved, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.few_faults import count_faults
from sim.faults.schedule import Schedule
from sim.judge.reach import Fact, Reach, facts_of, newest_facts, tapping
from sim.judge.repairs import is_beyond_repair
from sim.world import ike_session
from sim.world.client import Client
from sim.world.cluster import SAMPLE_INTERVAL_NS, Cluster
from sim.world.habits import Quirk
from sim.world.host import Host
from sim.world.ike_daemon import DaemonSession
from sim.world.network import MESH_TRAFFIC, Weather

_REPLICATION_NS = SECOND_NS
"""State that a reachable replica has lacked for this long is late, and no longer in flight."""
_TICKET_NS = 3 * SECOND_NS
"""An agent has a new owner's ticket within this time, even if that owner has yet to get ticket keys."""
_CLAIMS_NS = 3 * SECOND_NS
"""Other standbys may still be claiming a client this long after its takeover."""
_TAKEOVER_NS = 2 * SECOND_NS
"""A gateway that has been able to serve a client for this long must answer its requests."""
_RECOVERED_NS = 3 * SECOND_NS
"""A client that has been protected for this long has got over all earlier faults."""


class Cause(StrEnum):
    """Why a client has lost its session or its traffic. A known cause is a row of known-races.md.

    If several have struck a client, the first counts.
    """

    FOREIGN_RESPONSE = "A service address does not identify a gateway"
    SHARED_IDS = "Several senders share the IKE message IDs"
    REPEATED_REKEY = "An interrupted rekey is repeated"
    CROSSED_REKEY = "A rekey crosses a request that has yet to arrive"
    IN_FLIGHT = "Copies lag behind charon"
    NO_COPY = "Records exist only in memory"
    FORMER_TICKET = "A ticket is refused while its issuer lives"
    TIMEOUT = "Faults outlast a client's retransmissions"
    CORRUPTION = "Damaged state cannot always be repaired"
    PARTITIONED = "A partition hides the newest keys"
    OVERTAKEN = "A client accepts only rising sequence numbers"
    SECOND_MOVE = "A new owner falls silent before all standbys know of it"
    UNKNOWN = "no known cause"


_DELETIONS = (Cause.FOREIGN_RESPONSE, Cause.SHARED_IDS, Cause.REPEATED_REKEY, Cause.CROSSED_REKEY)


@dataclass(slots=True)
class _Copies:
    """What has become of one of a client's newest facts."""

    receiver: object
    """The IKE daemon that the client was talking to when the fact arose."""
    unlinked: frozenset[Host]
    """The gateways that a partition hid from the client's gateway then."""
    uncopied_ns: int = 0
    """For how long its owner could have copied it, and has not."""
    is_unknown: bool = False
    """True for a CHILD_SA that a restarted gossipsa has found without a record."""
    is_superseded: bool = False
    """True if that gossipsa could not reach the replicas. Its keyless record replaces their copies."""
    loss: Cause | None = None
    """Set while neither the client's IKE daemon nor any gossipsa has it."""
    is_cut_off: bool = False
    """True while it is only at gateways that the client's gateway cannot reach."""


@dataclass(slots=True)
class _Case:
    """The evidence about one connection of a client."""

    facts: dict[Fact, _Copies] = field(default_factory=dict)
    blow: Cause | None = None
    """What has made one side give the IKE_SA up."""
    blow_ns: int = 0
    outage: tuple[Cause, int] = (Cause.UNKNOWN, 0)
    """The cause of an outage, and when that outage began."""
    moved_ns: int = 0
    issuable_ns: int = 0
    """For how long since then its gateway could have given its agent a ticket."""
    has_left_silent_owner: bool = False
    """True if its last move was away from a gossipsa that had died or stalled just after taking it over."""
    is_half_taken: bool = False
    """True if its gateway's gossipsa died in the moment of its move, and the IKE daemon has not got it."""
    answerable_ns: int = 0
    """For how long some gateway has been able to serve it."""
    was_ignored: bool = False
    """Whether it has transmitted its current request when a gateway should have answered."""
    was_routed: bool = False
    """Whether its address was routed at any of those transmissions, and until the next review."""
    is_in_flight: bool = False
    exposed_ns: int = 0
    """When it was last seen unprotected."""
    recovered_ns: int = 0
    """Faults that ended before this time have left no trace on it."""
    busy_with: dict[int, int] = field(default_factory=dict)
    """By the message ID of a rekey that it has refused: that of its own request, if one was open."""


class Causes:
    """Watches one run. Enter `tapped` first, and pass `watch` to `make_watchers`."""

    observes = (ClientDismissed, ClientMoved)

    def __init__(self, schedule: Schedule, reach: Reach) -> None:
        self.excused: dict[str, Cause] = {}
        """By client: the cause for which a checker has let the run go on."""
        self._schedule, self._reach = schedule, reach
        self._cases: defaultdict[Client, _Case] = defaultdict(_Case)
        self._askers: defaultdict[tuple[bytes, int, int], set[str]] = defaultdict(set)
        """By IKE_SA, message ID and exchange: the gateways that have sent such a request."""
        self._sent_ns: dict[tuple[Host, bytes, int], int] = {}
        """By gateway, IKE_SA and message ID: when the gateway first sent that request."""
        self._arrived_ns: dict[tuple[Host, bytes, int], int] = {}
        """Likewise, when a client's request first arrived."""
        self._left_open: set[tuple[bytes, int]] = set()
        """By IKE_SA and message ID: the requests that a gateway has had for long, and could have answered."""
        self._opened: Message | None = None
        """The IKE message that is being handled."""
        self._cluster: Cluster

    def tapped(self) -> AbstractContextManager[None]:
        return tapping(
            (Host, "send_ike_message", self._note_request),
            (Host, "receive_ike", self._note_arrival),
            (Host, "client_dismissed", self._note_dismissal),
            (ike_session.IkeSession, "_garbles_refusal", self._note_refusal),
            (ike_session, "open_message", self._note_opened),
            (Client, "send_ike", self._note_transmission),
            (Client, "session_gave_up", self._note_timeout),
            (PresentedTickets, "_take", self._note_ticket),
        )

    def watch(self, cluster: Cluster) -> Causes:
        self._cluster = cluster
        cluster.is_excused = self._is_excused
        # Unlike `sample`, this goes on while the fates are found.
        cluster.clock.every(SAMPLE_INTERVAL_NS, self._review)
        return self

    def of(self, client: Client) -> Cause:
        """Return the cause that has broken a connection for good."""
        case = self._cases[client]
        found = {case.blow, *(each.loss for each in case.facts.values())} - {Cause.UNKNOWN}
        for cause in Cause:
            if cause in found:
                return cause
        if is_beyond_repair(self._cluster.trace, client):
            return self._after_two_faults(client, Cause.CORRUPTION)
        return Cause.UNKNOWN

    def sample(self) -> None:
        """Do nothing: see `watch`."""

    def settle(self) -> None:
        """Do nothing: the evidence is no property."""

    def observe(self, observation: Observation) -> None:
        cluster = self._cluster
        match observation:
            case ClientMoved(client=name, source=source):
                case, now_ns = self._cases[cluster.clients[name]], cluster.clock.now_ns
                is_new = case.moved_ns > 0 and now_ns - case.moved_ns < _CLAIMS_NS
                is_silent = is_new and cluster.hosts[source] not in cluster.running()
                case.has_left_silent_owner, case.is_half_taken = is_silent or case.is_half_taken, False
                case.moved_ns, case.issuable_ns = now_ns, 0
            case ClientDismissed(client=name, gateway=gateway):
                self._explain_deletion(cluster.clients[name], gateway)

    def _note_dismissal(self, _: None, host: Host, known: DaemonSession) -> None:
        """Unlike `observe`, this goes on while the fates are found."""
        self._explain_deletion(self._cluster.clients[known.name], host.name)

    def _explain_deletion(self, client: Client, gateway: str) -> None:
        own, response = self._cluster.gateway_of(client), self._opened
        if response is None or not response.is_response:
            return
        known, children = self._cluster.gateway_side(client), client.session.state.children
        askers = self._askers[response.spi_i, response.message_id, response.exchange]
        if own.name != gateway:
            # The client has followed a standby that has lost it, so this IKE_SA was not a stale one.
            if known is None and own.name in askers:
                self._strike(client, Cause.SHARED_IDS)
            return
        has_missed_rekey = known and any(each.outbound_spi not in facts_of(known.state) for each in children)
        if askers - {own.name}:
            self._strike(client, Cause.FOREIGN_RESPONSE)
        elif Quirk.ANDROID in client.session.quirks and has_missed_rekey:
            self._strike(client, Cause.REPEATED_REKEY)
        elif (asked := self._cases[client].busy_with.get(response.message_id)) is not None:
            sent_ns = self._sent_ns.get((own, response.spi_i, response.message_id))
            arrived_ns = self._arrived_ns.get((own, response.spi_i, asked))
            is_late = sent_ns is not None and (arrived_ns is None or arrived_ns > sent_ns)
            if is_late and (response.spi_i, asked) not in self._left_open:
                self._strike(client, Cause.CROSSED_REKEY)

    def _is_excused(self, name: str, checker: str) -> bool:
        client = self._cluster.clients[name]
        if checker == RecordsSurvive.__name__:
            # Only a session that charon has deleted needs no record.
            blow = self._cases[client].blow
            cause = blow if blow is not None and blow in _DELETIONS else Cause.UNKNOWN
        elif checker != BystandersStay.__name__:
            cause = self._of_outage(client)
        elif self._cases[client].has_left_silent_owner:
            cause = self._after_two_faults(client, Cause.SECOND_MOVE)
        else:
            return False
        if cause is not Cause.UNKNOWN:
            self.excused.setdefault(name, cause)
        return cause is not Cause.UNKNOWN

    def _of_outage(self, client: Client) -> Cause:
        """Like `of`, with the causes that explain only the current outage, and no broken client."""
        case, own = self._cases[client], self._cluster.gateway_of(client)
        if any(each.is_cut_off and own in each.unlinked for each in case.facts.values()):
            case.outage = Cause.PARTITIONED, client.served_ns
        elif any(each.is_cut_off for each in case.facts.values()):
            case.outage = self._after_two_faults(client, Cause.PARTITIONED), client.served_ns
        elif self._cluster.serves(own, client) and not is_heard(own, client):
            case.outage = self._after_two_faults(client, Cause.OVERTAKEN), client.served_ns
        cause, since_ns = case.outage
        return cause if cause is not Cause.UNKNOWN and since_ns == client.served_ns else self.of(client)

    def _after_two_faults(self, client: Client, cause: Cause) -> Cause:
        since_ns = self._cases[client].recovered_ns
        faults = count_faults(self._schedule, self._cluster, client.name, since_ns=since_ns)
        return cause if faults > 1 else Cause.UNKNOWN

    def _strike(self, client: Client, cause: Cause) -> None:
        case = self._cases[client]
        if case.blow is None:
            case.blow, case.blow_ns = self._after_two_faults(client, cause), self._cluster.clock.now_ns

    def _review(self) -> None:
        cluster = self._cluster
        for client in cluster.clients.values():
            if client.is_dismissed or client in cluster.told_to_reconnect:
                continue
            case, own = self._cases[client], cluster.gateway_of(client)
            self._review_facts(client, case, own)
            if not self._is_protected(client, case, own):
                case.exposed_ns = cluster.clock.now_ns
            elif cluster.clock.now_ns - case.exposed_ns > _RECOVERED_NS:
                case.recovered_ns = cluster.clock.now_ns - _RECOVERED_NS
            if self._can_issue(own, client):
                case.issuable_ns += SAMPLE_INTERVAL_NS
            has_just_moved = case.moved_ns > 0 and cluster.clock.now_ns - case.moved_ns <= SAMPLE_INTERVAL_NS
            case.is_half_taken |= has_just_moved and own.process is None
            case.is_half_taken &= cluster.gateway_side(client) is None
            is_answerable = self._is_answerable(client, own)
            case.answerable_ns = case.answerable_ns + SAMPLE_INTERVAL_NS if is_answerable else 0
            case.was_ignored &= client.session.is_asking
            case.was_routed |= case.is_in_flight and _is_routed(own)
            case.is_in_flight = False
            case.was_routed &= client.session.is_asking
            has_traffic = min(client.received_ns, client.heard_ns) > case.blow_ns + SECOND_NS
            if has_traffic and not client.gave_up and cluster.gateway_side(client) is not None:
                case.blow = None

    def _is_protected(self, client: Client, case: _Case, own: Host) -> bool:
        """Return whether a client has traffic at one gateway of a whole mesh, and its state is copied."""
        cluster, hosts = self._cluster, self._cluster.hosts.values()
        serving = [each for each in hosts if each.ike_daemon and each.ike_daemon.serves(client.name)]
        return (
            serving == [own]
            and cluster.clock.now_ns - min(client.received_ns, client.heard_ns) < SECOND_NS
            and not client.session.is_asking
            and len(cluster.running()) == len(hosts)
            and all(self._are_linked(own, each) for each in hosts)
            and all(self._reach.hosts_with(fact) > {own} for fact in case.facts)
        )

    # State that reached no survivor.

    def _review_facts(self, client: Client, case: _Case, own: Host) -> None:
        reach, needed = self._reach, newest_facts(client)
        facts = needed | {each.outbound_spi for each in client.session.state.children[-1:]}
        case.facts = {each: case.facts.get(each) or self._new_copies(own) for each in facts}
        known = self._cluster.gateway_side(client)
        served = facts_of(known.state) if known is not None and not known.session.is_passive else ()
        for fact, copies in case.facts.items():
            holders, ever = reach.hosts_with(fact), reach.hosts_ever_with(fact)
            if fact == client.endpoint.address and not self._cluster.settings.replication.replicas:
                # Without copies, only a gateway that has the keys can tell whose packet it has received.
                holders &= reach.hosts_with(client.session.state.ike_sa.spis)
            copies.is_superseded |= self._is_found_in_partition(fact, holders, ever)
            copies.is_unknown |= copies.is_superseded or (known is not None and fact in known.untold_spis)
            is_on_its_way = not ever and own.ike_daemon is not None and copies.receiver is own.ike_daemon
            copies.is_cut_off = (
                bool(holders) and own.is_up and not any(self._are_linked(own, each) for each in holders)
            )
            if holders == {own} and not copies.is_unknown and self._could_copy(own, client):
                # A standby that waits for a silent client has 3 s to entrust its copy.
                is_waiting = fact not in served and not self._cluster.serves(own, client)
                copies.uncopied_ns += SAMPLE_INTERVAL_NS // (3 if is_waiting else 1)
            elif holders - {own} or copies.uncopied_ns <= _REPLICATION_NS:
                copies.uncopied_ns = 0
            if fact in served or is_on_its_way or (holders and not copies.is_unknown):
                copies.loss = None
            elif copies.uncopied_ns > _REPLICATION_NS or reach.was_discarded(fact):
                copies.loss = Cause.UNKNOWN
            elif copies.loss is None and (fact in needed or (copies.is_unknown and known is not None)):
                # The rekey after a takeover must replace a CHILD_SA that was merely not replicated.
                is_in_flight = fact in needed and not own.is_up and ever <= {own}
                copies.loss = (
                    Cause.IN_FLIGHT if is_in_flight else self._after_two_faults(client, Cause.NO_COPY)
                )

    def _new_copies(self, own: Host) -> _Copies:
        unlinked = (each for each in self._cluster.hosts.values() if not self._are_linked(own, each))
        return _Copies(own.ike_daemon, frozenset(unlinked))

    def _is_found_in_partition(self, fact: Fact, holders: set[Host], ever: set[Host]) -> bool:
        """Return whether a restarted gossipsa lacks a CHILD_SA's keys, and reaches none of their holders."""
        return any(
            any(fact in known.untold_spis for known in host.ike_daemon or ())
            and not any(self._are_linked(host, each) for each in holders)
            for host in (ever - holders if holders else ())
        )

    def _could_copy(self, own: Host, client: Client) -> bool:
        """Return whether nothing hinders the client's gateway from making a copy or a ticket."""
        cluster, network = self._cluster, self._cluster.network
        quick = [each for each in cluster.running() if each.process and not each.process.handling_ns]
        if own not in quick or own.process is None or network.weather != Weather():
            return False
        if not cluster.settings.replication.replicas and not cluster.reaches(own, client):
            return False
        alive = {each.name for each in own.process.status().members if each.state == "alive"}
        return any(each is not own and each.name in alive and self._are_linked(own, each) for each in quick)

    def _are_linked(self, one: Host, other: Host) -> bool:
        network = self._cluster.network
        return one is other or all(network.passes(one.name, other.name, each) for each in MESH_TRAFFIC)

    # Tickets of a former owner.

    def _can_issue(self, own: Host, client: Client) -> bool:
        cluster = self._cluster
        if cluster.settings.replication.replicas or client.is_asleep:
            return False
        return cluster.gateway_side(client) is not None and self._could_copy(own, client)

    def _note_ticket(self, answer: tuple[Result, bool], _: object, ticket: ClientRecord, __: int) -> None:
        cluster = self._cluster
        if answer[0] is not Result.OWNER_LIVES or cluster.settings.replication.replicas:
            return
        for client in cluster.clients.values():
            case, own = self._cases[client], cluster.gateway_of(client)
            is_former = client.session.knows(ticket.state.ike_sa.spis) and ticket.owner != own.name
            is_lost = cluster.gateway_side(client) is None and not cluster.serves(own, client)
            if is_former and is_lost and case.issuable_ns <= _TICKET_NS:
                self._strike(client, Cause.FORMER_TICKET)

    # Requests that no gateway could answer.

    def _is_answerable(self, client: Client, own: Host) -> bool:
        """Return whether the client's gateway could answer it, or has failed and could be replaced."""
        cluster = self._cluster
        spis = client.session.state.ike_sa.spis
        standbys = self._reach.hosts_with(spis).intersection(cluster.running())
        if own.is_up and not own.is_paused:
            has_keys = cluster.gateway_side(client) or any(self._are_linked(own, each) for each in standbys)
            able = {own} if has_keys and own.is_here(client.gateway) else set()
        else:
            # If a standby has the address, only the client's route is wrong.
            able = set() if any(each.is_here(client.gateway) for each in standbys) else standbys
        return not cluster.network.weather.unheard and any(
            each.ike_daemon is not None and not each.ike_daemon.is_stalled and cluster.reaches(each, client)
            for each in able
        )

    def _note_transmission(self, _: None, client: Client, data: bytes, __: Endpoint) -> None:
        case, own = self._cases[client], self._cluster.gateway_of(client)
        if not decode_header(data).is_response:
            case.was_ignored |= case.answerable_ns >= _TAKEOVER_NS
            case.is_in_flight = _is_routed(own)

    def _note_timeout(self, _: None, client: Client, __: object) -> None:
        case = self._cases[client]
        is_explained = client.session.abandoned_ns and not case.was_ignored
        if is_explained and not case.was_routed and case.blow is None:
            case.blow, case.blow_ns = Cause.TIMEOUT, self._cluster.clock.now_ns
        self._strike(client, Cause.TIMEOUT if is_explained else Cause.UNKNOWN)

    # Responses to another gateway's request.

    def _note_request(self, _: None, host: Host, __: Endpoint, ___: Endpoint, data: bytes) -> None:
        with suppress(PeerError):
            header = decode_header(data)
            if not header.is_response:
                self._askers[header.spi_i, header.message_id, header.exchange].add(host.name)
                self._sent_ns.setdefault((host, header.spi_i, header.message_id), self._cluster.clock.now_ns)

    def _note_opened(self, message: Message, *_: object) -> None:
        self._opened = message

    # Rekeys that meet a client's request.

    def _note_arrival(self, _: None, host: Host, data: bytes, *__: Endpoint) -> None:
        with suppress(PeerError):
            header = decode_header(data)
            if not header.is_response and host.is_up:
                key, now_ns = (host, header.spi_i, header.message_id), self._cluster.clock.now_ns
                is_old = now_ns - self._arrived_ns.setdefault(key, now_ns) >= _TAKEOVER_NS
                if is_old and self._could_answer(host, IkeSpis(header.spi_i, header.spi_r)):
                    self._left_open.add((header.spi_i, header.message_id))

    def _could_answer(self, host: Host, spis: IkeSpis) -> bool:
        return any(
            case.answerable_ns >= _TAKEOVER_NS and self._cluster.gateway_of(client) is host
            for client, case in self._cases.items()
            if client.session.knows(spis)
        )

    def _note_refusal(self, is_garbled: bool, session: ike_session.IkeSession, rekey: Message) -> None:
        for client in self._cluster.clients.values() if is_garbled and session.is_asking else ():
            if client.session is session:
                asked = session.state.ike_sa.message_id_initiator - 1
                self._cases[client].busy_with[rekey.message_id] = asked


def _is_routed(host: Host) -> bool:
    return not (isinstance(host, ServiceHost) and host.is_unreachable)
