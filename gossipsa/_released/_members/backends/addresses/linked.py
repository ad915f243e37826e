from __future__ import annotations

from gossipsa.backends.addresses.lan import LanBackend
from gossipsa.backends.addresses.linked import LinkedAddresses


class LinkedLan(LinkedAddresses):
    """Linked addresses on LANs.

    Args:
        interface: for the service addresses. A linked address goes on the interface of its subnet.
    """

    announced_after_s = LanBackend.announced_after_s

    def __init__(
        self, host, *, interface: str, links: Mapping[IpAddress, Sequence[IpAddress]]
    ) -> None:
        super().__init__(LanBackend(host, interface=interface), LanBackend(host, interface=""), links)
