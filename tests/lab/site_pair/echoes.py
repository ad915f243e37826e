"""Sends UDP echoes from the server through each tunnel, and watches the gateways' outer LAN."""

import selectors
import socket
import threading
import time
from collections import defaultdict
from contextlib import suppress
from functools import partial
from ipaddress import ip_address

from tests.lab.namespaces import socket_in

_IP_FREEBIND, _ETH_P_IP = 15, 0x0800
MARKER = b"inner:"
_FIRST_PORT = 20_000


class Echoes(threading.Thread):
    """Records times on the monotonic clock.

    Attributes:
        answered: by tunnel name and flow.
        clear: by tunnel name, when one of its IPv4 packets passed unencrypted.
        reused: by destination, when an ESP sequence number passed for the second time.
    """

    def __init__(self, tunnels, *, every_s):
        super().__init__(daemon=True)
        self.answered, self.clear, self.reused = defaultdict(list), defaultdict(list), defaultdict(list)
        self.is_sending = True
        self._every_s = every_s
        self._selector = selectors.DefaultSelector()
        self._senders, self._numbers = [], set()
        flows = [(each, flow) for each in tunnels for flow in (*each.flows, *each.forbidden)]
        for port, (tunnel, flow) in enumerate(flows, _FIRST_PORT):
            sender = self._bind("server", flow[0], 0, partial(self._note, self.answered[tunnel.name, flow]))
            self._senders.append(partial(sender.sendto, MARKER + tunnel.name.encode(), (flow[1], port)))
            self._bind(tunnel.peer, flow[1], port, lambda own: own.sendto(*own.recvfrom(256)))
        tap = socket_in("router", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
        tap.bind(("br0", _ETH_P_IP))
        self._selector.register(tap, selectors.EVENT_READ, self._watch)

    def run(self):
        due_s = 0.0
        while True:
            calls = [
                partial(key.data, key.fileobj) for key, _ in self._selector.select(due_s - time.monotonic())
            ]
            if time.monotonic() >= due_s:
                due_s = time.monotonic() + self._every_s
                calls += self._senders if self.is_sending else ()
            for call in calls:
                with suppress(OSError):
                    call()

    def _bind(self, namespace, address, port, on_readable):
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        bound = socket_in(namespace, lambda: socket.socket(family, socket.SOCK_DGRAM))
        bound.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
        bound.bind((address, port))
        bound.setblocking(False)
        self._selector.register(bound, selectors.EVENT_READ, on_readable)
        return bound

    def _note(self, times, sender):
        sender.recv(256)
        times.append(time.monotonic())

    def _watch(self, tap):
        packet = tap.recv(2048)
        if packet[9] == socket.IPPROTO_ESP:
            # The destination, the SPI and the sequence number.
            if packet[16:28] in self._numbers:
                self.reused[str(ip_address(packet[16:20]))].append(time.monotonic())
            self._numbers.add(packet[16:28])
        elif packet[9] != socket.IPPROTO_ICMP and MARKER in packet:
            self.clear[packet.partition(MARKER)[2].decode()].append(time.monotonic())
