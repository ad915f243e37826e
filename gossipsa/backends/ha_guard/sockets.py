"""Lists the sockets bound to a UDP port, and prevents port sharing. Source: proc_net(5), socket(7)."""

import pwd
import socket
import struct
from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address
from pathlib import Path

from gossipsa.config_files.input_files import path_exists
from gossipsa.identifiers import Endpoint

_TABLES = Path("/proc/thread-self/net")
_LOCAL, _REMOTE, _UID = 1, 2, 7


@dataclass(frozen=True, slots=True, kw_only=True)
class UdpSocket:
    """A bound UDP socket. IPv4-mapped addresses are given as IPv4."""

    local: Endpoint
    remote: Endpoint
    """Port 0 if the socket is not connected."""
    uid: int

    def covers(self, end: Endpoint) -> bool:
        """True if the socket is bound to this endpoint, directly or by a wildcard address."""
        address = self.local.address
        return self.local.port == end.port and (address.is_unspecified or address == end.address)

    def __str__(self) -> str:
        try:
            return f"{self.local} (user {pwd.getpwuid(self.uid).pw_name})"
        except KeyError:
            return f"{self.local} (uid {self.uid})"


def udp_sockets(port: int, *, versions: tuple[int, ...] = (4, 6)) -> list[UdpSocket]:
    """Return the sockets of these IP versions that are bound to a port. Raises OSError."""
    found = []
    wanted = f":{port:04X}"
    for version in versions:
        table = _TABLES / ("udp" if version == 4 else "udp6")
        if version == 6 and not path_exists(table):
            continue
        for fields in (line.split() for line in table.read_text().splitlines() if wanted in line):
            if fields[_LOCAL].endswith(wanted):
                local, remote = _endpoint(fields[_LOCAL]), _endpoint(fields[_REMOTE])
                found.append(UdpSocket(local=local, remote=remote, uid=int(fields[_UID])))
    return found


def make_exclusive(bound: socket.socket) -> None:
    """Prevent further binds to a socket's address. systemd sets SO_REUSEADDR, which allows them for UDP."""
    for option in (socket.SO_REUSEADDR, socket.SO_REUSEPORT):
        bound.setsockopt(socket.SOL_SOCKET, option, 0)


def _endpoint(text: str) -> Endpoint:
    """Parse an endpoint whose address is printed as 32-bit words in host byte order."""
    words, _, port = text.partition(":")
    address = ip_address(
        b"".join(struct.pack("=I", int(words[at : at + 8], 16)) for at in range(0, len(words), 8))
    )
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    return Endpoint(address, int(port, 16))
