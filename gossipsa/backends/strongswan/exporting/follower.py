"""Tracks charon's clients across its restarts, and turns HA messages and VICI events into client events.

HA messages describe the SAs, and VICI events report address changes. charon's death is detected at once,
because the kernel closes its VICI connection.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Literal

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.exporting.client_table import ClientTable, Neglected
from gossipsa.backends.strongswan.exporting.comparison import as_listed
from gossipsa.backends.strongswan.exporting.deletions import Deletions
from gossipsa.backends.strongswan.exporting.event_outbox import EventOutbox
from gossipsa.backends.strongswan.exporting.ikev1 import Ikev1Peers
from gossipsa.backends.strongswan.exporting.lifetimes import lifetimes_in
from gossipsa.backends.strongswan.exporting.open_requests import OpenRequests
from gossipsa.backends.strongswan.exporting.resync import Resync
from gossipsa.backends.strongswan.exporting.sweep import Sweep
from gossipsa.backends.strongswan.exporting.unknown_keys import UnknownKeys
from gossipsa.backends.strongswan.exporting.unread import UnreadClients
from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.backends.strongswan.ha.ha_attributes import (
    Attribute,
    MessageType,
    WireFormat,
    version_numbers,
    wire_formats_of_version,
)
from gossipsa.backends.strongswan.ha.ha_codec import (
    HaDecodeError,
    HaMessage,
    decode,
    encode_in_each,
    format_of,
)
from gossipsa.backends.strongswan.ha.ha_peer import HaPeer
from gossipsa.backends.strongswan.ha.ha_sender import HaSender
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.backends.strongswan.ha.lease_messages import is_placeholder
from gossipsa.backends.strongswan.ha.receive_queue import ReceiveQueue
from gossipsa.backends.strongswan.ha.sa_translation import spis_of, uncarried_child
from gossipsa.backends.strongswan.importing.activation import borrowed_addresses
from gossipsa.backends.strongswan.importing.import_plan import resuming_messages, with_barrier
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.importing.login_filter import LoginFilter
from gossipsa.backends.strongswan.importing.logins import Logins
from gossipsa.backends.strongswan.importing.stand_ins import CONNECTION_IF_ID
from gossipsa.backends.strongswan.importing.suitability import plugin_obstacle
from gossipsa.backends.strongswan.segments import SEGMENTS_MAX
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.charon_process import (
    CharonProcess,
    process_behind,
    uptime_s,
    user_behind,
)
from gossipsa.backends.strongswan.vici.pulse import until_silent
from gossipsa.backends.strongswan.vici.sa_listing import (
    ESTABLISHED,
    PASSIVE,
    Connections,
    ListedIkeSa,
    after_rekey,
    endpoint,
    ike_sas_in,
    rekey_times,
)
from gossipsa.backends.strongswan.vici.vici import ViciCommands, ViciConnection
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
)
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import ClientState, IkeSpis, Uncarried

logger = logging.getLogger(__name__)

_OWED_RETRY_S = 0.5
CLIENTS_A_TURN = 512
"""How many of charon's clients to process before yielding to other tasks: about 3 ms of work."""

_RECONNECT_S = 0.05
_EXPIRE_S = 0.25
_ADOPTED_S = 2.0
"""The deadlines from a listing wait this long. A report would make the core cut an adoption short."""
_READ_A_TURN = _LISTED_A_TURN = 64
_MESSAGE_IDS = (MessageType.IKE_MID_INITIATOR, MessageType.IKE_MID_RESPONDER)
_REKEYS_SINCE = (5, 5, 2)
"""The first strongSwan release with the VICI command `rekey`."""
_EVENTS = ("ike-updown", "ike-update", "ike-rekey", "child-updown", "child-rekey")
_OWN_VIRTUAL_IP = Uncarried(
    inbound_spi=0, what="the gateway has requested a virtual IP (vips, leftsourceip); use a fixed local_ts"
)
# No event reports newly loaded connections, so they are polled. Listing 1,000 takes charon some milliseconds.
_CONFIGURATION_S = 2.0
_NEW_CONFIGURATION_S = 0.25
_NEW_FOR_S = 10.0
_SEGMENT_COUNT = "charon.plugins.ha.segment_count"
_RECENT_S = 1.0
"""How long a listing of connections is reused, so that the batches of a takeover can share one."""
_LISTING_SHARE = 0.02
"""The largest share of time to spend on listing connections."""


