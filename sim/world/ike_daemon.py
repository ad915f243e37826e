"""A gateway's simulated IKE daemon, which behaves like charon as far as gossipsa can observe."""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any, Protocol

import msgspec

from gossipsa.backends.kernel.backend import NewSa
from gossipsa.backends.kernel.client_sas import child_sas
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.strongswan.exporting.client_table import client_id_of
from gossipsa.backends.strongswan.exporting.comparison import UNKNOWN_KEYS
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.identifiers import BootId, ClientId, Endpoint
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header, decode_header
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis, Uncarried
from gossipsa.ipsec.traffic_selector import Network
from sim.engine.virtual_clock import MILLISECOND_NS, VirtualClock
from sim.world import negotiation
from sim.world.habits import Habits
from sim.world.ike_session import CHARON_WAITS_NS, IkeSession
from sim.world.kernel import SimulatedKernel
from sim.world.sequential_ivs import SequentialIvs

CLIENT_ID_BYTES = 16
_AWAKE_NS = 3_000 * MILLISECOND_NS
_WAKING_NS = 1_000 * MILLISECOND_NS
_ADDRESSES_TOLD_MAX_NS = 1_000 * MILLISECOND_NS
"""The longest delay from reporting a client to reporting its virtual IP. charon can take 0.7 s."""


class DaemonWorld(Protocol):
    """The calls that the IKE daemon makes to its host."""

    named_peers: frozenset[str]
    reports_unknown_keys: bool

    def send_ike_message(self, source: Endpoint, destination: Endpoint, data: bytes) -> None: ...

    @property
    def configured_children(self) -> dict[str, ChildSa]:
        """By client: the template for new CHILD_SAs, which every charon has in its configuration."""

    def client_changed(self, daemon_session: DaemonSession) -> None:
        """Report a new or changed client to gossipsa, if that is running."""

    def client_deleted(self, daemon_session: DaemonSession) -> None: ...

    def client_dismissed(self, daemon_session: DaemonSession) -> None:
        """Report that the daemon has dropped a client that is still alive."""


class DaemonSession:
    """One client of the IKE daemon. `client` is the ID that gossipsa uses for it."""

    def __init__(self, client: ClientId, world: DaemonWorld) -> None:
        self.client, self._world = client, world
        self.session: IkeSession
        self.told: ClientState | None = None
        """The state last reported to gossipsa; None before the first report."""
        self.follower: BootId | None = None
        """The gossipsa instance that tracks this session. No other instance understands its events."""
        self.untold_spis: frozenset[int] = frozenset()
        """Inbound SPIs of the CHILD_SAs that predate the follower, which therefore does not know them."""
        self.deleted: ClientDeleted | None = None
        """What gossipsa's strongSwan adapter reports of the deletion, if it gets charon's event."""
        self.deleted_ns = 0
        self.was_deleting = False
        """True if a DELETE was in flight or queued when the last message arrived."""
        self.is_responding = False
        """True if the last message was a response."""
        self.old_keys: frozenset[int] | None = None
        """After an adoption: the outbound SPIs that an earlier instance or a record has had."""
        self.has_told_addresses = True
        """False until the virtual IP of a new client has been reported."""

    def cause_of_message(self, otherwise: Deletion) -> Deletion:
        """Return the cause of a deletion that the last message has brought about."""
        if not self.was_deleting:
            return otherwise
        return Deletion.ACKNOWLEDGED if self.is_responding else Deletion.TERMINATED

    @property
    def state_told(self) -> ClientState:
        """The part of `state` that the follower can know."""
        children = tuple(child for child in self.state.children if child.inbound_spi not in self.untold_spis)
        untold = (each.inbound_spi for each in self.state.children if each.inbound_spi in self.untold_spis)
        uncarried = tuple(
            Uncarried(inbound_spi=spi, what=UNKNOWN_KEYS)
            for spi in untold
            if self._world.reports_unknown_keys
        )
        state = msgspec.structs.replace(self.state, children=children, uncarried=uncarried)
        if self.has_told_addresses:
            return state
        ike_sas = tuple(
            msgspec.structs.replace(ike_sa, virtual_addresses=()) for ike_sa in self.state.ike_sas
        )
        return msgspec.structs.replace(state, ike_sas=ike_sas)

    def rekey_untold(self) -> None:
        """Rekey the CHILD_SAs that the follower does not know, so that it learns their successors."""
        for child in self.state.children:
            if child.inbound_spi in self.untold_spis:
                self.session.rekey_child(child.outbound_spi)

    @property
    def state(self) -> ClientState:
        return self.session.state

    @property
    def name(self) -> str:
        return negotiation.client_name(self.session.state)


