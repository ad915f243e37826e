"""Follows one charon through its lives: HA messages and VICI events in, events about clients out.

HA messages tell what charon's clients have; VICI events tell where they moved. That the VICI connection ends
tells that charon died: at once, since the kernel closes it.
"""

from __future__ import annotations

import logging
import math
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

import trio

from gossipsa.daemon.batches import in_turns
from gossipsa.daemon.ike_daemon import (
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
    MeansChanged,
)
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSpis, Uncarried
from gossipsa.strongswan.charon_process import CharonProcess, process_behind, user_behind
from gossipsa.strongswan.client_table import ClientTable, Neglected
from gossipsa.strongswan.configuration_file import read_settings
from gossipsa.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.strongswan.event_outbox import EventOutbox
from gossipsa.strongswan.ha_attributes import (
    Attribute,
    MessageType,
    WireFormat,
    release_numbers,
    wire_formats_of_release,
)
from gossipsa.strongswan.ha_codec import HaDecodeError, HaMessage, decode, encode_in_each, format_of
from gossipsa.strongswan.ha_peer import HaPeer
from gossipsa.strongswan.ha_sender import HaSender
from gossipsa.strongswan.ha_socket import BATCH_DATAGRAMS_MAX, HaSocket
from gossipsa.strongswan.import_plan import resync_message
from gossipsa.strongswan.listing import CharonListing
from gossipsa.strongswan.pulse import until_silent
from gossipsa.strongswan.receive_queue import ReceiveQueue
from gossipsa.strongswan.sa_listing import (
    ESTABLISHED,
    UNNAMED,
    Connections,
    ListedIkeSa,
    endpoint,
    ike_sas_in,
)
from gossipsa.strongswan.sa_translation import uncarried_child
from gossipsa.strongswan.segments import SEGMENTS_MAX
from gossipsa.strongswan.settings import CharonSettings
from gossipsa.strongswan.suitability import plugin_obstacle
from gossipsa.strongswan.vici import ViciCommands, ViciConnection
from gossipsa.strongswan.vici_codec import ViciMessage, text

logger = logging.getLogger(__name__)

CLIENTS_A_TURN = 512
"""Of all that charon has: some 3 ms of work."""

_RECONNECT_S = 0.05
_EXPIRE_S = 0.25
_RESYNC_PAUSE_S = 60.0
_REKEYS_SINCE = (5, 5, 2)
"""The release of strongSwan that brought VICI's command for it."""
_EVENTS = ("ike-updown", "ike-update")
_PER_CPU_SINCE = (6, 0, 2)
_DIES_OF_SET_UPS = (6, 0, 1)
"""See `activation`."""
_INTERFACE_ID = Uncarried(
    inbound_spi=0, what="the connection sets an if_id; set it on the connection's children instead"
)
# No event tells that connections were loaded. To list a thousand takes charon some milliseconds.
_CONFIGURATION_S = 2.0
_NEW_CONFIGURATION_S = 0.25
_NEW_FOR_S = 10.0
_SEGMENT_COUNT = "charon.plugins.ha.segment_count"
_RECENT_S = 1.0
"""A takeover comes in many batches, and not each of them is worth a listing."""
_LISTING_SHARE = 0.02
"""Of the time, at most, that goes into listing connections."""


