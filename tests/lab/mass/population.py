"""Runs synthetic clients in one thread, each at its own address and port.

A fifth send traffic, another fifth check liveness, a tenth sleep, and the others only answer. Each client
that is awake rekeys once an hour.
"""

import heapq
import socket
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from ipaddress import IPv4Address, ip_network
from itertools import count, pairwise

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.header import NON_ESP_MARKER
from tests.lab import topology
from tests.lab.mass.client import Client
from tests.lab.mass.packets import UDP_HEADERS, datagram
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_NETWORK = ip_network("10.128.0.0/14")
_LIVENESS_S, _REKEY_S = 30.0, 3_600.0
_SLEEP_S = 300.0
"""After a longer sleep, the gateway's DPD would end the sessions, with or without gossipsa."""
_WAITS_S = tuple(4 * 1.8**each for each in range(6))
"""strongSwan's retransmissions. It gives up after 165 s."""
_CONNECTING_AT_ONCE = 32
_SAMPLE, _SAMPLE_INTERVAL_S = 20, 0.1
_TURN_S, _IMPATIENT_S = 0.01, 0.05
_ETH_P_IP, _SO_RCVBUFFORCE, _SO_SNDBUFFORCE = 0x0800, 33, 32


class Population:
    """Attributes:
    sample: the clients that ping ten times a second while `is_sampling`, to measure outages.
    traffic_interval_s: between the pings of the other active clients. They share the gateways' processor.
    """

    def __init__(
        self, size: int, gateway: str, *, all_follow: bool, fits: Callable[[str], bool] = bool
    ) -> None:
        """`fits` chooses among the clients' possible addresses."""
        addresses = (each for each in _NETWORK.hosts() if fits(str(each)))
        there = Endpoint(IPv4Address(gateway), 4500)
        self.clients = [
            Client(
                Endpoint(next(addresses), 1024 + at),
                there,
                self._send,
                is_strongswan=all_follow or at % 3 > 0,
            )
            for at in range(size)
        ]
        self._by_address = {each.endpoint.address.packed: each for each in self.clients}
        self.active = self.clients[::5]
        self.sample = self.active[:: -max(1, len(self.active) // _SAMPLE)]
        self.asleep: set[Client] = set()
        self._deaf_until_s = 0.0
        self.traffic_interval_s, self.is_sampling = 10.0, False
        self._replies_s: dict[Client, list[float]] = defaultdict(list)
        self._asked_s: dict[Client, float] = {}
        self._exchanges: list[tuple[float, float]] = []
        self._unconnected: deque[Client] = deque()
        self._new: deque[tuple[float, Callable]] = deque()
        self._now_s, self._is_closed = time.time(), False
        # The host has none of the addresses, so its kernel ignores the packets.
        topology.in_namespace(
            topology.ROUTER, ["ip", "route", "add", str(_NETWORK), "via", topology.BYSTANDER.address]
        )
        self._in, self._out = (
            socket_in(topology.BYSTANDER.name, partial(socket.socket, *kind))
            for kind in (
                (socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_IP)),
                (socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW),
            )
        )
        self._in.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 32 << 20)
        self._out.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 32 << 20)
        self._running = ThreadPoolExecutor(1).submit(self._run)

    def close(self) -> None:
        self._is_closed = True
        self._running.result()

    def wait(self, condition: Callable[[], object], what: str, *, interval_s: float = 0.5) -> None:
        """Like `wait_until`, but raises the exception that has ended the clients' thread."""
        wait_until(
            lambda: self._running.result() if self._running.done() else condition(),
            timeout_s=200 + len(self.clients) / 20,
            what=what,
            interval_s=interval_s,
        )

    def connect(self, clients: Sequence[Client]) -> None:
        self._unconnected += clients
        for _ in range(_CONNECTING_AT_ONCE):
            self._after(0, self._connect_next)
        self.wait(lambda: all(each.virtual_ip for each in reversed(clients)), "connections", interval_s=0.1)

    def every(self, interval_s: float, action: Callable[[], None]) -> None:
        """Repeat an action in the clients' thread."""

        def repeat() -> None:
            action()
            self._after(interval_s, repeat)

        self._after(0, repeat)

    def begin_habits(self) -> None:
        self.asleep, self._deaf_until_s = set(self.clients[2::10]), time.time() + _SLEEP_S
        for clients, habit, period_s in (
            (self.active, self._keep_pinging, self.traffic_interval_s),
            (self.clients[1::5], self._keep_checking, _LIVENESS_S),
            (self.clients, self._keep_rekeying, _REKEY_S),
        ):
            for at, client in enumerate(clients):
                # The golden ratio spreads them evenly, and not in the order of their takeover.
                self._after(at * 0.6180339 % 1 * period_s, partial(habit, client, at * 0.6180339 % 1))
        self.every(_SAMPLE_INTERVAL_S, self._sample)

    @contextmanager
    def pinging(self, client: Client) -> Iterator[None]:
        """Have one client ping ten times a second."""
        before, self.sample, self.is_sampling = self.sample, [client], True
        yield
        self.sample, self.is_sampling = before, False

    def rekey_impatiently(self, clients: Sequence[Client]) -> None:
        """Have the clients rekey, and repeat their requests often enough to meet each step of an import."""

        def repeat(client: Client, rekeys: int) -> None:
            if client.own_rekeys == rekeys and not client.is_lost:
                if client.request:
                    client.transmit()
                elif client.may_rekey:
                    self._ask(client, client.rekey)
                self._after(_IMPATIENT_S, partial(repeat, client, rekeys))

        for at, client in enumerate(clients):
            self._after(at / len(clients), partial(repeat, client, client.own_rekeys))

    def roll_call(self) -> int:
        """Wake all clients, and return how many lack traffic or their IKE_SA."""
        began_s, spread_s = time.time(), len(self.clients) / 200

        def call(client: Client, tries: int) -> None:
            self.asleep.discard(client)
            if not tries:
                self._ask(client, client.check_liveness)
            if not self.first_reply_s(client, began_s):
                client.ping()
                self._after(2, partial(call, client, tries + 1))

        def missing() -> int:
            waiting = {each for each, at_s in self._asked_s.copy().items() if at_s < began_s + spread_s + 1}
            return sum(
                it.is_lost or it in waiting or not self.first_reply_s(it, began_s) for it in self.clients
            )

        for at, client in enumerate(self.clients):
            self._after(at / len(self.clients) * spread_s, partial(call, client, 0))
        time.sleep(spread_s + 1)
        self.wait(
            lambda: not missing() or time.time() > began_s + spread_s + sum(_WAITS_S),
            "the roll call",
            interval_s=2,
        )
        return missing()

    def first_reply_s(self, client: Client, after_s: float) -> float | None:
        return next((each for each in self._replies_s[client] if each > after_s), None)

    def silence_s(self, client: Client, since_s: float) -> float:
        """The longest time without a reply, until now."""
        replies_s = [each for each in self._replies_s[client] if each > since_s]
        return max(end - start for start, end in pairwise([since_s, *replies_s, time.time()]))

    def waits_s(self, since_s: float) -> list[float]:
        """How long IKE requests have waited, including the unanswered ones, in ascending order."""
        exchanges = [*self._exchanges, *((each, time.time()) for each in self._asked_s.copy().values())]
        return sorted(end - start for start, end in exchanges if end > since_s) or [0.0]

    def _after(self, delay_s: float, action: Callable) -> None:
        self._new.append((self._now_s + delay_s, action))

    def _connect_next(self) -> None:
        if self._unconnected:
            client = self._unconnected.popleft()
            self._ask(client, client.connect)

    def _keep_pinging(self, client: Client, phase: float) -> None:
        client.ping()
        interval_s = self.traffic_interval_s
        delay_s = (phase * interval_s - self._now_s) % interval_s
        self._after(delay_s or interval_s, partial(self._keep_pinging, client, phase))

    def _keep_checking(self, client: Client, phase: float) -> None:
        self._ask(client, client.check_liveness)
        self._after(_LIVENESS_S, partial(self._keep_checking, client, phase))

    def _keep_rekeying(self, client: Client, phase: float) -> None:
        if client.may_rekey and client not in self.asleep:
            self._ask(client, client.rekey)
        self._after(_REKEY_S, partial(self._keep_rekeying, client, phase))

    def _sample(self) -> None:
        for client in self.sample if self.is_sampling else ():
            client.ping()

    def _ask(self, client: Client, begin: Callable) -> None:
        if client not in self._asked_s:
            self._asked_s[client] = self._now_s
            begin()
            self._after(_WAITS_S[0], partial(self._retransmit, client, self._now_s, 1))

    def _retransmit(self, client: Client, asked_s: float, tries: int) -> None:
        if self._asked_s.get(client) != asked_s:
            return
        if tries == len(_WAITS_S):
            client.is_lost = True
        else:
            client.transmit()
            self._after(_WAITS_S[tries], partial(self._retransmit, client, asked_s, tries + 1))

    def _send(self, client: Client, to: Endpoint, data: bytes) -> None:
        self._out.sendto(datagram(client.endpoint, to, data), (topology.BYSTANDER.router_address, 0))

    def _receive(self, packet: bytes) -> None:
        _, _, protocol, source, destination, port, _, _ = UDP_HEADERS.unpack_from(packet)
        client, data = self._by_address.get(destination), packet[UDP_HEADERS.size :]
        if client is None or protocol != socket.IPPROTO_UDP:
            return
        if client in self.asleep and self._now_s < self._deaf_until_s:
            return
        if data.startswith(NON_ESP_MARKER):
            client.receive_ike(data[len(NON_ESP_MARKER) :], Endpoint(IPv4Address(source), port))
            if client.request is None and client in self._asked_s:
                self._exchanges.append((self._asked_s.pop(client), self._now_s))
                if client.replaced:
                    self._ask(client, client.delete_replaced)
                self._connect_next()
        elif client.receive_esp(data):
            self._replies_s[client].append(self._now_s)

    def _run(self) -> None:
        due, serials = [], count()
        while not self._is_closed:
            time.sleep(_TURN_S)
            self._now_s = time.time()
            with suppress(BlockingIOError):
                for _ in range(256):
                    self._receive(self._in.recv(2_048, socket.MSG_DONTWAIT))
            while self._new:
                at_s, action = self._new.popleft()
                heapq.heappush(due, (at_s, next(serials), action))
            while due and due[0][0] <= self._now_s:
                heapq.heappop(due)[2]()