class SimulatedIkeDaemon:
    """One IKE daemon process. The SAs that it installs in the kernel outlive it."""

    def __init__(
        self,
        *,
        world: DaemonWorld,
        kernel: SimulatedKernel,
        clock: VirtualClock,
        random: Random,
        waits_ns: tuple[int, ...] = CHARON_WAITS_NS,
    ) -> None:
        self._waits_ns = waits_ns
        self._world = world
        self._kernel = kernel
        self._clock = clock
        self._random = random
        self._sessions: list[DaemonSession] = []
        self._found: dict[IkeSpis, DaemonSession | None] = {}
        """A cache of sessions by IKE SPIs."""
        self._awake_until_ns: dict[int, int] = {}
        self._awaiting_traffic: dict[int, DaemonSession] = {}
        """By inbound SPI: the CHILD_SAs with unknown keys whose clients may be asleep."""
        self._stopped = False
        self._policies: Counter[Network] = Counter()
        """The outbound policies installed, with reference counts. One deleted by others is not restored."""
        self._networks: dict[IkeSession, tuple[Network, ...]] = {}
        """The networks behind each client."""
        self._awaiting_outbound: set[int] = set()
        """The outbound SPIs that a rekey has yet to install. Like charon, it keeps no other ESP keys."""
        self.is_stalled = False
        self._queued: deque[Callable[[], object]] = deque()

    def __iter__(self) -> Iterator[DaemonSession]:
        return iter(self._sessions)

    @property
    def is_behind(self) -> bool:
        """True while the daemon is stalled, or is working off what was queued meanwhile."""
        return self.is_stalled or bool(self._queued)

    def stall(self) -> None:
        """Stop reading IKE messages and gossipsa's requests. They wait in the daemon's sockets."""
        self.is_stalled = True

    def resume(self) -> None:
        """Work off the queue, slowly enough for packets and faults to come between its entries."""
        self.is_stalled = False
        self._work_off()

    def submit(self, work: Callable[[], object]) -> None:
        """Do the work now, or after all that is queued."""
        if self.is_behind:
            self._queued.append(work)
        else:
            work()

    def _work_off(self) -> None:
        if self._queued and not self.is_stalled and not self._stopped:
            self._queued.popleft()()
            self._clock.after(MILLISECOND_NS, self._work_off)

    def has_policy(self, network: Network) -> bool:
        """Return whether one of the daemon's clients needs the outbound policy for that network."""
        return network in self._policies

    def serves(self, name: str) -> bool:
        """Return whether the named client has an active CHILD_SA here, so its traffic must be encrypted."""
        return any(
            known.name == name and known.state.children and not known.session.is_passive
            for known in self._sessions
        )

    def find(self, client: ClientId) -> DaemonSession | None:
        return next((session for session in self._sessions if session.client == client), None)

    def find_by_ike_sas(self, state: ClientState) -> DaemonSession | None:
        """The session that shares an IKE_SA with `state`, however often it was rekeyed since."""
        for known in self._sessions:
            if any(known.session.knows(ike_sa.spis) for ike_sa in state.ike_sas):
                return known
        return None

    def connect(
        self,
        name: str,
        *,
        local: Endpoint,
        remote: Endpoint,
        habits: Habits,
    ) -> ClientState:
        """Accept a new client, and return the state from the client's point of view.

        The client sends INITIAL_CONTACT (RFC 7296 section 2.4), so its older IKE_SAs are deleted.
        """
        for known in [known for known in self._sessions if known.name == name]:
            self._delete(known.session, Deletion.DROPPED, EndReason.REPLACED)
        state = negotiation.new_client_state(
            client=name,
            local=local,
            remote=remote,
            habits=habits,
            random=self._random,
        )
        self._world.configured_children[name] = state.children[0]
        added = self._add(self._new_id(state), state, is_passive=False)
        self._kernel.add_sas(list(reversed(self._sas(added.session, state.children[0]))))
        added.has_told_addresses = habits.virtual_address is None
        self._world.client_changed(added)
        if not added.has_told_addresses:
            self._clock.after(
                self._random.randrange(_ADDRESSES_TOLD_MAX_NS), lambda: self._tell_addresses(added)
            )
        return negotiation.mirrored(state)

    def import_client(
        self, client: ClientId, state: ClientState, *, is_passive: bool, follower: BootId
    ) -> DaemonSession:
        """Import a client from another gateway. The caller installs its SAs in the kernel."""
        added = self._add(client, state, is_passive=is_passive)
        added.told = state
        added.follower = follower
        return added

    def resynchronise(self, known: DaemonSession, *, follower: BootId) -> None:
        """Report a client as new to a restarted gossipsa that has no record of it.

        Existing CHILD_SAs cannot be reported again, so they are rekeyed as soon as the client is known to
        send. The new instance has no lanes for them.
        """
        known.client = self._new_id(known.state)
        known.follower = follower
        known.told = None
        known.untold_spis = frozenset(child.inbound_spi for child in known.state.children)
        self._world.client_changed(known)
        self.rekey_when_awake(known)

    def rekey_when_awake(self, known: DaemonSession) -> None:
        """Rekey the CHILD_SAs that the follower does not know, now or after the client's next packet."""
        has_sent = any(self._clock.now_ns < self._awake_until_ns.get(spi, 0) for spi in known.untold_spis)
        if has_sent or known.name in self._world.named_peers:
            known.rekey_untold()
        else:
            self._awaiting_traffic |= dict.fromkeys(known.untold_spis, known)

    def note_traffic(self, inbound_spi: int) -> None:
        """Note an authentic ESP packet, which gossipsa's strongSwan adapter sees in the SA's counters."""
        self._awake_until_ns[inbound_spi] = self._clock.now_ns + _AWAKE_NS
        if (known := self._awaiting_traffic.pop(inbound_spi, None)) is not None:
            self._clock.after(_WAKING_NS, lambda: self.submit(lambda: self.rekey_when_awake(known)))

    def sa_expires(self, outbound_spi: int) -> None:
        """Rekey a CHILD_SA that reaches its packet limit, as charon does on the kernel's expire event."""
        for known in self._sessions:
            known.session.rekey_child(outbound_spi)

    def follow_mapping(self, inbound_spi: int, source: Endpoint) -> None:
        """Follow a client behind a NAT to the source of its authentic ESP, which the kernel has reported."""
        for known in self._sessions:
            ike_sa = known.state.ike_sa
            is_its = any(child.inbound_spi == inbound_spi for child in known.state.children)
            if is_its and ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT and ike_sa.remote != source:
                self.session_moved(known.session, source)
                self.session_changed(known.session)

    def terminate(self, known: DaemonSession, how: Deletion = Deletion.TERMINATED) -> None:
        """Send a Delete, and drop the client without waiting for its answer."""
        if not known.session.is_deleting:
            # Behind another request, the Delete is never sent.
            known.session.dismiss()
        # A DELETE that cannot be encrypted has deleted the session already.
        if known in self._sessions:
            self._delete(known.session, how)

    def shut_down(self) -> None:
        """Delete all clients, as charon does before it exits."""
        for known in tuple(self._sessions):
            self.terminate(known, Deletion.SHUTDOWN)

    def forget(self, known: DaemonSession) -> None:
        """Drops a client without telling it."""
        known.session.close()
        self._awaiting_outbound -= {child.outbound_spi for child in known.state.children}
        self._sessions.remove(known)
        self._keep_policies(known.session, ())
        del self._networks[known.session]

    def stop(self) -> None:
        """Stop all sessions, because the process dies."""
        self._stopped = True
        for known in self._sessions:
            known.session.close()

    def receive(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        """A message arrived at the IKE port."""
        self.submit(lambda: self._receive(data, source, destination))

    def _receive(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        try:
            header = decode_header(data)
        except IkeMessageError:
            return
        if header.exchange == ExchangeType.IKE_SA_INIT:
            if not header.is_response:
                self._refuse(header, source, destination)
            return
        if (known := self._with_ike_sa(header)) is not None:
            known.was_deleting, known.is_responding = known.session.is_deleting, header.is_response
            known.session.receive(header, data, source)

    # The `SessionOwner` interface.

    def send_ike(self, data: bytes, remote: Endpoint) -> None:
        if (known := self._with_ike_sa(decode_header(data))) is not None:
            self._world.send_ike_message(known.state.ike_sa.local, remote, data)

    def add_child(self, session: IkeSession, child: ChildSa, *, with_outbound: bool) -> None:
        outbound, inbound = self._sas(session, child)
        self._kernel.add_sas([inbound, outbound] if with_outbound else [inbound])
        if not with_outbound:
            self._awaiting_outbound.add(child.outbound_spi)

    def add_outbound(self, session: IkeSession, child: ChildSa) -> None:
        if child.outbound_spi in self._awaiting_outbound:
            self._awaiting_outbound.remove(child.outbound_spi)
            self._kernel.add_sas(self._sas(session, child)[:1])

    def remove_child(self, session: IkeSession, child: ChildSa) -> None:
        outbound, inbound = self._sas(session, child)
        self._kernel.delete_sas([outbound.id, inbound.id])

    def session_changed(self, session: IkeSession) -> None:
        if not self._stopped:
            self._keep_policies(session, session.state.children)
            self._world.client_changed(self._of(session))

    def session_moved(self, session: IkeSession, remote: Endpoint) -> None:
        children = session.state.children
        old = [self._sas(session, child) for child in children]
        session.set_remote(remote)
        for child, (old_outbound, old_inbound) in zip(children, old, strict=True):
            outbound, inbound = self._sas(session, child)
            self._kernel.move_sa(old_outbound.id, outbound)
            self._kernel.move_sa(old_inbound.id, inbound)

    def session_dismissed(self, session: IkeSession) -> None:
        self._delete(session, self._of(session).cause_of_message(Deletion.CLIENT))

    def session_gave_up(self, session: IkeSession) -> None:
        # Like charon, consider the peer dead and delete all its SAs.
        self._delete(session, Deletion.TERMINATED if session.has_dismissed else Deletion.TIMEOUT)

    def session_confused(self, session: IkeSession) -> None:
        self._world.client_dismissed(self._of(session))
        self._delete(session, self._of(session).cause_of_message(Deletion.DROPPED))

    def _delete(self, session: IkeSession, how: Deletion, reason: EndReason | None = None) -> None:
        known = self._of(session)
        if how is not Deletion.SHUTDOWN and session.is_deleting:
            # charon's event lists the DELETE, whatever has completed the deletion.
            how, reason = how if how is Deletion.ACKNOWLEDGED else Deletion.TERMINATED, None
        known.deleted = ClientDeleted(known.client, how, 0, reason, session.has_sent_delete)
        known.deleted_ns = self._clock.now_ns
        for child in session.state.children:
            self.remove_child(session, child)
        self.forget(known)
        self._world.client_deleted(known)

    def _new_id(self, state: ClientState) -> ClientId:
        """Name a client as the daemon does. One that is found again keeps its ID unless it was rekeyed."""
        # The regression schedules depend on the position in this random stream.
        self._random.randbytes(CLIENT_ID_BYTES)
        return client_id_of(state.ike_sa.spis)

    def _add(self, client: ClientId, state: ClientState, *, is_passive: bool) -> DaemonSession:
        added = DaemonSession(client, self._world)
        added.session = self._new_session(
            state,
            owner=self,
            clock=self._clock,
            random=self._random,
            is_passive=is_passive,
            waits_ns=self._waits_ns,
        )
        added.session.ivs = SequentialIvs()
        if not state.children:
            added.session.pattern = self._world.configured_children.get(added.name)
        self._sessions.append(added)
        self._keep_policies(added.session, state.children)
        return added

    def _new_session(self, state: ClientState, **named: Any) -> IkeSession:
        return IkeSession(state, **named)

    def _keep_policies(self, session: IkeSession, children: Iterable[ChildSa]) -> None:
        """Keep an outbound policy for each network behind a client, while any CHILD_SA needs it."""
        selectors = (selector for child in children for selector in child.remote_selectors)
        before, needed = self._networks.get(session, ()), tuple(map(covering_network, selectors))
        self._networks[session] = needed
        if needed == before:
            return
        added = [network for network in needed if network not in self._policies]
        self._policies.update(needed)
        self._policies.subtract(before)
        deleted = [network for network in dict.fromkeys(before) if not self._policies[network]]
        for network in deleted:
            del self._policies[network]
        self._kernel.change_policies(added=added, deleted=deleted)

    def _tell_addresses(self, known: DaemonSession) -> None:
        if not self._stopped and known in self._sessions:
            known.has_told_addresses = True
            self._world.client_changed(known)

    def _with_ike_sa(self, header: Header) -> DaemonSession | None:
        spis = IkeSpis(header.spi_i, header.spi_r)
        known = self._found.get(spis)
        if known is None or known.session not in self._networks or not known.session.knows(spis):
            known = self._found[spis] = next(
                (each for each in self._sessions if each.session.knows(spis)), None
            )
        return known

    def _of(self, session: IkeSession) -> DaemonSession:
        return next(known for known in self._sessions if known.session is session)

    def _refuse(self, header: Header, source: Endpoint, destination: Endpoint) -> None:
        self._world.send_ike_message(destination, source, negotiation.refusal_of(header))

    def _sas(self, session: IkeSession, child: ChildSa) -> tuple[NewSa, NewSa]:
        ike_sas = {ike_sa.spis: ike_sa for ike_sa in session.state.ike_sas}
        return child_sas(ike_sas[child.ike_spis], child, endpoints=session.state.ike_sa)