@dataclass(slots=True, kw_only=True)
class Session:
    """A connection to one life of charon.

    Attributes:
        silence: why it ended although charon lives, if it did.
    """

    events: ViciConnection
    commands: ViciCommands
    listing: CharonListing
    readable_formats: tuple[WireFormat, ...]
    """Those that charon's release may speak."""
    wire_formats: tuple[WireFormat, ...]
    """In which charon is spoken to: its own, once it has said anything, before that every one that may be."""
    began_s: float
    """trio's clock."""
    children: dict[int, str] = field(default_factory=dict)
    """Charon's numbers of CHILD_SAs, by inbound SPI, as far as they were asked for."""
    ike_sas: dict[IkeSpis, str] = field(default_factory=dict)
    """Charon's numbers of IKE_SAs, from the same answers."""
    connections: Connections | None = None
    """Charon's configuration when it was last looked at; None until there is any."""
    listed_s: float = -math.inf
    """When these were listed, by trio's clock."""
    algorithms: frozenset[str]
    """Of its plugins, as far as it tells."""
    plugins: frozenset[str] = frozenset()
    """Names of charon's loaded plugins, without kernel-libipsec if SAs need not be in the kernel."""
    has_named_segments: bool = False
    """True if charon, or its settings, told how many segments it has."""
    silence: IkeDaemonError | None = None

    def end(self, why: IkeDaemonError) -> None:
        """Let go of a charon that does not answer: whoever waits for its events learns it at once."""
        self.silence = why
        self.events.close()


