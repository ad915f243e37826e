"""Chooses which of two clients with one virtual IP must reconnect. No IO."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from gossipsa.core.failover._virtual_ips.address_book import lessee_of
from gossipsa.core.model.attachments import OWN_PREFIX
from gossipsa.core.model.record import ClientRecord

ATTACHMENT = f"{OWN_PREFIX}leased"
"""When the client connected, in Unix milliseconds as 8 bytes in network order. It is set only if its address
may be in use elsewhere, so a client without it is the older one."""


def younger(sharing: Sequence[ClientRecord], connections: Collection[str]) -> Iterator[ClientRecord]:
    """Yield the clients that must give up an address of these connections' pool. All gateways agree.

    One user's two sessions are a reconnection, which the core resolves.
    """
    rivals = [each for each in sharing if not connections or each.state.ike_sa.connection in connections]
    rivals.sort(key=lambda each: (each.attachment(ATTACHMENT) or b"", not each.former_owners, each.client))
    return (each for each in rivals[1:] if lessee_of(each.state) != lessee_of(rivals[0].state))
