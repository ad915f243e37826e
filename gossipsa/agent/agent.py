"""The client agent's main loop: tracks strongSwan's connections, and exchanges packets with the gateways."""

import logging
import os
import signal
import socket
import time
from contextlib import suppress
from ipaddress import ip_address

import msgspec
import trio

from gossipsa.agent.connection import Connection, connections_in, outgoing_in
from gossipsa.agent.datagram import AgentDatagram
from gossipsa.agent.keeper import Keeper
from gossipsa.agent.key_teller import KeyTeller, start_key_teller
from gossipsa.agent.own_network import (
    follow_changes,
    open_changes,
    present_address,
    with_present_addresses,
)
from gossipsa.agent.pinhole_keeper import may_be_gateway
from gossipsa.agent.privileges import keep_capabilities
from gossipsa.agent.report import LOOK_INTERVAL_S, ClientReport, ConnectionReport, sentences
from gossipsa.agent.settings import CLIENT_FILE, ClientSettings
from gossipsa.agent.waking_clock import WakingTimer, waking_ns
from gossipsa.backends.batches import batches
from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.kernel.xfrm.ike_sockets import IkeSockets
from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.vici.vici import ViciCommands, ViciConnection, message_of
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.daemon.process.hardening import harden_process
from gossipsa.daemon.process.supervisor import notify_supervisor
from gossipsa.daemon.transport.send_failures import SendFailures
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.key_files import replace_file

_CALM_S = 0.5
"""Minimum delay after a change, so that a burst of changes causes only one listing."""
_DEBOUNCE_FACTOR = 5
"""Listing hundreds of connections keeps strongSwan busy, so the delay is this many times the last listing."""
_RETRY_S = 5.0
_RESOLVE_INTERVAL_S = 300.0
_VICI_TIMEOUT_NS = 10 * NS_PER_S
_IKE_PORT = 500
_WAITING_MAX = 1024
_EVENTS = ("ike-updown", "child-updown", "ike-rekey", "child-rekey", "ike-update")

logger = logging.getLogger(__name__)


def run_client(settings: ClientSettings) -> None:
    """Run the agent until SIGTERM or SIGINT. Raises KernelError if it lacks the privileges to start."""
    harden_process()
    trio.run(_run, settings, start_key_teller())


async def _run(settings: ClientSettings, channel: socket.socket) -> None:
    send, received = trio.open_memory_channel[IkeDatagram](_WAITING_MAX)
    with (
        IkeSockets(send, XfrmCounters(), ike_port=_IKE_PORT, nat_port=settings.port) as sockets,
        open_changes() as changes,
    ):
        keep_capabilities()
        agent = ClientAgent(settings, sockets, KeyTeller(channel))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_end_on_signal, nursery.cancel_scope)
            nursery.start_soon(sockets.run)
            nursery.start_soon(agent.hear, received)
            nursery.start_soon(agent.watch)
            nursery.start_soon(agent.send)
            nursery.start_soon(agent.tell)
            nursery.start_soon(follow_changes, changes, agent.look_again)
            nursery.start_soon(agent.resolve)
            notify_supervisor(os.environ, "READY=1")
            try:
                await agent.keep()
            finally:
                agent.say_goodbye()


