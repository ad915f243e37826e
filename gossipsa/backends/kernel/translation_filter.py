"""The nftables rule that drops the host's own unencrypted packets if NAT has put them into a site's tunnel.

    meta iif 0  ct status snat,dnat  ip saddr @local  ip daddr @sites  rt ipsec missing  drop

Source NAT follows the route lookup, so a guard route would have to stop all of the host's packets to the
site's network, which may include its resolver or its mesh. This rule cannot see which route a packet took.
It leaves untranslated packets alone, so that they can follow a route to the site's new owner.
"""

import struct
from collections.abc import Collection
from contextlib import suppress
from functools import cache

from gossipsa.backends.guards.home_networks import NETWORKS_MAX
from gossipsa.backends.guards.quick_cover import quick_cover
from gossipsa.backends.kernel.conntrack_sysctls import read_sysctl
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.netlink import nftables as nft
from gossipsa.errors import KernelError

_NAME, _LOCAL, _SITES = "gossipsa-guard", "local", "sites"
_FAMILIES = {4: (nft.IP, nft.IPV4, 12), 6: (nft.IP6, nft.IPV6, 8)}
"""By IP version: the table's family, the sets' keys, and the offset of the source address."""
_AFTER_NAT = 200
_IS_TRANSLATED = struct.pack("=I", 0x30)
"""IPS_SRC_NAT and IPS_DST_NAT. The replies of a connection with the latter get another source."""
_ENCRYPTING_KINDS = (b"xfrm", b"vti", b"vti6")
_ZERO = bytes(4)


class TranslationFilter:
    """The table of one IP version. Calls block while another program loads rules."""

    def __init__(self, version: int) -> None:
        family, self._key, self._source_offset = _FAMILIES[version]
        self._table = nft.Table(family, _NAME)
        self._connection = nft.Connection(self._table)
        self._may_exist = True

    def write(self, local: Collection[Prefix], sites: Collection[Prefix]) -> None:
        """Replace the table in one transaction, whatever it holds. Raises KernelError."""
        # A host that tracks no connections translates none, and the rule would switch tracking on.
        if sites and read_sysctl("count"):
            self._may_exist = True
            layout = _layout(self._table, self._key, self._source_offset)
            self._connection.commit(layout + self._fill(_LOCAL, local) + self._fill(_SITES, sites))
        elif self._may_exist:
            self._may_exist = False
            with suppress(KernelError):  # A kernel without nftables has no table either.
                self._connection.commit(self._table.delete())
            self.close()

    def close(self) -> None:
        self._connection.close()

    def _fill(self, name: str, networks: Collection[Prefix]) -> bytes:
        covering = quick_cover(networks, width=8 * self._key.length, at_most=NETWORKS_MAX)
        ranges = sorted(each.ends() for each in covering)
        return self._table.flush(name) + self._table.add(name, [nft.interval(*each) for each in ranges])


@cache
def _layout(table: nft.Table, key: nft.KeyType, source_offset: int) -> bytes:
    rule = [
        *(nft.meta(nft.META_IIF), nft.equals(_ZERO)),
        *(nft.connection_status(), nft.mask(_IS_TRANSLATED), nft.differs(_ZERO)),
        *(nft.load(nft.NETWORK, source_offset, key.length), nft.is_in(_LOCAL)),
        *(nft.load(nft.NETWORK, source_offset + key.length, key.length), nft.is_in(_SITES)),
        *(nft.has_ipsec_route(), nft.equals(b"\0")),
        nft.DROP,
    ]
    # A physical interface has no kind, which ends a rule. So these cannot be conditions of the other.
    encrypted = [
        [nft.meta(nft.META_OIFKIND), nft.equals(kind.ljust(16, b"\0")), nft.ACCEPT]
        for kind in _ENCRYPTING_KINDS
    ]
    sets = b"".join(table.new_set(name, key, nft.INTERVALS) for name in (_LOCAL, _SITES))
    return (
        table.create() + sets + table.chain("out", nft.POSTROUTING, [*encrypted, rule], priority=_AFTER_NAT)
    )
