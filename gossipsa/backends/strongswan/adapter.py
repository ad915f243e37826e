"""Implements `IkeDaemon` for charon: imports, activates, rekeys and deletes clients, and reports changes.

charon does not announce imported SAs, so the adapter adds them to the client table itself. charon announces
their later rekeys like those of any other client.
"""

import logging
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from contextlib import suppress

import trio
from msgspec.structs import replace

from gossipsa.backends.batches import in_turns
from gossipsa.backends.child_policies import ChildPolicies
from gossipsa.backends.ike_daemon import ActivateIkeSa, Answer, IkeDaemonEvent, ImportClient
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.exporting.client_table import ClientTable, TableLimits
from gossipsa.backends.strongswan.exporting.follower import (
    CLIENTS_A_TURN,
    CharonFollower,
    CharonSession,
    CounterName,
)
from gossipsa.backends.strongswan.exporting.lifetimes import timer_settings
from gossipsa.backends.strongswan.exporting.networks import networks_behind
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, IkeId, encode_in_each
from gossipsa.backends.strongswan.ha.ha_sender import HaDelivery
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.backends.strongswan.ha.lease_messages import LeaseWatcher, keeping_messages
from gossipsa.backends.strongswan.importing.activation import Activation, Activator, borrowed_addresses
from gossipsa.backends.strongswan.importing.import_plan import (
    NO_OPERATION,
    child_delete_message,
    delete_messages,
    expected_request_message,
    message_id_message,
    remote_address_message,
    with_barrier,
)
from gossipsa.backends.strongswan.importing.importer import Importer
from gossipsa.backends.strongswan.importing.listing import list_aside
from gossipsa.backends.strongswan.importing.stand_ins import as_importable, stand_ins
from gossipsa.backends.strongswan.importing.suitability import CharonCapabilities, check_client
from gossipsa.backends.strongswan.pools.address_pools import AddressPools
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import (
    ESTABLISHED,
    PASSIVE,
    Connections,
    ListedIkeSa,
)
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ike_daemon import UNINTERRUPTIBLE
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import ClientDeleted, Deletion, RekeyTimesListed
from gossipsa.errors import CallerError, ClientNotHeldError, IkeDaemonError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis
from gossipsa.plain_text import plural

logger = logging.getLogger(__name__)

_FORGOTTEN_MAX = 16_384
_IMPORTING = ("CONNECTING", PASSIVE)
"""The states of an imported IKE_SA after its first and its second HA message."""
_CONNECTIONS_POLL_S = 0.05
_MOVED_POLL_S = 0.25
_CHECKS_A_TURN = 50
"""How many clients to check before yielding to other tasks, at about 50 us each."""


