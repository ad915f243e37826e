"""Very many clients in one process, on one socket, as if behind one address: SPIs tell them apart.

Arguments: packets a second of each client. Prints its port, and reads the name of a file with the clients
from standard input. Then they send. Further lines are questions, answered by one line of JSON each:
`moved` counts the clients that have moved. `saw GATEWAY STARTED KILLED ENDED` reports what they saw, with the
gateway that was killed and times in nanoseconds.
"""

import gc
import select
import socket
import sys
import time
from collections import Counter
from ipaddress import ip_address
from pathlib import Path

import msgspec

from gossipsa.cli.demo.analysis import Run, judge
from gossipsa.cli.demo.client import Client, Datagram
from gossipsa.identifiers import IKE_SPI_BYTES, ClientId, Endpoint
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.codec import Decoder
from tests.bench.takeover.figures import ClientsSaw

_BUFFER_BYTES = 16 << 20
_SO_RCVBUFFORCE = 33
_DATAGRAM_BYTES_MAX = 2_048
_AT_ONCE = 128
_GATHER_S = 0.002
_SPI_BYTES = 4
_SLACK_NS = 1_000_000_000

Offered = tuple[tuple[ClientId, ClientState], ...]
_DECODE = Decoder[Offered](Offered).decode


class Crowd:
    """The clients, their packets' rhythm, and who is meant by what arrives."""

    def __init__(self, udp: socket.socket, offered: Offered, *, interval_s: float) -> None:
        self._udp = udp
        self._interval_ns = round(interval_s * 1e9)
        self.clients = [Client(client=client, state=state) for client, state in offered]
        self.moved: set[ClientId] = set()
        self._by_spi: dict[bytes, Client] = {}
        for client, (_, state) in zip(self.clients, offered, strict=True):
            self._by_spi[state.ike_sa.spis.initiator] = client
            self._by_spi[state.children[0].outbound_spi.to_bytes(_SPI_BYTES, "big")] = client
        self._endpoints: dict[tuple[str, int], Endpoint] = {}
        self._addresses: dict[Endpoint, tuple[str, int]] = {}
        self._next = 0
        self._round_began_ns = time.monotonic_ns()
        self.refused_by_host = 0
        self.served_within_ns = 2 * self._interval_ns + _SLACK_NS

    def send_due(self) -> float:
        """Send what is due, evenly spread over the interval. Returns seconds until the next is."""
        now_ns = time.monotonic_ns()
        for _ in range(_AT_ONCE):
            due_ns = self._round_began_ns + self._interval_ns * self._next // len(self.clients)
            if due_ns > now_ns:
                return (due_ns - now_ns) / 1e9
            self._transmit(self.clients[self._next].next_packet())
            self._next += 1
            if self._next == len(self.clients):
                self._next = 0
                # Who could not keep up skips packets: real clients would make no bursts.
                following_ns = self._round_began_ns + self._interval_ns
                self._round_began_ns = max(following_ns, now_ns - self._interval_ns)
        return 0

    def receive_waiting(self) -> None:
        for _ in range(_AT_ONCE):
            try:
                data, address = self._udp.recvfrom(_DATAGRAM_BYTES_MAX)
            except BlockingIOError:
                return
            except ConnectionError:
                continue  # An ICMP error: the gateway that it was sent to is dead.
            source = self._endpoints.get(address)
            if source is None:
                source = self._endpoints[address] = Endpoint(ip_address(address[0]), address[1])
            is_ike = data.startswith(NON_ESP_MARKER)
            spi = data[_SPI_BYTES : _SPI_BYTES + IKE_SPI_BYTES] if is_ike else data[:_SPI_BYTES]
            client = self._by_spi.get(spi)
            if client is not None:
                answer = client.receive(data, source=source, now_ns=time.monotonic_ns())
                if answer is not None:
                    self._transmit(answer)
                if client.moves:
                    self.moved.add(client.client)

    def _transmit(self, datagram: Datagram) -> None:
        to = datagram.destination
        address = self._addresses.get(to)
        if address is None:
            address = self._addresses[to] = (str(to.address), to.port)
        try:
            self._udp.sendto(datagram.data, address)
        except OSError:
            self.refused_by_host += 1


def _answer(crowd: Crowd, question: str) -> object:
    if question.strip() == "moved":
        return len(crowd.moved)
    _, gateway, *times = question.split()
    address, _, port = gateway.rpartition(":")
    killed = Endpoint(ip_address(address), int(port))
    started_at_ns, killed_at_ns, ended_at_ns = map(int, times)
    run = Run(
        killed=killed,
        started_at_ns=started_at_ns,
        killed_at_ns=killed_at_ns,
        ended_at_ns=ended_at_ns,
        served_within_ns=crowd.served_within_ns,
    )
    verdict = judge([client.observation() for client in crowd.clients], run)
    answered_ns = [client.moves[0].at_ns for client in crowd.clients if client.moves]
    served_ns = [
        next((packet.at_ns for packet in client.packets if packet.gateway != run.killed), None)
        for client in crowd.clients
    ]
    return ClientsSaw(
        clients=len(crowd.clients),
        answered_ns=sorted(answered_ns),
        served_ns=sorted(each for each in served_ns if each is not None),
        failures=dict(Counter(failure.kind.value for failure in verdict.failures)),
        longest_silences_ns=sorted(each.length_ns for each in (*verdict.moved, *verdict.undisturbed)),
        packets=verdict.packets,
    )


def main() -> None:
    interval_s = 1 / float(sys.argv[1])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        try:
            udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        except PermissionError:
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        udp.bind(("127.0.0.1", 0))
        udp.setblocking(False)
        print(udp.getsockname()[1], flush=True)
        offered = _DECODE(Path(sys.stdin.readline().strip()).read_bytes())
        crowd = Crowd(udp, offered, interval_s=interval_s)
        # A collection would be measured as a silence of all gateways.
        gc.freeze()
        gc.disable()
        wait_s = 0.0
        while True:
            ready, _, _ = select.select((udp, sys.stdin), (), (), wait_s)
            if udp in ready:
                crowd.receive_waiting()
            if sys.stdin in ready:
                line = sys.stdin.readline()
                if not line:
                    return
                print(msgspec.json.encode(_answer(crowd, line)).decode(), flush=True)
            wait_s = crowd.send_due()
            if 0 < wait_s < _GATHER_S:
                # To wake up for each of ten thousand packets a second would cost more than they do.
                time.sleep(_GATHER_S)


if __name__ == "__main__":
    main()