class ClientAgent:
    """The agent's tasks. The caller opens the sockets and starts the tasks."""

    def __init__(self, settings: ClientSettings, sockets: IkeSockets, keys: KeyTeller) -> None:
        self._settings = settings
        self._sockets = sockets
        self._keys = keys
        self._keeper = Keeper(entropy=os.urandom)
        self._timer = WakingTimer()
        self._commands = ViciCommands(settings.vici_path, timeout_ns=_VICI_TIMEOUT_NS)
        self._changed = trio.Event()
        self._is_replanned = trio.Event()
        self._has_news = trio.Event()
        self._error = ""
        """Why strongSwan's connections could not be listed, or empty."""
        self._said: tuple[str, ...] = ()
        self._send_failures = SendFailures()
        self._is_status_kept = True
        self._has_named_port = False

    async def keep(self) -> None:
        """List strongSwan's connections periodically and after each change, until cancelled."""
        while True:
            self._changed = trio.Event()
            began_s = trio.current_time()
            self._error = await self._look()
            calm_s = max(_CALM_S, _DEBOUNCE_FACTOR * (trio.current_time() - began_s))
            self._wake_tasks()
            with trio.move_on_after(LOOK_INTERVAL_S):
                await self._changed.wait()
                await trio.sleep(calm_s)

    async def hear(self, received: trio.MemoryReceiveChannel[IkeDatagram]) -> None:
        """Process packets from gateways, until cancelled."""
        async for arrived in batches(received):
            # Process every packet (`any` must not short-circuit), then wake the other tasks once.
            heard = [self._keeper.hear(each.source, each.data, now_ns=waking_ns()) for each in arrived]
            if any(heard):
                self._wake_tasks()

    async def send(self) -> None:
        """Send keepalives and ticket messages as they become due, until cancelled."""
        while True:
            self._is_replanned = trio.Event()
            for due in tuple(self._keeper.take_due(waking_ns())):
                await self._send(due)
            deadline_ns = self._keeper.next_deadline_ns()
            async with trio.open_nursery() as nursery:
                if deadline_ns is not None:
                    nursery.start_soon(self._cancel_at, deadline_ns, nursery.cancel_scope)
                await self._is_replanned.wait()
                nursery.cancel_scope.cancel()

    async def tell(self) -> None:
        """Log status changes and update the status file, until cancelled."""
        while True:
            await self._has_news.wait()
            self._has_news = trio.Event()
            self._report(self._error)
            await trio.sleep(_CALM_S)

    async def look_again(self) -> None:
        """Trigger a new listing of the connections."""
        self._changed.set()

    async def watch(self) -> None:
        """Subscribe to strongSwan's connection events and trigger a listing on each, until cancelled."""
        while True:
            with suppress(IkeDaemonError):
                events = await ViciConnection.connect(self._settings.vici_path, timeout_ns=_VICI_TIMEOUT_NS)
                try:
                    for event in _EVENTS:
                        # Older strongSwan releases lack some of these events.
                        with suppress(CharonRefusedError):
                            await events.register([event])
                    self._changed.set()
                    while True:
                        await events.next_event()
                        self._changed.set()
                finally:
                    events.close()
            self._changed.set()
            await trio.sleep(_RETRY_S)

    async def resolve(self) -> None:
        """Resolve the configured gateway names periodically, until cancelled."""
        found: dict[str, tuple[IpAddress, ...]] = {}
        while self._settings.gateways:
            wait_s = _RESOLVE_INTERVAL_S
            for name in self._settings.gateways:
                try:
                    answers = await trio.socket.getaddrinfo(name, None, type=socket.SOCK_DGRAM)
                except OSError as error:
                    # Keep the addresses from the last successful lookup.
                    logger.warning("cannot resolve %s: %s", name, error)
                    wait_s = LOOK_INTERVAL_S
                else:
                    texts = dict.fromkeys(str(answer[4][0]).partition("%")[0] for answer in answers)
                    found[name] = tuple(map(ip_address, texts))
            self._keeper.name(
                address for of_name in found.values() for address in of_name if may_be_gateway(address)
            )
            self._changed.set()
            await trio.sleep(wait_s)

    def say_goodbye(self) -> None:
        """Delete the status file on exit, since the pinholes are no longer kept open."""
        with suppress(OSError):
            self._settings.status_file.unlink(missing_ok=True)

    async def _look(self) -> str:
        """List strongSwan's connections for the keeper. Return an error message, or an empty string."""
        found: list[Connection] = []
        outgoing: set[str] = set()
        try:
            await self._commands.stream(
                "list-conns", "list-conn", {}, lambda body: outgoing.update(outgoing_in(message_of(body)))
            )
            await self._commands.stream(
                "list-sas",
                "list-sa",
                {},
                lambda body: found.extend(connections_in(message_of(body), outgoing=outgoing)),
            )
        except IkeDaemonError as error:
            self._keeper.see(())
            return str(error)
        self._keeper.see(with_present_addresses(found, look=present_address))
        await self._ask_for_keys()
        if not self._has_named_port:
            for connection in found:
                self._check_port(connection.local.port)
        return ""

    async def _ask_for_keys(self) -> None:
        tickets = self._keeper.tickets
        for connection in tuple(tickets.without_key()):
            key, reason = None, ""
            try:
                key = await self._keys.key_of(connection.keepalive.esp_spi, connection.gateway.address)
            except KernelError as error:
                reason = str(error)
            tickets.take_key(connection, key, reason=reason)

    def _wake_tasks(self) -> None:
        """Wake the tasks that send packets and report status."""
        self._is_replanned.set()
        self._has_news.set()

    async def _cancel_at(self, deadline_ns: int, scope: trio.CancelScope) -> None:
        await self._timer.wait_until(deadline_ns)
        scope.cancel()

    def _check_port(self, port: int) -> None:
        if port not in (_IKE_PORT, self._settings.port):
            self._has_named_port = True
            logger.warning(
                "strongSwan uses local port %d, so the client agent does not receive the gateways' "
                "answers: set `port = %d` in %s, and restart the agent",
                port,
                port,
                CLIENT_FILE,
            )

    async def _send(self, due: AgentDatagram) -> None:
        is_marked = due.source.port in (_IKE_PORT, self._settings.port)
        try:
            await self._sockets.send(
                source=due.source,
                destination=due.destination,
                # IkeSockets adds the non-ESP marker only on the configured NAT-T port.
                data=due.data if is_marked else NON_ESP_MARKER + due.data,
            )
        except KernelError as error:
            self._keeper.retry(due, now_ns=waking_ns())
            self._send_failures.add("pinhole keepalive or ticket", due.destination, error)
        for report in self._send_failures.take_due(now_s=time.monotonic()):
            logger.error("%s: %s (packets: %d)", report.event, report.detail, report.count)

    def _report(self, error: str) -> None:
        report = ClientReport(
            connections=tuple(
                ConnectionReport(
                    name=connection.name,
                    gateway=str(connection.gateway.address),
                    others=tuple(map(str, others)),
                    answer=answer,
                    ticket=ticket.status,
                    taker="" if ticket.at is None else str(ticket.at),
                    reason=ticket.reason,
                )
                for connection, others, answer, ticket in self._keeper.outlook()
            ),
            error=error,
            written_s=time.monotonic(),
        )
        said = tuple(sentences(report))
        for line in said:
            if line not in self._said:
                logger.info("%s", line)
        self._said = said
        self._keep_status(report)

    def _keep_status(self, report: ClientReport) -> None:
        file = self._settings.status_file
        try:
            file.parent.mkdir(mode=0o755, exist_ok=True)
            replace_file(file, msgspec.json.encode(report))
        except OSError as error:
            if self._is_status_kept:
                logger.warning(
                    "cannot write %s, so `gossipsa client status` is not updated: %s", file, error.strerror
                )
            self._is_status_kept = False
        else:
            self._is_status_kept = True


async def _end_on_signal(everything: trio.CancelScope) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async for _ in signals:
            everything.cancel()
            return
