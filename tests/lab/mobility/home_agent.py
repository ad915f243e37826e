"""A stand-in for a home agent: acknowledges binding updates, and tells the kernel where the mobile node is.

    python -m tests.lab.mobility.home_agent --output FILE [--admin-socket PATH] [--repeat-ms N]

With `--admin-socket`, it attaches each binding to the node's gossipsa client, and installs the bindings of
clients that arrive. It forwards nothing to mobile nodes; `--repeat-ms` repeats each acknowledgement instead,
to show whether a node is reachable.

Runs until SIGTERM. Each new binding is added to the file at once: the time, the home address, the agent's
address, the care-of address, and whether it came from an `update` or an `attachment`.
"""

import argparse
import contextlib
import json
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import NamedTuple

from gossipsa.api import AdminClient, Client, DaemonRefusedError, DaemonUnreachableError, Left, Snapshot
from tests.lab.mobility import headers

_RECEIVE_PACKET_INFO, _PACKET_INFO = 49, 50
"""IPV6_RECVPKTINFO and IPV6_PKTINFO."""
_ADDRESS_BYTES = 16
_ATTACHMENT = "mip6.binding"


class Binding(NamedTuple):
    home: str
    own: str
    care_of: str
    sequence: int


class BindingCache:
    """The bindings by home address. Two threads use it."""

    def __init__(self, output: Path, gossipsa: AdminClient | None) -> None:
        self._output = output
        self._gossipsa = gossipsa
        self._lock = threading.Lock()
        self.bindings: dict[str, Binding] = {}

    def register(self, binding: Binding) -> None:
        """Handle a binding update. Returns once the replicas have the binding, so it can be acknowledged."""
        self._install(binding, "update")
        if self._gossipsa is not None:
            # A home agent works without gossipsa, too.
            with contextlib.suppress(DaemonUnreachableError, DaemonRefusedError):
                for client in self._gossipsa.clients():
                    if f"{binding.home}/128" in client.networks:
                        self._gossipsa.attach(client, _ATTACHMENT, json.dumps(binding).encode())

    def follow(self, gossipsa: AdminClient) -> None:
        """Install the bindings of the clients that arrive, and forget those of the clients that leave."""
        for event in gossipsa.watch(reconnect=True):
            for client in event.clients if isinstance(event, Snapshot) else (event.client,):
                binding = _binding_of(client)
                if binding is not None and isinstance(event, Left):
                    self.bindings.pop(binding.home, None)
                elif binding is not None and binding.home not in self.bindings:
                    self._install(binding, "attachment")

    def _install(self, binding: Binding, source: str) -> None:
        with self._lock:
            known = self.bindings.get(binding.home)
            if known is None or known[:3] != binding[:3]:
                send_to(binding.own, binding.home, care_of=binding.care_of)
                with self._output.open("a") as written:
                    written.write(f"{json.dumps([time.time_ns(), *binding[:3], source])}\n")
            self.bindings[binding.home] = binding


def _binding_of(client: Client) -> Binding | None:
    value = client.attachments.get(_ATTACHMENT)
    return Binding(*json.loads(value)) if value is not None else None


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--admin-socket", type=Path)
    parser.add_argument("--repeat-ms", type=int)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    gossipsa = AdminClient(arguments.admin_socket) if arguments.admin_socket else None
    cache = BindingCache(arguments.output, gossipsa)
    if gossipsa is not None:
        threading.Thread(target=cache.follow, args=(gossipsa,), daemon=True).start()
    with headers.open_socket() as plain:
        plain.setsockopt(socket.IPPROTO_IPV6, _RECEIVE_PACKET_INFO, 1)
        while True:
            if not select.select([plain], [], [], arguments.repeat_ms and arguments.repeat_ms / 1000)[0]:
                for binding in tuple(cache.bindings.values()):
                    # The kernel refuses the packet while the client's SAs are blocked.
                    with contextlib.suppress(OSError):
                        acknowledge(plain, binding)
                continue
            data, ancillary, _, (home, *_) = plain.recvmsg(2048, 256)
            update = headers.decode_update(data)
            info = next((value for _, kind, value in ancillary if kind == _PACKET_INFO), None)
            if update is not None and info is not None:
                own = socket.inet_ntop(socket.AF_INET6, info[:_ADDRESS_BYTES])
                binding = Binding(home, own, str(update.care_of), update.sequence)
                cache.register(binding)
                acknowledge(plain, binding)


def acknowledge(plain: socket.socket, binding: Binding) -> None:
    """Answer from the address that was asked, on whatever interface leads to the node."""
    answer = headers.encode_acknowledgement(headers.BindingAcknowledgement(sequence=binding.sequence))
    source = socket.inet_pton(socket.AF_INET6, binding.own) + bytes(4)
    plain.sendmsg([answer], [(socket.IPPROTO_IPV6, _PACKET_INFO, source)], 0, (binding.home, 0))


def send_to(own: str, home: str, *, care_of: str) -> None:
    """Have the kernel send what is for a home address to where the mobile node is."""
    for action in ("delete", "add"):
        tail = f" mode ro coa {care_of}" if action == "add" else ""
        subprocess.run(
            ["ip", *f"xfrm state {action} src {own} dst {home} proto route2{tail}".split()],
            check=action == "add",
            capture_output=action == "delete",
        )


if __name__ == "__main__":
    main()
