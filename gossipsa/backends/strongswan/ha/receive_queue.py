"""Reads the fill level of charon's HA socket, to pace the sender. UDP has no flow control.

Source: Linux, Documentation/networking/proc_net_tcp.rst and net/ipv4/udp.c (udp4_format_sock).
"""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from gossipsa.identifiers import Endpoint

_READ_BYTES = 1 << 16


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueState:
    """A snapshot of a UDP socket's receive queue."""

    bytes: int
    """Memory used by queued datagrams; 0 if all have been read."""
    drops: int
    """Datagrams dropped because the queue was full, since the socket was created."""


class ReceiveQueue:
    """The queue of the socket bound to `local` and connected to `remote`, in this network namespace."""

    def __init__(self, *, local: Endpoint, remote: Endpoint, proc: Path = Path("/proc/self/net")) -> None:
        self._path = proc / ("udp" if local.address.version == 4 else "udp6")
        self._ends = f" {_hex(local)} {_hex(remote)} ".encode()

    def look(self) -> QueueState | None:
        """Return the state of the queue, or None if the socket does not exist or is not visible."""
        try:
            table = self._read()
        except OSError:
            return None
        at = table.find(self._ends)
        # local remote st tx:rx tr:when retransmits uid timeout inode ref pointer drops
        fields = table[at : table.find(b"\n", at)].split() if at >= 0 else []
        try:
            return QueueState(bytes=int(fields[3].partition(b":")[2], 16), drops=int(fields[11]))
        except ValueError, IndexError:
            return None

    def _read(self) -> bytes:
        """Read the table only up to the socket's line, since imports poll it every few milliseconds."""
        table = b""
        descriptor = os.open(self._path, os.O_RDONLY)
        try:
            while chunk := os.read(descriptor, _READ_BYTES):
                table += chunk
                at = table.find(self._ends)
                if at >= 0 and table.find(b"\n", at) >= 0:
                    break
        finally:
            os.close(descriptor)
        return table


def _hex(endpoint: Endpoint) -> str:
    """Format an endpoint as in /proc/net/udp, where the address is printed as 32-bit host integers."""
    packed = endpoint.address.packed
    words = (packed[at : at + 4] for at in range(0, len(packed), 4))
    return "".join(f"{int.from_bytes(word, sys.byteorder):08X}" for word in words) + f":{endpoint.port:04X}"