class Charon:
    """The adapter for the local charon. Create it with `open`, then start `run`."""

    def __init__(
        self,
        settings: CharonSettings,
        ha_socket: HaSocket,
        *,
        limits: TableLimits | None = None,
        needs_kernel_sas: bool = False,
    ) -> None:
        self._settings = settings
        self._socket = ha_socket
        self._table = ClientTable(limits=limits)
        self._follower = CharonFollower(
            settings,
            ha_socket,
            self._table,
            needs_kernel_sas=needs_kernel_sas,
            forget_successor=self._forget_successor,
        )
        self._configured = ConfiguredChildren()
        self._importer = Importer(self._follower.sender)
        self._activator = Activator(self._follower.sender)
        self._passive, self._requests = self._follower.passive, self._follower.requests
        self._sent: set[ClientId] = set()
        """Clients whose import may have been sent, even if it failed, until they are active or forgotten."""
        self._forgotten: dict[IkeSpis, tuple[IpAddress, ...]] = {}
        """The last IKE_SAs that `forget_clients` has deleted, with their virtual IPs."""
        self._pools = AddressPools(
            self._follower, settings.address_pools, connections_wait_s=settings.connections_wait_ns / 1e9
        )
        self.leases = LeaseWatcher()

    @classmethod
    def open(
        cls,
        settings: CharonSettings,
        *,
        inherited: socket.socket | None = None,
        limits: TableLimits | None = None,
        needs_kernel_sas: bool = False,
    ) -> Charon:
        """Open the HA socket, so that charon's messages are queued from now on.

        Args:
            inherited: an HA socket bound and connected by a supervisor; None to open one as the settings say.
            needs_kernel_sas: the caller manages SAs in the kernel, so ESP in user space is an obstacle.

        Raises:
            OSError: the socket cannot be opened.
        """
        size = settings.receive_buffer_bytes
        if inherited is not None:
            ha_socket = HaSocket(inherited, receive_buffer_bytes=size)
        else:
            ha_socket = HaSocket.open(
                local=settings.ha_local, remote=settings.ha_remote, receive_buffer_bytes=size
            )
        return cls(settings, ha_socket, limits=limits, needs_kernel_sas=needs_kernel_sas)

    @property
    def counters(self) -> dict[str, int]:
        """Counts of errors and ignored messages, by name."""
        neglected = {f"neglected_{why.name.lower()}": count for why, count in self._table.neglected.items()}
        counts: dict[CounterName, int] = {
            **self._follower.counters,
            "ha_refused": self._socket.refused_count,
            "ha_foreign": self._socket.foreign_count,
            "ha_overflow": self._socket.overflow_count,
        }
        return dict([*counts.items(), *neglected.items()])

    @property
    def heeds_expiry(self) -> bool:
        """True: charon rekeys an SA on the kernel's soft expiry, as it does for its own lifetimes."""
        return True

    def events(self) -> trio.MemoryReceiveChannel[IkeDaemonEvent]:
        """Return the event channel. Queued events of a client are replaced by newer ones."""
        return self._follower.outbox.receive

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Track charon, across its restarts, until cancelled. Closes the HA socket on exit."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._pools.run)
                nursery.start_soon(self._settle_moved)
                await self._follower.run(task_status=task_status)
        finally:
            self._socket.close()
            self._follower.login_filter.close()

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Wait up to `connections_wait_ns` after connecting to charon for the clients' connections."""
        wanted = {client.state.ike_sa.connection for client in clients}
        try:
            loaded = await self._loaded_connections(self._follower.session, wanted)
            # The connections may come from a cache, and the caller is about to delete SAs that work.
            await self._follower.session.commands.request("version")
        except IkeDaemonError as error:
            return (error,) * len(clients)
        return tuple(
            None
            if client.state.ike_sa.connection in loaded
            else CharonRefusedError(
                IneligibleReason.NO_CONNECTION.because(
                    f"charon has no connection named {client.state.ike_sa.connection!r}"
                )
            )
            for client in clients
        )

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Check whether charon, as it is configured now, could serve each client.

        The answer CharonUnavailableError means that charon could not be asked, not that the client is unfit.
        """
        try:
            session = self._follower.session
            if refusal := self._follower.peer.refusal():
                raise CharonRefusedError(IneligibleReason.OTHER.because(refusal))
            connections = session.connections
            if connections is None:
                connections = await self._follower.look_at_configuration(session)
                if session.connections is None:
                    raise CharonUnavailableError("charon has not loaded its connections yet")
            answers = await self._check(clients, self._capabilities(session, connections))
            if any(answers) and not self._follower.recent_configuration(session):
                # charon does not announce a reload, which may have brought what the clients need.
                loaded = await self._follower.look_at_configuration(session)
                if loaded != connections:
                    answers = await self._check(clients, self._capabilities(session, loaded))
        except IkeDaemonError as error:
            return (error,) * len(clients)
        return answers

    async def _check(
        self, clients: Sequence[ImportClient], capabilities: CharonCapabilities
    ) -> tuple[Answer, ...]:
        answers: list[Answer] = []
        for number, each in enumerate(clients):
            if number % _CHECKS_A_TURN == 0:
                await trio.lowlevel.checkpoint()
            try:
                check_client(as_importable(each.state, self._configured), capabilities)
                answers.append(None)
            except CharonRefusedError as error:
                answers.append(error)
        return tuple(answers)

    async def notice_reload(self) -> None:
        """Look for a change of charon's connections now. charon's absence is reported elsewhere."""
        with suppress(IkeDaemonError):
            await self._follower.look_at_configuration(self._follower.session)

    def connections(self) -> Connections:
        """Return charon's connections at the last listing; none while charon is down."""
        return self._follower.session.connections or {} if self._follower.is_up else {}

    async def lifetimes(self) -> RekeyTimesListed:
        """Return the settings for the timers of the loaded connections."""
        await self._configured.read()
        return timer_settings(self.connections(), self._configured)

    async def over_times(self) -> Mapping[str, str]:
        """Return `ConfiguredChildren.over_times`, as the files are now."""
        await self._configured.read()
        return self._configured.over_times

    async def deleting_children(self, clients: Sequence[ClientId]) -> set[ClientId]:
        """Return the clients of which charon is deleting a CHILD_SA. Raises IkeDaemonError."""
        return await self._follower.requests.deleting_children(clients)

    async def networks_behind(self, clients: Sequence[ClientId]) -> dict[ClientId, list[IpAddress]]:
        """Return the first address of each remote traffic selector. Raises IkeDaemonError."""
        return await networks_behind(self._settings, self._table, clients)

    async def report_after_others(self, event: IkeDaemonEvent) -> None:
        """Emit an event behind all that charon has reported, unless it hangs. Raises IkeDaemonError."""
        session = self._follower.session
        session.barriers.append(event)
        await session.events.mark()

    @property
    def follower(self) -> CharonFollower:
        """The link to charon, and the table of its clients."""
        return self._follower

    @property
    def changing(self) -> trio.Lock:
        """The lock that imports and activations hold."""
        return self._follower.changing

    def ikev1_peers(self) -> tuple[Ikev1Peer, ...]:
        """Return charon's IKEv1 peers, for which there are no client events."""
        return self._follower.ikev1.peers

    async def child_policies(self) -> ChildPolicies:
        """Return what charon's files say of its children now. Checks and imports use the latest answer."""
        return await self._configured.read()

    def local_addresses(self) -> tuple[IpAddress, ...]:
        """Return the literal local addresses of charon's IKEv2 connections.

        The result is empty while charon is down. A `CapabilitiesChanged` event signals that it may have
        changed.
        """
        return tuple(
            dict.fromkeys(
                address
                for connection in self.connections().values()
                if connection.ike_version != "IKEv1"
                for address in connection.local_addresses
            )
        )

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Import clients as passive. Returns one answer per client; a refusal does not affect the others."""
        self._follower.start_reading()
        async with self._follower.changing:
            answers = [_follow(each, self._table.adopt) for each in clients]
            if any(each.state.discrepancy for each in clients):
                self._follower.sweep.want()
            numbers = [number for number, answer in enumerate(answers) if answer is None]
            for number in numbers:
                self.leases.importing(clients[number].client, clients[number].state)
            imported = await self._import([clients[number] for number in numbers])
            for number, answer in zip(numbers, imported, strict=True):
                answers[number] = answer
                if answer is None:
                    self._passive.add(clients[number].client)
                if answer is not None:
                    self._table.forget(clients[number].client)
                    self.leases.leaving(clients[number].client, clients[number].state)
                if isinstance(answer, CharonUnavailableError) or (answer and clients[number].with_decoy_keys):
                    # charon may already have the import queued, and install it when it resumes.
                    self._follower.owe(self._deletion(clients[number].state))
        self._report("import", "import_refused", answers)
        return tuple(answers)

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]:
        """Activate imported clients with one segment flip, so that charon answers their requests.

        Clients that are already active only get their message ID set.
        """
        answers: list[Answer] = []
        async with self._follower.changing:
            if active := [each.client for each in clients if each.client not in self._passive]:
                await self._requests.settle(active)
            busy = set(filter(self._requests.is_uninterruptible, active))
            busy.update(filter(self._requests.has_unread_rekey, active))
            states = [None if each.client in busy else self._table.state(each.client) for each in clients]
            rekeyed = {
                each.client
                for each, state in zip(clients, states, strict=True)
                if state and each.client not in self._passive and each.is_outdated(state.ike_sa.spis)
            }
            activations = [
                Activation(
                    sa=state.ike_sa,
                    message_id_initiator=each.message_id_initiator,
                    is_passive=each.client in self._passive,
                )
                for each, state in zip(clients, states, strict=True)
                if state is not None and each.client not in rekeyed
            ]
            for each in clients:
                if each.client in self._passive:
                    self._table.set_message_id(each.client, each.message_id_initiator)
            failed = await self._activate(activations, {each.client for each in clients})
            for each, state in zip(clients, states, strict=True):
                if state is None:
                    why = (
                        UNINTERRUPTIBLE if each.client in busy else "the client was not imported into charon"
                    )
                    answers.append(CharonRefusedError(why))
                    continue
                answers.append(failed.get(state.ike_sa.spis))
                if answers[-1] is None and each.client not in rekeyed:
                    self._passive.discard(each.client)
                    self._sent.discard(each.client)
                    self._follower.take(message_id_message(state.ike_sa, each.message_id_initiator))
        self._report("activation", "activation_refused", [a for a in answers if str(a) != UNINTERRUPTIBLE])
        return tuple(answers)

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[Answer, ...]:
        """Set the message ID that charon expects in each client's next request.

        Reads charon's pending HA messages first, so as not to undo requests that it has processed since.
        """
        answers: list[Answer] = []
        messages, undoing = [], []
        async with self._follower.changing:
            await self._requests.settle(each.client for each in requests)
            await self._follower.catch_up()
            for each in requests:
                state = self._table.state(each.client)
                answers.append(
                    None
                    if state is not None
                    else CharonRefusedError("the client is not in gossipsa's table of charon's clients")
                )
                if state is None or self._requests.is_uninterruptible(each.client):
                    continue
                expected = state.ike_sa.message_id_responder
                if expected < each.message_id or (each.is_repeated and expected == each.message_id + 1):
                    if each.is_repeated and each.undelivered_spi:
                        messages.append(child_delete_message(state.ike_sa, each.undelivered_spi))
                    messages.append(expected_request_message(state.ike_sa, each.message_id))
                    if each.message_id < expected:
                        # Messages only raise the table's IDs. The core must see this one fall, or it would
                        # ask again after charon has answered, and charon would ignore the client for good.
                        ours = state.ike_sa.message_id_initiator
                        self._follower.amend(
                            each.client, state.with_message_ids(initiator=ours, responder=each.message_id)
                        )
                        undoing.append(expected_request_message(state.ike_sa, expected))
            try:
                datagrams = encode_in_each(with_barrier(messages), self._follower.session.wire_formats)
                await self._follower.sender.send_until_read(datagrams)
            except CharonUnavailableError as error:
                for message in undoing:
                    self._follower.take(message)
                return (error,) * len(requests)
            for message in messages:
                self._follower.take(message)
        return tuple(answers)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        """Delete clients and their kernel SAs from charon, without notifying the clients."""
        async with self._follower.changing:
            await self._requests.settle(clients)
            self._follower.deletions.hurry(clients)
            states = {client: self._table.state(client) for client in clients}
            held = {client: state for client, state in states.items() if state is not None}
            self._passive.difference_update(clients)
            self._sent.difference_update(clients)
            for client, state in held.items():
                self._forget(client, state)
            try:
                await self._follower.send_owed(self._follower.session.wire_formats)
            except CharonUnavailableError as error:
                if self._follower.is_up:
                    return (error,) * len(clients)
                held.clear()
        return tuple(
            None if client in held else ClientNotHeldError("charon does not have the client")
            for client in clients
        )

    def _forget(self, client: ClientId, state: ClientState) -> None:
        self._table.forget(client)
        if self._requests.is_deleting(client):
            self._follower.outbox.put(ClientDeleted(client, Deletion.TERMINATED))
        self._requests.close(client)
        self.leases.leaving(client, state)
        self._follower.owe((*self._pools.leave_marked(state), *self._deletion(state)))
        self._forgotten[state.ike_sa.spis] = state.ike_sa.virtual_addresses
        if len(self._forgotten) > _FORGOTTEN_MAX:
            del self._forgotten[next(iter(self._forgotten))]

    def _forget_successor(self, client: ClientId, replaced: IkeSpis) -> bool:
        """A hung charon may carry out a queued rekey first. The deletion then misses the new IKE_SA."""
        state, addresses = self._table.state(client), self._forgotten.pop(replaced, None)
        if state is None or addresses is None:
            return False
        self._forget(client, replace(state, ike_sas=(replace(state.ike_sa, virtual_addresses=addresses),)))
        return True

    def is_imported_last(self, state: ClientState) -> bool:
        """True for the clients of one HA segment, which a large import keeps free for its activations.

        Each flip costs every client in the segment kernel queries, and timers that it never loses.
        """
        count = self._follower.segment_count
        return segment_of(state.ike_sa.remote.address, segment_count=count) == count

    def borrowed_addresses(self) -> frozenset[IpAddress]:
        """Return the remote addresses that IKE_SAs have for a moment during their activation."""
        return borrowed_addresses(self._follower.segment_count)

    def may_install(self, client: ClientId) -> bool:
        """Tell whether an import of this client may be in charon's HA socket, or in progress."""
        return client in self._sent

    async def discard_imports(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Delete abandoned imports, and wait until charon has processed the deletions."""
        wanted = {sa.spis for each in clients for sa in each.state.ike_sas}
        async with self._follower.changing:
            try:
                session = self._follower.session
                await self._delete([one for each in clients for one in self._deletion(each.state)], session)
                is_processed = await self._await_processed(session)
                if not is_processed and not wanted.isdisjoint(await session.listing.ike_sas()):
                    raise CharonUnavailableError("charon has not deleted an abandoned import yet")
            except IkeDaemonError as error:
                return (error,) * len(clients)
        return (None,) * len(clients)

    async def discard_unknown_imports(self) -> None:
        """Let charon work off its HA socket, then delete untracked passive IKE_SAs. Raises IkeDaemonError."""
        async with self._follower.changing:
            session = self._follower.session
            await self._await_processed(session)
            unknown = [
                sa
                for sa in (await self._follower.list_all(session)).values()
                if sa.ike_version == "2" and sa.state == PASSIVE and self._table.client_of(sa.spis) is None
            ]
            await self._delete_listed(unknown, session)
            await self._await_processed(session)

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        """Track clients that charon had before gossipsa started, and return those that it still has.

        Pending HA messages are read first, so that a client that was rekeyed meanwhile is found. Passive
        IKE_SAs are left from an import that an earlier instance did not finish. They are deleted even if a
        record names them, because their SAs may still count from zero. But a passive client that carries
        traffic is activated: the earlier instance died after unblocking it. Established IKE_SAs without a
        record are left to the sweep, which resyncs them.
        """
        held: list[ClientId] = []
        activations: list[ActivateIkeSa] = []
        async with self._follower.changing:
            async for some in in_turns(clients, CLIENTS_A_TURN):
                for each in some:
                    _follow(each, self._table.take_up)
            self._follower.deletions.adopting(has_survivors=any(each.has_daemons_sas for each in clients))
            self._follower.start_reading()
            try:
                session = self._follower.session
                await self._follower.catch_up()
                before = self._table.ike_sas()
                listed = await self._follower.list_all(session)
                # An interrupted activation has left a borrowed address, at which a rekey would put its SAs.
                with suppress(CharonUnavailableError):
                    await self._follower.send_owed(session.wire_formats)
                unfinished: list[ListedIkeSa] = []
                async for some in in_turns(clients, CLIENTS_A_TURN):
                    for each in some:
                        if (sa := self._left_passive(each.client, listed)) is not None:
                            if not each.carries_traffic:
                                unfinished.append(sa)
                                continue
                            self._passive.add(each.client)
                            message_id = self._known(each.client).ike_sa.message_id_initiator
                            activations.append(
                                ActivateIkeSa(client=each.client, message_id_initiator=message_id)
                            )
                        if self._is_held(each.client, listed, before):
                            held.append(each.client)
                await self._delete_listed(unfinished, session)
                await self._settle_unknown([listed[spis] for spis in listed.keys() - before], session)
            except IkeDaemonError as error:
                logger.warning("cannot adopt the clients that charon already has: %s", error)
            for client in {each.client for each in clients}.difference(held):
                self._table.forget(client)
        self._follower.sweep.begin()
        if activations:
            await self.activate_clients(activations)
        return tuple(held)

    async def keep_addresses(self, addresses: Sequence[IpAddress]) -> None:
        """Keep charon from leasing these virtual IPs. Raises IkeDaemonError."""
        await self._pools.keep(addresses)

    async def rekey_child(self, client: ClientId, child: ChildSa) -> None:
        """Ask charon to rekey a CHILD_SA. Raises IkeDaemonError."""
        await self._command_child("rekey", client, child)

    async def delete_child(self, client: ClientId, child: ChildSa) -> None:
        """Ask charon to delete a CHILD_SA, without waiting for the client. Raises IkeDaemonError."""
        await self._command_child("terminate", client, child, timeout="-1")

    async def _command_child(self, command: str, client: ClientId, child: ChildSa, **options: str) -> None:
        if all(each.inbound_spi != child.inbound_spi for each in self._known(client).children):
            # The client has rekeyed first. A search for the CHILD_SA would list all clients.
            raise CharonRefusedError(f"charon has no CHILD_SA with inbound SPI {child.inbound_spi:08x}")
        await self._command_sa(
            command,
            self._known(client),
            "child-id",
            lambda session: session.children.pop(child.inbound_spi, None),
            what=f"CHILD_SA with inbound SPI {child.inbound_spi:08x}",
            **options,
        )

    def forget_child(self, client: ClientId, child: ChildSa) -> None:
        """Report a rekeyed CHILD_SA as gone. charon does so only after `charon.delete_rekeyed_delay`."""
        self._follower.requests.forget_child(client, child.inbound_spi)

    async def rekey_unknown_children(self, client: ClientId) -> None:
        """Ask charon to rekey the client's CHILD_SAs that the table lacks. Raises IkeDaemonError.

        The caller knows that the client is awake.
        """
        state, session = self._known(client), self._follower.session
        if state.lacks_keys:
            self._follower.unknown_keys.ask_again(client)
            return
        listed = (await list_aside(self._settings, connection=state.ike_sa.connection)).get(state.ike_sa.spis)
        known = {child.inbound_spi for child in state.children}
        for child in listed.children if listed is not None else ():
            if child.inbound_spi not in known:
                await session.commands.request("rekey", {"child-id": child.unique_id})

    async def rekey_ike_sa(self, client: ClientId) -> None:
        """Ask charon to rekey the client's IKE_SA. Raises IkeDaemonError."""
        await self._command_ike_sa("rekey", client)

    async def reauthenticate(self, client: ClientId) -> None:
        """Have charon do what it does when the client's `reauth_time` ends. Raises IkeDaemonError."""
        await self._command_ike_sa("rekey", client, reauth="yes")

    def intend(self, ike_sas: Iterable[IkeSpis | None], reason: EndReason) -> None:
        """Note why gossipsa is about to terminate these IKE_SAs, for the reports of their deletion."""
        self._follower.deletions.intend(filter(None, ike_sas), reason)

    async def delete_ike_sa(self, client: ClientId, reason: EndReason) -> None:
        """Ask charon to end the client's session, without waiting for the client. Raises IkeDaemonError."""
        self.intend((self._table.ike_sa_of(client),), reason)
        await self._command_ike_sa("terminate", client, timeout="-1")

    async def terminate(self, client: ClientId) -> None:
        """Like `delete_ike_sa`, but charon drops the SAs at once, even if the client does not answer."""
        await self._command_ike_sa("terminate", client, force="yes", timeout="-1")

    def knows_all_clients(self) -> bool:
        """False while charon has listed clients that it has yet to report."""
        return not (self._follower.sweep.has_unknown or self._follower.unread.clients)

    def state_of(self, client: ClientId) -> ClientState | None:
        """Return what charon has last reported of a client. The core's record may be older."""
        return self._table.state(client)

    def serves(self, client: ClientId) -> bool:
        """True if charon has the client, and answers its requests."""
        return self._table.ike_sa_of(client) is not None and client not in self._sent

    def reauthenticates_at_s(self, client: ClientId) -> float | None:
        """Return charon's own deadline for the client on trio's clock; None if it has not reported one."""
        return self._table.reauth_at_s(client)

    async def compare_with_kernel(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Take a dump of the kernel's SAs, which shows outdated records and the clients that are awake."""
        await self._follower.sweep.compare_with_kernel(sas)

    async def _command_ike_sa(self, command: str, client: ClientId, **options: str) -> None:
        known = self._known(client)
        spis = known.ike_sa.spis
        await self._command_sa(
            command,
            known,
            "ike-id",
            lambda session: session.ike_sas.pop(spis, None),
            what=f"IKE_SA {spis}",
            **options,
        )

    async def _settle_moved(self) -> None:
        """Repair the activations that crossed a client's change of NAT port.

        charon follows ESP from a new port even while the IKE_SA is passive. That can take the IKE_SA out of
        the flipped segment, and the activation then puts the old port back into it, but not into the kernel.
        """
        follower = self._follower
        while True:
            await trio.sleep(_MOVED_POLL_S)
            if follower.moved_in_flip.keys() <= self._passive or not follower.is_up:
                continue
            async with follower.changing:
                missed = {}
                for client in follower.moved_in_flip.keys() - self._passive:
                    may_be_passive = follower.moved_in_flip.pop(client)
                    if (state := self._table.state(client)) is None:
                        continue
                    sa = state.ike_sa
                    # The core ignores the changes of a client until it has committed the takeover.
                    follower.outbox.put(self._table.report(client))
                    follower.owe([remote_address_message(sa, sa.remote)])
                    if may_be_passive:
                        missed[client] = Activation(
                            sa=sa,
                            message_id_initiator=sa.message_id_initiator,
                            is_passive=True,
                            may_be_active=True,
                        )
                with suppress(CharonUnavailableError):
                    await follower.send_owed(follower.session.wire_formats)
                failed = await self._activate(list(missed.values()), set(missed))
            self._report("activation", "activation_refused", list(failed.values()))

    def _known(self, client: ClientId) -> ClientState:
        state = self._table.state(client)
        if state is None:
            raise CharonRefusedError("the client is not in gossipsa's table of charon's clients")
        return state

    async def _command_sa(
        self,
        command: str,
        state: ClientState,
        argument: str,
        number_in: Callable[[CharonSession], str | None],
        *,
        what: str,
        **options: str,
    ) -> None:
        session = self._follower.session
        number = number_in(session)
        if number is not None:
            # The cached ID is stale if the client was imported again since the listing.
            with suppress(CharonRefusedError):
                await session.commands.request(command, {argument: number, **options})
                return
        await _ask_for_numbers(session, state.ike_sa.connection, self._settings)
        number = number_in(session)
        if number is None:
            raise CharonRefusedError(f"charon has no {what}")
        await session.commands.request(command, {argument: number, **options})

    def _capabilities(self, session: CharonSession, connections: Connections) -> CharonCapabilities:
        return CharonCapabilities(
            connections=connections,
            algorithms=session.algorithms,
            plugins=session.plugins,
            formats=session.wire_formats,
            message_bytes_max=self._settings.ha_message_bytes_max,
        )

    async def _import(self, clients: Sequence[ImportClient]) -> Sequence[Answer]:
        states = [as_importable(each.state, self._configured) for each in clients]
        try:
            session = self._follower.session
            wanted = {sa.connection for state in states for sa in state.ike_sas}
            connections = await self._loaded_connections(session, wanted)
            await self._follower.send_owed(session.wire_formats)
            self._sent.update(each.client for each in clients)
            async with stand_ins(session.commands, states, self._configured) as loaded:
                return await self._importer.install(
                    states,
                    capabilities=self._capabilities(session, connections),
                    listing=session.listing,
                    decoys={number for number, each in enumerate(clients) if each.with_decoy_keys},
                    stand_ins=loaded,
                )
        except IkeDaemonError as error:
            return (error,) * len(states)

    async def _loaded_connections(self, session: CharonSession, wanted: set[str]) -> Connections:
        """List charon's connections, giving a newly started charon time to load the wanted ones."""
        connections = self._follower.recent_configuration(session)
        if not wanted <= connections.keys():
            connections = await self._follower.look_at_configuration(session)
        with trio.move_on_at(session.began_s + self._settings.connections_wait_ns / 1e9):
            while not wanted <= connections.keys():
                await trio.sleep(_CONNECTIONS_POLL_S)
                connections = await self._follower.look_at_configuration(session)
        return connections

    async def _activate(
        self, activations: Sequence[Activation], chosen: set[ClientId]
    ) -> dict[IkeSpis, IkeDaemonError]:
        """Activate IKE_SAs, and return an error for each one that is not active."""
        if not activations:
            return {}
        try:
            await self._pools.before_activation()
            session = self._follower.session
            return await self._activator.activate(
                activations,
                wire_formats=session.wire_formats,
                segment_count=self._follower.segment_count,
                other_clients=self._table.remote_addresses(without=chosen),
                other_passive=[
                    state.ike_sa
                    for client in self._passive
                    if client not in chosen and (state := self._table.state(client)) is not None
                ],
                logins=session.logins,
                listing=session.listing,
                has_named_segments=session.has_named_segments,
            )
        except IkeDaemonError as error:
            return {each.sa.spis: error for each in activations}

    def _left_passive(self, client: ClientId, listed: Mapping[IkeSpis, ListedIkeSa]) -> ListedIkeSa | None:
        """Return the client's IKE_SA if an earlier instance began its import, but did not activate it."""
        spis = self._table.ike_sa_of(client)
        sa = None if spis is None else listed.get(spis)
        return sa if sa is not None and sa.state in _IMPORTING and client not in self._passive else None

    def _is_held(self, client: ClientId, listed: Mapping[IkeSpis, ListedIkeSa], before: Set[IkeSpis]) -> bool:
        """True if charon has the client. An IKE_SA created during the listing may be missing from it."""
        spis = self._table.ike_sa_of(client)
        return spis is not None and (spis in listed or spis not in before)

    async def _settle_unknown(self, listed: Iterable[ListedIkeSa], session: CharonSession) -> None:
        unknown = [sa for sa in listed if sa.ike_version == "2" and self._table.client_of(sa.spis) is None]
        await self._delete_listed([sa for sa in unknown if sa.state == PASSIVE], session)
        if any(sa.state == ESTABLISHED for sa in unknown):
            self._follower.sweep.has_unknown = True
            self._follower.sweep.want()

    def _deletion(self, state: ClientState) -> list[HaMessage]:
        return [*keeping_messages(state.ike_sa, self.leases), *delete_messages(state)]

    async def _delete_listed(self, sas: Iterable[ListedIkeSa], session: CharonSession) -> None:
        await self._delete(
            [one for sa in sas for one in (*keeping_messages(sa, self.leases), _delete_of(sa))], session
        )

    async def _delete(self, messages: Iterable[HaMessage], session: CharonSession) -> None:
        datagrams = encode_in_each(messages, session.wire_formats)
        # Deletions are idempotent, so they may be repeated.
        await self._follower.sender.send_until_read(datagrams)

    async def _await_processed(self, session: CharonSession) -> bool:
        """Wait until charon has processed all HA messages so far. Return False if its socket is not visible.

        charon reads a message only after it has processed the previous one.
        """
        datagrams = encode_in_each((NO_OPERATION,), session.wire_formats)
        return await self._follower.sender.send_until_read(datagrams) is HaDelivery.READ

    def _report(self, what: str, counter: CounterName, answers: Sequence[Answer]) -> None:
        reasons = Counter(str(answer) for answer in answers if answer is not None)
        for reason, count in reasons.items():
            self._follower.counters[counter] += count
            logger.warning("%s failed for %s: %s", what, plural(count, "client"), reason)


def _follow(each: ImportClient, take: Callable[[ClientId, ClientState], None]) -> Answer:
    try:
        take(each.client, each.state)
    except CallerError as error:
        return CharonRefusedError(str(error))
    return None


async def _ask_for_numbers(session: CharonSession, connection: str, settings: CharonSettings) -> None:
    """Cache the unique IDs of a connection's SAs, so that the rekeys after a takeover share a listing."""
    listed = await list_aside(settings, connection=connection)
    session.ike_sas = {sa.spis: sa.unique_id for sa in listed.values()}
    session.children = {child.inbound_spi: child.unique_id for sa in listed.values() for child in sa.children}


def _delete_of(sa: ListedIkeSa) -> HaMessage:
    ike_id = IkeId(version=2, spis=sa.spis, we_initiated=sa.we_initiated)
    return HaMessage(MessageType.IKE_DELETE, ((Attribute.IKE_ID, ike_id),))
