"""Takes a drill's replies to the standby where routers send the pools to a linked address.

A drill cannot move that address, because real clients depend on it. Its holder therefore gives the standby
what arrives for the synthetic client. That is wrong if the router's next hop is a fixed address of the
holder, and the frames look the same. But a router that has to forward a packet back onto the link of its
source names its next hop in an ICMP redirect (RFC 1812, 5.2.7.2), so the holder sends it such a packet. Not
every router answers, and an IPv6 redirect can name only a link-local next hop (RFC 4861, 8.2).
"""

import math
from collections.abc import Sequence
from contextlib import suppress

import trio

from gossipsa.daemon.features.drills.messages import Link
from gossipsa.daemon.features.drills.packets import build_discard, decode_redirect
from gossipsa.daemon.features.drills.tap import Captured, Tap
from gossipsa.identifiers import IpAddress

_ANSWER_S = 0.1
_QUIET_S = 25.0
"""After nine redirects to one host, Linux sends no more until it has had no cause for one for 20 s."""


class Routers:
    """Asks routers for their next hops, and remembers the wrong ones while a router limits its redirects."""

    def __init__(self) -> None:
        self._wrong: dict[IpAddress, tuple[IpAddress, float]] = {}
        """By destination: a fixed next hop, and when the router stopped answering; infinite if it has not."""

    async def next_hop(
        self, tap: Tap, reply: Captured, destination: IpAddress, linked: IpAddress, fixed: Sequence[IpAddress]
    ) -> IpAddress | None:
        """Return where the router that delivered a reply sends its destination; None if it does not say."""
        wrong, silent_s = self._wrong.pop(destination, (None, math.inf))
        if wrong is not None and 0 <= trio.current_time() - silent_s < _QUIET_S:
            self._wrong[destination] = wrong, silent_s
            return wrong
        # A router may not redirect a host to itself.
        for source in (linked, *fixed[:1]):
            if (found := await _ask(tap, reply, source, destination)) is not None:
                if found in fixed:
                    self._wrong[destination] = found, math.inf
                return found
        if wrong is not None and silent_s == math.inf:
            self._wrong[destination] = wrong, trio.current_time()
            return wrong
        return None


class HeldLink:
    """The holder's side of one drill, on the interface that has a linked address.

    Args:
        fixed: the addresses of that interface that do not move.

    Attributes:
        next_hop: the router's next hop for the synthetic client; None if it is not known.
    """

    def __init__(self, link: Link, *, fixed: Sequence[IpAddress], routers: Routers) -> None:
        self._link = link
        self._fixed = [each for each in fixed if each.version == link.address.version]
        self._routers = routers
        self._has_asked = False
        self.next_hop: IpAddress | None = None

    async def pass_on(self, tap: Tap, reply: Captured, client: IpAddress) -> IpAddress | None:
        """Give the standby a reply that would follow the linked address, and then return that address."""
        if not self._has_asked and client.version == self._link.address.version == 4:
            self._has_asked = True
            self.next_hop = await self._routers.next_hop(tap, reply, client, self._link.address, self._fixed)
        if self.next_hop in self._fixed:
            return None
        with suppress(OSError):
            tap.pass_on(reply, self._link.hardware)
        return self._link.address


async def _ask(tap: Tap, reply: Captured, source: IpAddress, destination: IpAddress) -> IpAddress | None:
    """Other replies that arrive meanwhile are lost. The synthetic client repeats its requests."""
    with suppress(OSError), trio.move_on_after(_ANSWER_S):
        tap.pass_on(reply._replace(data=build_discard(source, destination)), reply.sender)
        while True:
            captured = await tap.receive()
            if captured.sender == reply.sender and (found := decode_redirect(captured.data, destination)):
                return found
    return None