@dataclass(slots=True, kw_only=True)
class CharonSession:
    """The connection to one charon process, and what is known about that process.

    Attributes:
        silence: the error with which the session was ended because charon hung, or None.
    """

    events: ViciConnection
    commands: ViciCommands
    listing: CharonListing
    logins: Logins
    readable_formats: tuple[WireFormat, ...]
    """The HA formats that charon's release may use."""
    wire_formats: tuple[WireFormat, ...]
    """The formats in which to send: all possible ones, until a message from charon shows which it uses."""
    began_s: float
    """When the session began, on trio's clock."""
    children: dict[int, str] = field(default_factory=dict)
    """Cache of charon's unique IDs of CHILD_SAs, by inbound SPI."""
    ike_sas: dict[IkeSpis, str] = field(default_factory=dict)
    """Cache of charon's unique IDs of IKE_SAs, filled from the same listings."""
    connections: Connections | None = None
    """charon's connections at the last listing; None while charon may still be loading them."""
    listed_s: float = -math.inf
    """When `connections` was listed, on trio's clock."""
    algorithms: frozenset[str]
    """The algorithms that charon's plugins provide; empty if charon does not report them."""
    plugins: frozenset[str] = frozenset()
    """Names of charon's loaded plugins, without kernel-libipsec if SAs need not be in the kernel."""
    has_named_segments: bool = False
    """True if charon or its configuration has confirmed the segment count."""
    open_segments: set[int] = field(default_factory=set)
    """The segments whose share of the pools `AddressPools` has opened."""
    silence: IkeDaemonError | None = None
    barriers: list[IkeDaemonEvent | None] = field(default_factory=list)
    """One event for each mark on the connection `events`, to be emitted when that mark is read."""

    def end(self, why: IkeDaemonError) -> None:
        """End the session of an unresponsive charon. This wakes the task that waits for its events."""
        self.silence = why
        self.events.close()


CounterName = Literal[
    "activation_refused",
    "charon_stops",
    "ha_foreign",
    "ha_overflow",
    "ha_refused",
    "ha_undecodable",
    "ha_untrusted",
    "import_refused",
    "resyncs",
]
"""The counters of the adapter. Each is a metric with the prefix `ike_`."""


