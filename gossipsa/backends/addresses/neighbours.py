"""Announces on a LAN that an address has moved to this host, so that neighbours update their caches.

IPv4 uses gratuitous ARP, both as request and as reply, because systems differ in which one they accept (RFC
5227 section 3). IPv6 uses an unsolicited neighbour advertisement with the Override flag (RFC 4861 section
7.2.6).
"""

import errno
import socket
from contextlib import closing

from gossipsa.backends.packets.link import open_packet_socket, send_announcements
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress


class Announcer:
    """Keeps one packet socket, because closing it would block the event loop during a takeover."""

    def __init__(self) -> None:
        self._link: socket.socket | None = None

    def close(self) -> None:
        if self._link is not None:
            self._link.close()

    def announce(self, address: IpAddress, interface: int) -> None:
        """Send one announcement to all neighbours. Does nothing on a link without hardware addresses.

        Raises:
            KernelError: sending failed.
        """
        try:
            self._link = self._link or open_packet_socket()
            send_announcements(self._link, address, socket.if_indextoname(interface))
        except OSError as error:
            raise KernelError(
                f"cannot announce {address} on the LAN: {error.strerror}", errno=error.errno or errno.EIO
            ) from None


def announce(address: IpAddress, interface: int) -> None:
    """Like `Announcer.announce`, with a socket of its own. Blocks for milliseconds."""
    with closing(Announcer()) as announcer:
        announcer.announce(address, interface)