class CharonFollower:
    """The table of charon's clients, kept in step with charon.

    Attributes:
        table: the clients.
        outbox: events on their way out.
        peer: tells whether the other end of the HA link is charon.
        sender: HA messages on their way to charon.
        changing: held by whoever changes what charon has; one at a time, since they would disturb each other.
        segment_count: HA segments that charon has.
        counters: what went wrong, by name.
    """

    def __init__(
        self,
        settings: CharonSettings,
        ha_socket: HaSocket,
        table: ClientTable,
        *,
        needs_kernel_sas: bool = False,
    ) -> None:
        self._harmless_plugins = frozenset(() if needs_kernel_sas else ("kernel-libipsec",))
        self._settings = settings
        self._socket = ha_socket
        self.table = table
        self.outbox = EventOutbox()
        queue = ReceiveQueue(local=settings.ha_remote, remote=settings.ha_local)
        self.peer = HaPeer(ha_local=settings.ha_local, ha_remote=settings.ha_remote)
        self.sender = HaSender(ha_socket, queue, timeout_ns=settings.command_timeout_ns, peer=self.peer)
        self.changing = trio.Lock()
        self.segment_count = settings.segment_count
        self.counters: Counter[str] = Counter()
        self._complaints: Counter[str] = Counter()
        self._session: Session | None = None
        self._last_life: CharonProcess | str | None = None
        self._from_dead_charon: tuple[ClientId, ...] = ()
        self._owed: list[HaMessage] = []
        self._may_read = trio.Event()
        self._has_session = trio.Event()
        self._resync_wanted = trio.Event()
        self._overflow_seen = 0
        self._roamed: dict[IkeSpis, tuple[Endpoint, Endpoint]] | None = None
        """While all are listed: where those are now that have moved meanwhile, local and remote."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow charon until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.outbox.pump)
            nursery.start_soon(self._follow_messages)
            nursery.start_soon(self._follow_charon)
            nursery.start_soon(self._expire)
            nursery.start_soon(self._resync_when_wanted)
            nursery.start_soon(self._watch_configuration)
            nursery.start_soon(self._watch_pulse)
            task_status.started()

    @property
    def is_up(self) -> bool:
        """True while charon lives, as far as its VICI connection tells."""
        return self._session is not None

    @property
    def session(self) -> Session:
        """The connection to the charon that lives now. Raises CharonUnavailableError."""
        if self._session is None:
            raise CharonUnavailableError("gossipsa is not connected to charon")
        return self._session

    def start_reading(self) -> None:
        """Let HA messages be read: until clients are adopted, those about them wait in the socket."""
        self._may_read.set()

    def read_messages(self) -> None:
        """Take all HA messages that are there."""
        while self._read_batch() == BATCH_DATAGRAMS_MAX:
            pass

    def take(self, message: HaMessage) -> None:
        """Let a message change the table, as if charon had sent it."""
        self._emit(self.table.handle(message, now_ns=_now_ns()))

    async def list_all(self, session: Session) -> dict[IkeSpis, ListedIkeSa]:
        """List every IKE_SA, and take the addresses. For whoever holds `changing`. Raises as VICI does.

        Of very many that takes seconds: the table is newer than the list.
        """
        roamed = self._roamed = {}
        try:
            listed = await session.listing.ike_sas()
            self.read_messages()
            async for some in in_turns(tuple(listed.values()), CLIENTS_A_TURN):
                for sa in some:
                    local, remote = roamed.get(sa.spis, (sa.local, sa.remote))
                    if local is not None and remote is not None and sa.state == ESTABLISHED:
                        self._emit(self.table.endpoints_changed(sa.spis, local=local, remote=remote))
        finally:
            self._roamed = None
        return listed

    def want_resync(self) -> None:
        """Have charon asked for everything it has, soon and not too often."""
        self._resync_wanted.set()

    def owe(self, messages: Iterable[HaMessage]) -> None:
        """Have a charon that does not answer told later, if it goes on where it stopped."""
        if not self.is_up:
            self._owed += messages

    def _complain(self, what: str, *, times: int = 1) -> None:
        """Log something that may come often: the first time, and each time its count has doubled."""
        before = self._complaints[what]
        self._complaints[what] += times
        if before.bit_length() != self._complaints[what].bit_length():
            logger.warning("%s (occurrences: %d)", what, self._complaints[what])

    async def _follow_messages(self) -> None:
        with trio.move_on_after(self._settings.adoption_wait_ns / 1e9):
            await self._may_read.wait()
        self.start_reading()
        while True:
            # What a charon that just started says can be read once its release is known.
            await self._has_session.wait()
            await self._socket.wait_readable()
            self._read_batch()
            await trio.lowlevel.checkpoint()

    def _read_batch(self) -> int:
        session = self._session
        if session is None:
            return 0
        batch = self._socket.receive_batch()
        if batch and (refusal := self.peer.refusal()):
            self.counters["ha_untrusted"] += len(batch)
            self._complain(f"HA messages are discarded: {refusal}", times=len(batch))
            return len(batch)
        for data in batch:
            try:
                wire_format = format_of(data, session.readable_formats)
                message = decode(data, wire_format)
            except HaDecodeError as error:
                self.counters["ha_undecodable"] += 1
                self._complain(f"ignored an HA message: {error}")
                continue
            session.wire_formats = (wire_format,)
            if message.type is MessageType.RESYNC:
                self._note_segments(message)
                session.has_named_segments = True
            self.take(message)
        if self._socket.overflow_count != self._overflow_seen:
            self._overflow_seen = self._socket.overflow_count
            logger.warning("HA messages from charon were lost, because gossipsa's receive buffer was full")
            self._resync_wanted.set()
        return len(batch)

    def _emit(self, events: Iterable[ClientChanged | ClientDeleted]) -> None:
        for event in events:
            self.outbox.put(event)

    def _note_segments(self, message: HaMessage) -> None:
        """Charon names all its segments when it starts."""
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
            for why, count in (self.table.neglected - neglected).items():
                # Our peers' probes for a sign of life make charon speak of IKE_SAs that never were.
                if why is not Neglected.UNKNOWN_IKE_SA:
                    self._complain(f"HA messages: {why.value}", times=count)
            neglected = self.table.neglected.copy()

    async def _resync_when_wanted(self) -> None:
        while True:
            await self._resync_wanted.wait()
            session = self._session
            if session is not None:
                self._resync_wanted = trio.Event()
                await self._resync(session)
            await trio.sleep(_RESYNC_PAUSE_S if session is not None else _RECONNECT_S)

    async def _resync(self, session: Session) -> None:
        """Ask charon for everything it has."""
        self.counters["resyncs"] += 1
        logger.warning("requesting a full resync from charon, which rekeys the CHILD_SAs of all its clients")
        try:
            async with self.changing:
                message = resync_message(self.segment_count)
                await self.sender.send_until_read(encode_in_each((message,), session.wire_formats))
                # Charon repeats addresses as they were at first.
                await self.list_all(session)
        except IkeDaemonError as error:
            logger.warning("the resync with charon failed: %s", error)

    async def _watch_configuration(self) -> None:
        """Tell when charon has other connections than before: loaded anew, or after a start."""
        while True:
            await self._has_session.wait()
            session = self._session
            pause_s = _RECONNECT_S
            if session is not None:
                began_s = trio.current_time()
                try:
                    await self.look_at_configuration(session)
                except IkeDaemonError as error:
                    self._complain(f"cannot list charon's connections: {error}")
                now_s = trio.current_time()
                is_new = now_s - session.began_s < _NEW_FOR_S
                pause_s = _NEW_CONFIGURATION_S if is_new else _CONFIGURATION_S
                pause_s = max(pause_s, (now_s - began_s) / _LISTING_SHARE)
            await trio.sleep(pause_s)

    async def _watch_pulse(self) -> None:
        """Let go of a charon that lives and does not answer."""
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

    def recent_configuration(self, session: Session) -> Connections:
        """Return charon's connections if they were listed a moment ago, else none."""
        is_recent = trio.current_time() - session.listed_s < _RECENT_S
        return session.connections or {} if is_recent else {}

    async def look_at_configuration(self, session: Session) -> Connections:
        """List charon's connections; an event if they are not what they were. Raises as VICI does.

        That there is none counts only once a charon that just started had time to load some.
        """
        connections = await session.listing.connections()
        session.listed_s = trio.current_time()
        age_s = trio.current_time() - session.began_s
        is_loading = session.connections is None and age_s < self._settings.connections_wait_ns / 1e9
        if connections != session.connections and (connections or not is_loading):
            session.connections = connections
            self.outbox.put(MeansChanged())
        return connections

    async def connecting(self, session: Session) -> tuple[IpAddress, ...]:
        """Return the addresses of clients whose IKE_SAs a switch of their segment would destroy.

        Charon tells of an IKE_SA when it has its keys: with the second message of the client. Until then it
        has no connection.
        """
        listing = session.listing
        if not session.wire_formats[-1].destroys_half_open or not await listing.half_open_count():
            return ()
        unnamed = await listing.ike_sas(connection=UNNAMED)
        self.read_messages()
        begun = (sa.remote.address for sa in unnamed.values() if sa.remote is not None)
        return (*begun, *self.table.half_open_addresses())

    async def _follow_charon(self) -> None:
        complaint = ""
        while True:
            try:
                await self._follow_one_life()
            except IkeDaemonError as error:
                if self._session is not None:
                    self._stopped(self._session.silence or error)
                elif str(error) != complaint:
                    complaint = str(error)
                    logger.warning("cannot connect to charon, retrying: %s", complaint)
            await trio.sleep(_RECONNECT_S)

    async def _follow_one_life(self) -> None:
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
                self._take_vici(*await events.next_event())
        finally:
            events.close()
            commands.close()

    async def _started(self, commands: ViciCommands, events: ViciConnection) -> None:
        release = text(await commands.request("version"), "version")
        wire_formats = wire_formats_of_release(release)
        if not wire_formats:
            raise CharonUnavailableError(
                f"strongSwan {release!r} uses an HA protocol version that gossipsa does not support"
            )
        if release_numbers(release) < _REKEYS_SINCE:
            logger.warning(
                "strongSwan %s cannot rekey CHILD_SAs on request, so clients that fail over to here can "
                "use only the rest of their sequence number range; upgrade to strongSwan 5.5.2 or later",
                release,
            )
        if release_numbers(release) == _DIES_OF_SET_UPS:
            logger.warning(
                "charon 6.0.1 crashes if a client starts to connect during a takeover (strongSwan issue "
                "2781); upgrade to 6.0.2, or set the log level of `ike` to 0 in all of charon's loggers"
            )
        if release_numbers(release) >= _PER_CPU_SINCE:
            await events.register(["child-updown"])
        listing = CharonListing(commands, listing_sas_max=self._settings.listing_sas_max)
        life = process_behind(events.socket) or await listing.started_at()
        is_first = self._last_life is None
        resumed = await listing.ike_sa_count() > 0 if is_first else life == self._last_life
        algorithms = await listing.algorithms()
        plugins = frozenset(await listing.plugins()) - self._harmless_plugins
        self.peer.expect(uid=user_behind(events.socket), plugins=plugins)
        if refusal := self.peer.refusal():
            logger.warning("the HA link is not used, so no client can fail over: %s", refusal)
        self.sender.is_heard = True
        while resumed and self._owed:
            owed = tuple(self._owed)
            await self.sender.send_until_read(encode_in_each(owed, wire_formats))
            del self._owed[: len(owed)]
        # From here on nothing waits: whoever finds this life known finds its session too.
        if not resumed:
            for client in self._from_dead_charon:
                self.table.forget(client)
            self.start_reading()
            self._owed.clear()
        self._from_dead_charon = ()
        self._last_life = life
        self._session = Session(
            events=events,
            commands=commands,
            listing=listing,
            readable_formats=wire_formats,
            wire_formats=wire_formats,
            began_s=trio.current_time(),
            algorithms=algorithms,
            plugins=plugins,
            has_named_segments=read_settings().get(_SEGMENT_COUNT) == str(self.segment_count),
        )
        logger.info("connected to charon %s", release)
        self.outbox.put(IkeDaemonStarted(resumed=resumed, obstacle=plugin_obstacle(plugins)))
        self._has_session.set()

    def _stopped(self, error: Exception) -> None:
        logger.warning("lost the connection to charon: %s", error)
        self.counters["charon_stops"] += 1
        # What it said last, deletes by an orderly shutdown among them, comes before the news of its end.
        self.start_reading()
        self.read_messages()
        self._session = None
        self._has_session = trio.Event()
        self.sender.is_heard = False
        self._from_dead_charon = self.table.clients()
        self.outbox.put(IkeDaemonStopped())

    def _take_vici(self, name: str, message: ViciMessage) -> None:
        local, remote = endpoint(message, "local"), endpoint(message, "remote")
        for sa in ike_sas_in(message):
            if name == "ike-update" and local is not None and remote is not None:
                # The section has the addresses from before; those after stand outside.
                self._emit(self.table.endpoints_changed(sa.spis, local=local, remote=remote))
                if self._roamed is not None:
                    self._roamed[sa.spis] = (local, remote)
            elif name == "ike-updown" and text(message, "up") != "yes":
                # Of passive IKE_SAs, this is the only word there is.
                self._emit(self.table.ike_sa_lost(sa.spis, now_ns=_now_ns()))
            elif name == "ike-updown" and sa.has_interface_id:
                # The HA messages about it may be unread.
                self.read_messages()
                self._emit(self.table.cannot_be_carried(sa.spis, _INTERFACE_ID))
            elif name == "child-updown":
                self._take_per_cpu(sa, is_up=text(message, "up") == "yes")

    def _take_per_cpu(self, sa: ListedIkeSa, *, is_up: bool) -> None:
        """Of CHILD_SAs for one processor each, HA messages say nothing."""
        for child in sa.children:
            if child.is_per_cpu and is_up:
                self.read_messages()
                part = uncarried_child(child.name, child.inbound_spi, "is a per-CPU SA")
                self._emit(self.table.cannot_be_carried(sa.spis, part))
            elif child.is_per_cpu:
                self._emit(self.table.child_gone(sa.spis, child.inbound_spi))


def _now_ns() -> int:
    return int(trio.current_time() * 1e9)