class CharonFollower:
    """Keeps the client table in sync with charon.

    Attributes:
        table: charon's clients.
        ikev1: charon's IKEv1 peers.
        outbox: events that the daemon has not read yet.
        peer: checks that the other end of the HA link is charon.
        sender: sends HA messages to charon.
        changing: the lock for changes to charon's state, which would interfere with each other.
        segment_count: charon's number of HA segments.
        counters: error counts, by name.
        passive: the clients that were imported, but are not active yet.
        moved_in_flip: the clients whose path charon has changed while they were passive or had a borrowed
            address. The value is True if both applied, so that the flip may have missed the client.
    """

    def __init__(
        self,
        settings: CharonSettings,
        ha_socket: HaSocket,
        table: ClientTable,
        *,
        forget_successor: Callable[[ClientId, IkeSpis], bool],
        needs_kernel_sas: bool = False,
    ) -> None:
        self._harmless_plugins = frozenset(() if needs_kernel_sas else ("kernel-libipsec",))
        self._settings = settings
        self._socket = ha_socket
        self.table = table
        self.ikev1 = Ikev1Peers(settings)
        self.outbox = EventOutbox()
        queue = ReceiveQueue(local=settings.ha_remote, remote=settings.ha_local)
        self.peer = HaPeer(ha_local=settings.ha_local, ha_remote=settings.ha_remote)
        self.sender = HaSender(ha_socket, queue, timeout_ns=settings.command_timeout_ns, peer=self.peer)
        self.changing = trio.Lock()
        self.login_filter = LoginFilter()
        self.segment_count = settings.segment_count
        self.counters: Counter[CounterName] = Counter()
        self._complaints: Counter[str] = Counter()
        self._session: CharonSession | None = None
        self._last_process: CharonProcess | str | None = None
        self._from_dead_charon: tuple[ClientId, ...] = ()
        self._forget_successor = forget_successor
        """Gets a new client that has come from a rekey. Returns True if it is not to be reported."""
        self._owed: list[HaMessage] = []
        self._newly_listed: dict[ClientId, float] = {}
        """When to report the clients whose deadlines a listing has revealed."""
        self._may_read = trio.Event()
        self._has_session = trio.Event()
        self._overflow_seen = 0
        self.passive: set[ClientId] = set()
        self.moved_in_flip: dict[ClientId, bool] = {}
        self.unknown_keys = UnknownKeys(table)
        self.unread = UnreadClients(self)
        self.resync = Resync(self, settings)
        self.sweep = Sweep(self, settings)
        self.requests = OpenRequests(self, settings)
        self.deletions = Deletions(self)
        self.is_catching_up = True

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow charon until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.outbox.pump)
            nursery.start_soon(self._follow_messages)
            nursery.start_soon(self._retry_owed)
            nursery.start_soon(self._follow_charon)
            nursery.start_soon(self._expire)
            nursery.start_soon(self.ikev1.run)
            nursery.start_soon(self.sweep.run)
            nursery.start_soon(self.unread.run)
            nursery.start_soon(self.requests.run)
            nursery.start_soon(self.deletions.run)
            nursery.start_soon(self._watch_configuration)
            nursery.start_soon(self._watch_pulse)
            task_status.started()

    @property
    def is_up(self) -> bool:
        """True while there is a VICI session with charon."""
        return self._session is not None

    @property
    def session(self) -> CharonSession:
        """The session with the running charon. Raises CharonUnavailableError if there is none."""
        if self._session is None:
            raise CharonUnavailableError("gossipsa is not connected to charon")
        return self._session

    def start_reading(self) -> None:
        """Start reading HA messages. They wait in the socket until the existing clients are adopted."""
        self._may_read.set()

    def read_messages(self) -> None:
        """Process all HA messages that are waiting in the socket."""
        while self._read_batch() == _READ_A_TURN:
            pass

    async def catch_up(self) -> None:
        """Like `read_messages`, but lets the daemon answer the mesh's probes if there is a backlog."""
        while self._read_batch() == _READ_A_TURN:
            await trio.lowlevel.checkpoint()

    def take(self, message: HaMessage) -> None:
        """Apply an HA message to the table, as if charon had sent it."""
        self._emit(self.table.handle(message, now_ns=_now_ns()))

    def amend(self, client: ClientId, state: ClientState) -> None:
        """Correct a client's state, and report it if that is a change."""
        events = self.table.amend(client, state)
        self._emit(events)
        if events and state.discrepancy:
            self._warn_sparingly(f"a client is unprotected: {state.discrepancy}")

    def ike_sa_lost(self, spis: IkeSpis, arrived_s: float | None = None) -> None:
        """Take a deletion. `arrived_s` is the `uptime_s` of its HA message, if that is known."""
        if self.table.client_of(spis) is None:
            self.deletions.lost(spis, None, arrived_s)
        for event in self.table.ike_sa_lost(spis, now_ns=_now_ns()):
            if isinstance(event, ClientDeleted):
                self.deletions.lost(spis, event.client, arrived_s)
            else:
                self.outbox.put(event)

    async def mark(self) -> None:
        """Send charon a command, unless one is unanswered. Its answer confirms the deletions so far."""
        if (session := self._session) is not None and not session.barriers:
            session.barriers.append(None)
            # The reader finds the end of the connection, after the last events.
            with suppress(CharonUnavailableError):
                await session.events.mark()

    async def list_all(self, session: CharonSession) -> dict[IkeSpis, ListedIkeSa]:
        """List all IKE_SAs, and correct the table by them. Raises the errors of a VICI request.

        The caller holds `changing`. A long listing takes seconds, so the table may be newer than the result.
        """
        revision = self.table.revision
        listed = await session.listing.ike_sas()
        await self.take_listing(listed, revision=revision)
        return listed

    async def take_listing(self, listed: Mapping[IkeSpis, ListedIkeSa], *, revision: int) -> None:
        """Correct the clients that are unchanged since the listing began, at this revision of the table."""
        await self.catch_up()
        async for some in in_turns(tuple(listed.values()), _LISTED_A_TURN):
            for sa in some:
                self.ikev1.notice(sa)
                if client := self._take_lifetimes(sa):
                    self._newly_listed[client] = trio.current_time() + _ADOPTED_S
                client = self.table.client_of(sa.spis)
                if client and not self.table.has_changed(client, since=revision):
                    self._take_listed(client, sa)
                elif client and (state := self.table.state(client)) and state.discrepancy:
                    self.sweep.want()

    def _take_listed(self, client: ClientId, sa: ListedIkeSa) -> None:
        state = self.table.state(client)
        if state is None or state.ike_sa.spis != sa.spis or client in self.moved_in_flip:
            return
        self.requests.listed(client, sa, message_id=state.ike_sa.message_id_initiator - 1)
        if sa.state == ESTABLISHED:
            if self._is_borrowed(sa.remote) and not self._is_borrowed(state.ike_sa.remote):
                # An activation was interrupted.
                self.owe(with_barrier(resuming_messages(state.ike_sa)))
                sa = replace(sa, remote=state.ike_sa.remote)
            self.amend(client, state := as_listed(state, sa))
            if state.lacks_keys and not self.unknown_keys.has(client):
                # An adopted record may have the note already, and the core acts only on a report.
                self.outbox.put(self.table.report(client))
            self.unknown_keys.listed(client, state, sa, (self._session and self._session.connections) or {})
        self._take_particulars(sa)

    def _take_particulars(self, sa: ListedIkeSa) -> None:
        if sa.has_own_virtual_ip:
            self._emit(self.table.cannot_be_carried(sa.spis, _OWN_VIRTUAL_IP))
        if sa.reauth_in_s is not None:
            self.table.note_reauth(sa.spis, trio.current_time() + sa.reauth_in_s)

    def _take_lifetimes(self, sa: ListedIkeSa) -> ClientId | None:
        lifetimes = lifetimes_in(sa, now_ns=time.monotonic_ns())
        return self.table.note_lifetimes(sa.spis, lifetimes) if lifetimes else None

    def _report_newly_listed(self) -> None:
        for client, due_s in tuple(islice(self._newly_listed.items(), CLIENTS_A_TURN)):
            if due_s > trio.current_time() or self.changing.locked():
                return
            del self._newly_listed[client]
            if self.is_up and self.table.ike_sa_of(client) is not None:
                self.outbox.put(self.table.report(client))

    def _is_borrowed(self, remote: Endpoint | None) -> bool:
        return remote is not None and remote.address in borrowed_addresses(self.segment_count)

    def want_resync(self) -> None:
        """Have charon repeat all its IKE_SAs, and compare the table with its listing."""
        self.resync.want_all()
        self.sweep.want()

    def owe(self, messages: Iterable[HaMessage]) -> None:
        """Keep idempotent messages until the present charon process has read them, or has ended."""
        self._owed += messages

    async def send_owed(self, wire_formats: Sequence[WireFormat]) -> None:
        """Send the messages that `owe` has kept. Raises CharonUnavailableError."""
        while owed := self._owed[:]:
            await self.sender.send_until_read(encode_in_each(owed, wire_formats))
            if self._owed[: len(owed)] == owed:
                del self._owed[: len(owed)]

    async def _retry_owed(self) -> None:
        while True:
            await trio.sleep(_OWED_RETRY_S)
            if self._owed:
                async with self.changing:
                    with suppress(CharonUnavailableError):
                        await self.send_owed(self.session.wire_formats)

    def _warn_sparingly(self, what: str, *, times: int = 1) -> None:
        """Log a recurring warning on its first occurrence, and whenever its count has doubled."""
        before = self._complaints[what]
        self._complaints[what] += times
        if before.bit_length() != self._complaints[what].bit_length():
            logger.warning("%s (occurrences: %d)", what, self._complaints[what])

    async def _follow_messages(self) -> None:
        with trio.move_on_after(self._settings.adoption_wait_ns / 1e9):
            await self._may_read.wait()
        self.start_reading()
        while True:
            # Messages from a newly started charon can be decoded only once its release is known.
            await self._has_session.wait()
            await self._socket.wait_readable()
            await self.catch_up()
            await self.unread.gather()

    def _read_batch(self) -> int:
        session = self._session
        if session is None:
            return 0
        batch = self._socket.receive_batch(_READ_A_TURN)
        self.unread.note_reading(len(batch), is_complete=len(batch) < _READ_A_TURN)
        if batch and (refusal := self.peer.refusal()):
            self.counters["ha_untrusted"] += len(batch)
            self._warn_sparingly(f"HA messages are discarded: {refusal}", times=len(batch))
            return len(batch)
        now_ns = _now_ns()
        for data, arrived_s in zip(batch, self._socket.arrivals_s, strict=True):
            try:
                wire_format = format_of(data, session.readable_formats)
                message = decode(data, wire_format)
            except HaDecodeError as error:
                self.counters["ha_undecodable"] += 1
                self._warn_sparingly(f"ignored an HA message: {error}")
                continue
            session.wire_formats = (wire_format,)
            if message.type is MessageType.RESYNC:
                self._note_segments(message)
                session.has_named_segments = True
            if not is_placeholder(spis_of(message)):
                self._take_reported(message, arrived_s, now_ns)
        self.is_catching_up &= len(batch) == _READ_A_TURN
        if self._socket.overflow_count != self._overflow_seen:
            self._overflow_seen = self._socket.overflow_count
            logger.warning("HA messages from charon were lost, because gossipsa's receive buffer was full")
            self.want_resync()
        return len(batch)

    def _take_reported(self, message: HaMessage, arrived_s: float | None, now_ns: int) -> None:
        spis = spis_of(message)
        if spis and message.type is MessageType.IKE_DELETE:
            self.ike_sa_lost(spis, arrived_s)
            return
        is_update = message.type is MessageType.IKE_UPDATE
        replaced = self.table.unknown_predecessor(spis_of(message)) if is_update else None
        events = self.table.handle(self._with_own_address(message) if is_update else message, now_ns=now_ns)
        if replaced is not None and events:
            if self._forget_successor(events[0].client, replaced):
                return
            self.deletions.recorded_as[events[0].client] = replaced
        elif message.type is MessageType.IKE_ADD and (replaced := self.table.unknown_predecessor(spis)):
            self.deletions.replacing.add(replaced)
        self._emit(events)
        for event in events:
            if message.type in _MESSAGE_IDS:
                if not self.resync.is_repeating:
                    self.unknown_keys.heard(event.client)
                is_request = message.type is MessageType.IKE_MID_INITIATOR and not self.is_catching_up
                if is_request and isinstance(event, ClientChanged):
                    ike_sa = event.state.ike_sa
                    self.requests.sent(event.client, ike_sa.spis, ike_sa.message_id_initiator - 1)
            elif self.resync.asked and (spis := spis_of(message)) and spis in self.resync.asked:
                # This replaces the queued event, so the core never sees the resync's outdated facts.
                self._take_listed(event.client, self.resync.asked.pop(spis))
                self.sweep.want()

    def _with_own_address(self, update: HaMessage) -> HaMessage:
        """Correct an IKE_SA that a rekey has created during an activation, with the borrowed address."""
        old, remote = self.table.predecessor(spis_of(update)), update.value(Attribute.REMOTE_ADDR, Endpoint)
        if old is None or self._is_borrowed(old.remote) or not self._is_borrowed(remote):
            return update
        ike_id = next(each for each in update.attributes if each[0] is Attribute.IKE_ID)
        address = (Attribute.REMOTE_ADDR, old.remote)
        self.owe(with_barrier([HaMessage(MessageType.IKE_UPDATE, (ike_id, address))]))
        return HaMessage(update.type, (*update.attributes, address))

    def _emit(self, events: Iterable[ClientChanged | ClientDeleted]) -> None:
        for event in events:
            if isinstance(event, ClientDeleted):
                self.requests.close(event.client)
            self.outbox.put(event)

    def _note_segments(self, message: HaMessage) -> None:
        """Take the segment count from the RESYNC in which charon lists all its segments at startup."""
        count = max(message.values(Attribute.SEGMENT, int), default=0)
        if count != self.segment_count and 1 <= count <= SEGMENTS_MAX:
            logger.warning(
                "charon has %d HA segments, but ike.segment_count is %d; set both to the same value",
                count,
                self.segment_count,
            )
            self.segment_count = count

    async def _expire(self) -> None:
        neglected = self.table.neglected.copy()
        while True:
            await trio.sleep(_EXPIRE_S)
            self._emit(self.table.expire(now_ns=_now_ns()))
            self._report_newly_listed()
            for why, count in (self.table.neglected - neglected).items():
                # Other gateways' liveness probes routinely cause messages about unknown IKE_SAs.
                if why is not Neglected.UNKNOWN_IKE_SA:
                    self._warn_sparingly(f"HA messages: {why.value}", times=count)
            neglected = self.table.neglected.copy()

    async def _watch_configuration(self) -> None:
        """Poll charon's connections, to notice when they are loaded or changed."""
        while True:
            await self._has_session.wait()
            session = self._session
            pause_s = _RECONNECT_S
            if session is not None:
                began_s = trio.current_time()
                try:
                    await self.look_at_configuration(session)
                except IkeDaemonError as error:
                    self._warn_sparingly(f"cannot list charon's connections: {error}")
                now_s = trio.current_time()
                is_new = now_s - session.began_s < _NEW_FOR_S
                pause_s = _NEW_CONFIGURATION_S if is_new else _CONFIGURATION_S
                pause_s = max(pause_s, (now_s - began_s) / _LISTING_SHARE)
            await trio.sleep(pause_s)

    async def _watch_pulse(self) -> None:
        """End the session if charon hangs."""
        while True:
            await self._has_session.wait()
            session = self._session
            if session is not None and session.silence is None:
                process = process_behind(session.events.socket)
                try:
                    await until_silent(
                        self._settings.vici_path, process, timeout_ns=self._settings.command_timeout_ns
                    )
                except IkeDaemonError as error:
                    session.end(error)
            await trio.sleep(_RECONNECT_S)

    def recent_configuration(self, session: CharonSession) -> Connections:
        """Return charon's connections if the last listing is recent, otherwise an empty mapping."""
        is_recent = trio.current_time() - session.listed_s < _RECENT_S
        return session.connections or {} if is_recent else {}

    async def look_at_configuration(self, session: CharonSession) -> Connections:
        """List charon's connections, and emit an event if they changed. Raises the errors of a VICI request.

        An empty list is ignored until a newly started charon has had time to load its connections.
        """
        connections = await session.listing.connections()
        session.listed_s = trio.current_time()
        age_s = trio.current_time() - session.began_s
        is_loading = session.connections is None and age_s < self._settings.connections_wait_ns / 1e9
        known = session.connections
        has_changed = connections != known or rekey_times(connections) != rekey_times(known or {})
        if has_changed and (connections or not is_loading):
            session.connections = connections
            self.outbox.put(CapabilitiesChanged())
        return connections

    async def _announced_logins(self) -> dict[IkeSpis, IpAddress]:
        await self.catch_up()
        return self.table.logins()

    async def _follow_charon(self) -> None:
        complaint = ""
        while True:
            try:
                await self._follow_one_session()
            except IkeDaemonError as error:
                if self._session is not None:
                    silence = self._session.silence
                    await self.catch_up()
                    self._stopped(silence or error, is_hung=silence is not None)
                elif str(error) != complaint:
                    complaint = str(error)
                    logger.warning("cannot connect to charon, retrying: %s", complaint)
            await trio.sleep(_RECONNECT_S)

    async def _follow_one_session(self) -> None:
        path, timeout_ns = self._settings.vici_path, self._settings.command_timeout_ns
        events = await ViciConnection.connect(path, timeout_ns=timeout_ns)
        commands = ViciCommands(path, timeout_ns=timeout_ns)
        try:
            for event in _EVENTS:
                try:
                    await events.register([event])
                except CharonRefusedError:
                    logger.warning(
                        "charon has no VICI event %s, so gossipsa does not notice when a client changes "
                        "its address; upgrade to strongSwan 5.9.2 or later",
                        event,
                    )
            await self._started(commands, events)
            while True:
                await self._take_vici(*await events.next_event())
        finally:
            events.close()
            commands.close()

    async def _started(self, commands: ViciCommands, events: ViciConnection) -> None:
        listening_s = uptime_s()
        version = text(await commands.request("version"), "version")
        wire_formats = wire_formats_of_version(version)
        if not wire_formats:
            raise CharonUnavailableError(
                f"strongSwan {version!r} uses an HA protocol version that gossipsa does not support"
            )
        if version_numbers(version) < _REKEYS_SINCE:
            logger.warning(
                "strongSwan %s cannot rekey CHILD_SAs on request, so clients that fail over to here can "
                "use only the rest of their sequence number range; upgrade to strongSwan 5.5.2 or later",
                version,
            )
        listing = CharonListing(commands, listing_sas_max=self._settings.listing_sas_max)
        life = process_behind(events.socket) or await listing.started_at()
        is_first = self._last_process is None
        resumed = await listing.ike_sa_count() > 0 if is_first else life == self._last_process
        algorithms = await listing.algorithms()
        plugins = frozenset(await listing.plugins()) - self._harmless_plugins
        self.peer.expect(uid=user_behind(events.socket), plugins=plugins)
        if refusal := self.peer.refusal():
            logger.warning("the HA link is not used, so no client can fail over: %s", refusal)
        self.sender.is_heard = True
        if resumed:
            await self.send_owed(wire_formats)
        # No `await` from here on: other tasks must see `_last_process` and the session change together.
        if not resumed:
            for client in self._from_dead_charon:
                self.requests.close(client)
                self.table.forget(client)
            self.start_reading()
            self.table.forget_half_open()
            self._owed.clear()
            self._newly_listed.clear()
            self.resync.due.clear()
        self._from_dead_charon = ()
        self._last_process = life
        started_s = life.started_s if isinstance(life, CharonProcess) else math.inf
        self.deletions.started(charon_started_s=started_s, listening_s=listening_s)
        self._session = CharonSession(
            events=events,
            commands=commands,
            listing=listing,
            logins=Logins(
                commands,
                listing,
                wire_format=wire_formats[-1],
                announced=self._announced_logins,
                login_filter=self.login_filter,
            ),
            readable_formats=wire_formats,
            wire_formats=wire_formats,
            began_s=trio.current_time(),
            algorithms=algorithms,
            plugins=plugins,
            has_named_segments=read_settings().get(_SEGMENT_COUNT) == str(self.segment_count),
        )
        logger.info("connected to charon %s", version)
        self.outbox.put(IkeDaemonStarted(resumed=resumed, obstacle=plugin_obstacle(plugins)))
        self._has_session.set()

    def _stopped(self, error: Exception, *, is_hung: bool) -> None:
        logger.warning("lost the connection to charon: %s", error)
        self.counters["charon_stops"] += 1
        # Report charon's last messages, such as the deletions of an orderly shutdown, before its stop.
        self.start_reading()
        self.read_messages()
        self.deletions.stopped(is_hung=is_hung)
        self._session = None
        self._has_session = trio.Event()
        self.sender.is_heard = False
        self._from_dead_charon = self.table.clients()
        self.outbox.put(IkeDaemonStopped(is_hung=is_hung))

    async def _take_vici(self, name: str, message: ViciMessage) -> None:
        if not name and self.session.barriers:
            event = self.session.barriers.pop(0)
            self.deletions.confirm()
            if event is not None and self._may_read.is_set():
                await self.catch_up()
                await self.outbox.put_last(event)
        local, remote = endpoint(message, "local"), endpoint(message, "remote")
        is_rekey = name.endswith("-rekey")
        for sa in ike_sas_in(after_rekey(message) if is_rekey else message):
            if (is_rekey or text(message, "up") == "yes") and (client := self._take_lifetimes(sa)):
                self.outbox.put(self.table.report(client))
            self.ikev1.notice(sa)
            if name == "ike-update" and local is not None and remote is not None:
                # The HA messages that announce this IKE_SA may still be in the socket.
                if self._may_read.is_set():
                    await self.catch_up()
                # The section has the old addresses, but the new NAT conditions.
                self._emit(self.table.endpoints_changed(sa.spis, local=local, remote=remote, nat=sa.nat))
                signs = (sa.state == PASSIVE, self._is_borrowed(sa.remote))
                if any(signs) and (client := self.table.client_of(sa.spis)):
                    self.moved_in_flip[client] = all(signs) or self.moved_in_flip.get(client, False)
            elif name == "ike-updown" and text(message, "up") != "yes":
                # This event is the only notification that a passive IKE_SA was deleted. The HA message
                # about a DELETE must be read first.
                if self._may_read.is_set():
                    await self.catch_up()
                self.ike_sa_lost(sa.spis)
                if sa.ike_version == "2" and not is_placeholder(sa.spis):
                    self.deletions.went_down(sa, subsections(message)[sa.connection])
                    await self.mark()
            elif name == "ike-updown":
                self.deletions.came_up(subsections(message)[sa.connection])
                if (
                    sa.has_own_virtual_ip
                    or sa.has_interface_id
                    or (sa.reauth_in_s and self._may_read.is_set())
                ):
                    await self.catch_up()
                if sa.has_interface_id:
                    self._emit(self.table.cannot_be_carried(sa.spis, CONNECTION_IF_ID))
                self._take_particulars(sa)
            elif name == "child-updown":
                await self._take_per_cpu(sa, is_up=text(message, "up") == "yes")

    async def _take_per_cpu(self, sa: ListedIkeSa, *, is_up: bool) -> None:
        """Track per-CPU CHILD_SAs, which HA messages do not report and which cannot fail over."""
        for child in sa.children:
            if child.is_per_cpu and is_up:
                await self.catch_up()
                part = uncarried_child(child.name, child.inbound_spi, "is a per-CPU SA")
                self._emit(self.table.cannot_be_carried(sa.spis, part))
            elif child.is_per_cpu:
                self._emit(self.table.child_gone(sa.spis, child.inbound_spi))


def _now_ns() -> int:
    return int(trio.current_time() * 1e9)
