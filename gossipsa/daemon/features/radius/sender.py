"""Delivers accounting requests, and retries them until a server has answered."""

import socket
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count

import trio
from trio.lowlevel import ParkingLot

from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.radius.packet import (
    NO_AUTHENTICATOR,
    PACKET_BYTES_MAX,
    Code,
    Packet,
    RadiusFormatError,
    StatusType,
    decode_packet,
)
from gossipsa.daemon.features.radius.servers import Server
from gossipsa.daemon.features.radius.session import Request
from gossipsa.identifiers import IpAddress

WAITING_MAX = 131_072
_WORKERS = 16
_TIMEOUTS_S = (2.0, 3.0)
"""The wait after each transmission to one server."""
_RETRY_S = 5.0
_GIVE_UP_S = 86_400.0

_Key = tuple[bytes, bool]
"""A session's attributes, and whether the request is its Start."""


class AccountingSender:
    """A queue of requests. A session's newer Interim-Update or Stop replaces its waiting Interim-Update.

    Attributes:
        counts: requests that were `answered` or `dropped`, and attempts that went `unanswered`.
        problem: why the last attempt failed; empty if it succeeded or nothing is waiting.
    """

    def __init__(self, servers: Callable[[], Sequence[Server]], *, report: Callable[[Report], None]) -> None:
        self._servers = servers
        self._report = report
        self._waiting: dict[_Key, Request] = {}
        self._in_flight: dict[_Key, Request] = {}
        self._idle = ParkingLot()
        self._identifiers = count()
        self._failed_s: dict[IpAddress, float] = {}
        """When each server last failed to answer. Such servers are tried last, until they answer again."""
        self.counts: Counter[str] = Counter()
        self.problem = ""

    def __len__(self) -> int:
        return len(self._waiting) + len(self._in_flight)

    def unanswered(self) -> list[Request]:
        return list((self._in_flight | self._waiting).values())

    def submit(self, request: Request) -> None:
        """Queue a request. Never blocks."""
        if len(self._waiting) >= WAITING_MAX:
            self._drop(f"{WAITING_MAX} requests are waiting")
            return
        self._waiting[request.session.attributes, request.status is StatusType.START] = request
        self._idle.unpark()

    async def run(self) -> None:
        """Send until cancelled."""
        async with trio.open_nursery() as nursery:
            for _ in range(_WORKERS):
                nursery.start_soon(self._work)

    async def _work(self) -> None:
        while True:
            while (
                key := next((each for each in self._waiting if each not in self._in_flight), None)
            ) is None:
                await self._idle.park()
            request = self._in_flight[key] = self._waiting.pop(key)
            if await self._deliver(request):
                self.counts["answered"] += 1
            elif request.delay_s(time.time()) > _GIVE_UP_S:
                self._drop("no server has answered for a day")
            else:
                self.counts["unanswered"] += 1
                await trio.sleep(_RETRY_S)
                self._waiting.setdefault(key, request)
            del self._in_flight[key]
            if not self:
                self.problem = ""

    async def _deliver(self, request: Request) -> bool:
        choices = [(server, address) for server in self._servers() for address in server.addresses]
        problem = "charon's configuration names no RADIUS server that can be resolved"
        for server, address in sorted(choices, key=lambda choice: self._failed_s.get(choice[1], 0.0)):
            try:
                await self._exchange(request, server, address)
            except OSError as error:
                problem = f"{address} port {server.acct_port}: {error.strerror or error}"
                self._failed_s[address] = time.time()
            else:
                self._failed_s.pop(address, None)
                self.problem = ""
                return True
        if not self.problem:
            self._report(Report(event="radius-unanswered", detail=problem))
        self.problem = problem
        return False

    async def _exchange(self, request: Request, server: Server, address: IpAddress) -> None:
        """Send a request to one server, and wait for its authentic response. Raises OSError."""
        identifier, attributes = next(self._identifiers) % 256, request.attributes(time.time())
        packet = Packet(Code.ACCOUNTING_REQUEST, identifier, NO_AUTHENTICATOR, attributes)
        packet = packet.signed(server.secret)
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        with trio.socket.socket(family, socket.SOCK_DGRAM) as link:
            if server.source:
                await link.bind((server.source, 0))
            await link.connect((str(address), server.acct_port))
            for timeout_s in _TIMEOUTS_S:
                await link.send(packet.encode())
                with trio.move_on_after(timeout_s):
                    while not _is_response(await link.recv(PACKET_BYTES_MAX), packet, server):
                        pass
                    return
        raise TimeoutError("no response")

    def _drop(self, why: str) -> None:
        self.counts["dropped"] += 1
        self._report(Report(event="radius-request-dropped", detail=why))


def _is_response(data: bytes, request: Packet, server: Server) -> bool:
    with suppress(RadiusFormatError):
        packet = decode_packet(data)
        is_match = (packet.code, packet.identifier) == (Code.ACCOUNTING_RESPONSE, request.identifier)
        return is_match and packet.is_signed(server.secret, request.authenticator)
    return False
