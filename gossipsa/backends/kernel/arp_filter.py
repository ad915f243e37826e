"""The nftables rules that drop the ARP replies of charon's `farp` plugin for some addresses.

`farp` sends from a packet socket, which only an interface's egress hook sees (Linux 5.16). The kernel's
replies have no socket, and gossipsa's have their own priority, so both pass.
"""

import struct
from collections.abc import Collection
from functools import lru_cache

from gossipsa.backends.kernel.leased_table import RUNNING, LeasedTable
from gossipsa.backends.netlink import nftables as nft

LEASE_S = 3.0
"""Short, because charon may lease one of the addresses again after gossipsa has died."""
OWN_PRIORITY = 6
"""The `SO_PRIORITY` of sockets whose replies pass."""
_TABLE = nft.Table(nft.NETDEV, "gossipsa-farp")
_DEPARTED = "departed"
_ARP, _REPLY, _NO_USER = b"\x08\x06", b"\0\2", b"\xff" * 4
_RULES: tuple[nft.Rule, ...] = (
    [nft.meta(nft.META_ETHERTYPE), nft.is_not_in(RUNNING), nft.ACCEPT],
    [nft.meta(nft.META_PRIORITY), nft.equals(struct.pack("=I", OWN_PRIORITY)), nft.ACCEPT],
    [
        *(nft.meta(nft.META_SKUID), nft.differs(_NO_USER)),
        # The program nft needs the protocol to list the rule in a form that it can load.
        *(nft.meta(nft.META_ETHERTYPE), nft.equals(_ARP)),
        *(nft.load(nft.NETWORK, 6, 2), nft.equals(_REPLY)),
        *(nft.load(nft.NETWORK, 14, 4), nft.is_in(_DEPARTED)),
        nft.DROP,
    ],
)


class ArpFilter:
    """The table of this network namespace. Addresses are packed. Calls block, and raise KernelError."""

    def __init__(self) -> None:
        self._table = LeasedTable(_TABLE, key_type=nft.ETHERTYPE, key=_ARP, lease_s=LEASE_S)

    def read(self) -> list[bytes]:
        """Return the addresses that an earlier instance has left."""
        return nft.list_keys(_TABLE, _DEPARTED)

    def write(self, addresses: frozenset[bytes], interfaces: Collection[tuple[int, str]]) -> None:
        """Drop the replies for `LEASE_S`, on interfaces that are given by index and name."""
        changes = {key: key in addresses for key in addresses ^ self._table.sets.get(_DEPARTED, set())}
        self._table.change(_layout(tuple(interfaces)), {_DEPARTED: changes})

    def suspend(self) -> None:
        self._table.suspend()


@lru_cache(maxsize=16)
def _layout(interfaces: tuple[tuple[int, str], ...]) -> bytes:
    chains = (_TABLE.chain(f"link{at}", nft.EGRESS, _RULES, device=name) for at, name in interfaces)
    return _TABLE.new_set(_DEPARTED, nft.IPV4) + b"".join(chains)
