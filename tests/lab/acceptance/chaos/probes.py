"""One-way UDP probes through the tunnels. A ping would make a client that only receives send replies."""

import contextlib
import functools
import itertools
import math
import os
import re
import socket
import struct
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tests.lab.acceptance.chaos.devices import Device, Twins
from tests.lab.acceptance.chaos.downloads import Download
from tests.lab.acceptance.chaos.layouts import SERVER_6
from tests.lab.acceptance.chaos.record import Lag
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import shell
from tests.lab.namespaces import socket_in

UP, DOWN = "to the server", "from the server"
_PORT = 7000
_SO_RCVBUFFORCE, _SO_TIMESTAMPNS = 33, 35
_TIMESPEC = struct.Struct("=qq")
_LATE_S = 0.5
"""A probe that takes longer, for example in a router's ARP queue, counts as lost. So that a stall of the
lab cannot separate a client from its twin, a client's time is counted in rounds, and a twin gets half."""
_READ_EVERY, _LAST_ROUNDS = 50, 10


class Probes:
    """In each round, a client and its twin get the same probes. Runs from its construction until `stop`.

    In transport mode, the server is an application that runs on each of the `gateways`.
    """

    def __init__(
        self, clients: Mapping[str, Twins], server: str, gateways: Sequence[Gateway], *, interval_s: float
    ) -> None:
        self._gateways = gateways if any(each.client.user.is_transport for each in clients.values()) else ()
        self._applications: dict[Gateway, tuple[int, socket.socket]] = {}
        """Each with the inode of its namespace, which a reboot replaces."""
        self.connected: set[str] = set()
        """The clients to probe."""
        self._clients, self._server, self._interval_s = clients, server, interval_s
        sources = {
            "server": "",
            **{each.name: each.site_address() for twins in clients.values() for each in twins},
        }
        self._sockets = {name: socket_in(name, functools.partial(_listen, sources[name])) for name in sources}
        self.broken_downloads: set[str] = set()
        """The clients that lost a download which their twins kept."""
        self._downloads: dict[Device, Download] = {}
        self._lock = threading.Lock()
        self._rounds_s: list[float] = []
        self._arrived: dict[tuple[str, str], set[int]] = defaultdict(set)
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def is_answered(self, device: Device) -> bool:
        """Tell whether a ping through its tunnel gets a reply."""
        ping = f"ping -c 3 -W 1 -I {device.address} {self._server_of(device)} || true"
        return "bytes from" in shell(ping, namespace=device.name)

    def start_download(self, device: Device) -> bool:
        with contextlib.suppress(OSError):
            self._downloads[device] = Download(device, self._server_of(device))
        return device in self._downloads

    def end_downloads(self, names: Sequence[str]) -> None:
        with self._lock:
            for name in names:
                downloads = [
                    self._downloads.pop(each) for each in self._clients[name] if each in self._downloads
                ]
                if [each.is_broken for each in downloads] == [True, False]:
                    self.broken_downloads.add(name)
                for each in downloads:
                    each.close()

    def stop(self) -> None:
        self.end_downloads(list(self._clients))
        self._stopping.set()
        self._thread.join()
        self._rounds_s.append(time.time())
        time.sleep(_LATE_S)
        for name in self._sockets:
            self._receive(name)
        for _, each in self._applications.values():
            self._receive("server", each)

    def close(self) -> None:
        """Call it after the captures: a late probe would draw an ICMP error, which quotes it in the clear."""
        for each in (*self._sockets.values(), *(it for _, it in self._applications.values())):
            each.close()

    def lags(self) -> Iterator[Lag]:
        for (name, twins), direction in itertools.product(self._clients.items(), (UP, DOWN)):
            own, twin = (self._arrived[each.name, direction] for each in twins)
            for times in missed_spans(self._rounds_s, own, twin):
                yield Lag(name, direction, *times, has_ended=self._rounds_s[max(own, default=0)] >= times[1])

    def is_any_behind(self) -> bool:
        """Tell whether a client has lost all of the last probes in a direction, unlike its twin."""
        last = range(len(self._rounds_s))[-_LAST_ROUNDS:]
        for name in self._sockets:
            self._receive(name)
        return any(
            [self._arrived[each.name, direction].isdisjoint(last) for each in twins] == [True, False]
            for twins, direction in itertools.product(self._clients.values(), (UP, DOWN))
        )

    def uncompared(self) -> list[str]:
        """Name each client and direction in which neither twin received one of the last probes."""
        last = range(len(self._rounds_s))[-_LAST_ROUNDS:]
        found = []
        for name, direction in itertools.product(sorted(self.connected), (UP, DOWN)):
            newest = max(max(self._arrived[each.name, direction], default=0) for each in self._clients[name])
            if newest not in last:
                found.append(f"{name} {direction} for {self._rounds_s[-1] - self._rounds_s[newest]:.1f} s")
        return found

    def _run(self) -> None:
        # On Linux this applies to one thread. Real clients do not wait for a gateway's processor either.
        os.nice(-15)
        for number in itertools.count():
            self._rounds_s.append(time.time())
            self._run_applications()
            for name in sorted(self.connected):
                self._send(self._clients[name], number)
            with self._lock:
                for download in list(self._downloads.values()):
                    download.advance()
            for name in ("server", *list(self._sockets)[number % _READ_EVERY :: _READ_EVERY]):
                self._receive(name)
            if self._stopping.wait(max(0.0, self._rounds_s[-1] + self._interval_s - time.time())):
                return

    def _run_applications(self) -> None:
        for gateway in (each for each in self._gateways if each.is_up):
            known, application = self._applications.get(gateway, (0, None))
            if application:
                self._receive("server", application)
            if (inode := os.stat(f"/run/netns/{gateway.name}").st_ino) != known:
                shell(f"nft -f - <<END\n{_firewall()}END", namespace=gateway.name)
                self._applications[gateway] = inode, socket_in(gateway.name, functools.partial(_listen, ""))
                if application:
                    application.close()

    def _server_of(self, device: Device) -> str:
        if device.user.is_transport:
            return device.user.server
        return SERVER_6 if device.user.is_ipv6 else self._server

    def _send(self, twins: Twins, number: int) -> None:
        habit, is_asleep = twins.client.habit, twins.client.is_asleep
        for device in twins:
            probe = f"{device.name} {number}".encode()
            if habit == "talk" and not is_asleep:
                with contextlib.suppress(OSError):
                    self._sockets[device.name].sendto(probe, _endpoint(self._server_of(device)))
            if habit != "idle" and device.user.is_transport:
                self._send_from_holders(probe, device)
            elif habit != "idle":
                self._sockets["server"].sendto(probe, _endpoint(device.address))

    def _send_from_holders(self, probe: bytes, device: Device) -> None:
        """The kernel refuses a source address that the gateway does not have."""
        source = socket.inet_pton(socket.AF_INET6, _endpoint(device.user.server)[0]) + bytes(4)
        for gateway, (_, application) in self._applications.items():
            if gateway.is_up:
                with contextlib.suppress(OSError):
                    ancillary = [(socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, source)]
                    application.sendmsg([probe], ancillary, 0, _endpoint(device.address))

    def _deadline_s(self, name: str, number: int) -> float:
        if name.endswith("-twin"):
            return self._rounds_s[number] + _LATE_S / 2
        due = number + math.ceil(_LATE_S / self._interval_s)
        return self._rounds_s[due] if due < len(self._rounds_s) else math.inf

    def _receive(self, receiver: str, application: socket.socket | None = None) -> None:
        with contextlib.suppress(BlockingIOError):
            while True:
                probe, ancillary, _, _ = (application or self._sockets[receiver]).recvmsg(
                    64, socket.CMSG_SPACE(_TIMESPEC.size)
                )
                seconds, nanoseconds = _TIMESPEC.unpack(ancillary[0][2])
                name, number = probe.decode().split()
                is_in_time = seconds + nanoseconds / 1e9 < self._deadline_s(name, int(number))
                if is_in_time and receiver in (name, "server"):
                    self._arrived[name, DOWN if receiver == name else UP].add(int(number))


def missed_spans(
    rounds_s: Sequence[float], own: set[int], twin: set[int]
) -> Iterator[tuple[float, float, float]]:
    """Yield start, end and total duration of the rounds that only the twin received, for each outage.

    Args:
        rounds_s: when each round began, and then when the last one ended.
        own, twin: the rounds whose probes arrived.
    """
    for has_arrived, numbers in itertools.groupby(sorted(own | twin), own.__contains__):
        if not has_arrived:
            spans = [(rounds_s[each], rounds_s[each + 1]) for each in numbers]
            yield spans[0][0], spans[-1][1], round(sum(end - start for start, end in spans), 2)


def _endpoint(address: str) -> tuple[str, int]:
    return f"::ffff:{address}" if "." in address else address, _PORT


def _firewall() -> str:
    """Return the manual's rules for an application in transport mode, whose port there is `_PORT`."""
    page = (Path(__file__).parents[4] / "docs/client-routes.md").read_text()
    return re.findall(r"(?ms)^table inet application .*?^}\n", page)[0]


def _listen(address: str) -> socket.socket:
    made = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    made.setblocking(False)
    made.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 4 << 20)
    made.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    made.bind(_endpoint(address))
    return made
