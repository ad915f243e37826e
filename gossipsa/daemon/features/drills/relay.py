"""Takes a drill's replies to the standby where the pools' routes follow a service address, as in a cloud.

A drill cannot move that address, because real clients depend on it. Its holder therefore gets the replies,
and sends them on over the mesh. The standby receives them on its loopback interface, and forwards them.
"""

from ipaddress import ip_address

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.features.drills.exchange import Exchange
from gossipsa.daemon.features.drills.messages import Relay, Watch
from gossipsa.daemon.features.drills.tap import Captured, Tap
from gossipsa.identifiers import GatewayName, IpAddress

_PACKETS_MAX = 512
"""For one drill. Any host can send packets to the synthetic client's address."""


class ReplyRelay:
    """The holder's side of one drill.

    Attributes:
        address: a service address that this gateway holds.
    """

    def __init__(self, exchange: Exchange, request: Watch, address: IpAddress) -> None:
        self.address = address
        self._exchange = exchange
        self._request = request
        self._sent = 0

    async def send(self, packet: bytes) -> None:
        """Send a packet to the standby."""
        self._sent += 1
        if self._sent <= _PACKETS_MAX:
            relay = Relay(token=self._request.token, packet=packet)
            await self._exchange.notify(GatewayName(self._request.relay_to), relay)


def open_relay(inspection: Inspection, exchange: Exchange, request: Watch) -> ReplyRelay | None:
    """Return a relay if the standby accepts one, and this gateway holds a service address."""
    if request.relay_to not in inspection.live_peers():
        return None
    status = inspection.status(counts={}, with_clients=False, now_ns=monotonic_ns())
    held = next((each.address for each in status.addresses if each.state == "held"), None)
    return None if held is None else ReplyRelay(exchange, request, ip_address(held))


def deliver(tap: Tap, packet: bytes) -> None:
    """Let the standby's kernel receive a relayed packet. Raises OSError."""
    tap.pass_on(Captured(packet, "lo", is_outgoing=False), bytes(6))
