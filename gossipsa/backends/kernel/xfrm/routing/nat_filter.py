"""The nftables rules that complete the guard routes of sites where NAT precedes IPsec.

    oifname "gossipsa-guard"  rt ipsec missing  counter drop
    iif 0  ct status snat,dnat  ip saddr @local  ip daddr @sites  rt ipsec missing  drop

A NAT rule for the outer interface misses a packet that a guard has led into its device. The kernel would
remember that, and the connection would stay outside the tunnel once the site is served. The first rule drops
such a packet before its connection is recorded.

The second drops the host's own packets that NAT puts into a departed tunnel. A guard route would have to stop
all of the host's packets to the site's network, which may include its resolver or its mesh. The rule cannot
see which route a packet took. It spares untranslated packets, which may follow a route to the new owner.
"""

import struct
from collections.abc import Collection
from contextlib import suppress
from functools import cache

from gossipsa.backends.guards.home_networks import NETWORKS_MAX
from gossipsa.backends.guards.quick_cover import quick_cover
from gossipsa.backends.kernel.conntrack_sysctls import read_sysctl
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE
from gossipsa.backends.netlink import nftables as nft
from gossipsa.errors import KernelError

_LOCAL, _SITES = "local", "sites"
_FAMILIES = {4: (nft.IP, nft.IPV4, 12), 6: (nft.IP6, nft.IPV6, 8)}
"""By IP version: the table's family, the sets' keys, and the offset of the source address."""
_AFTER_NAT = 200
_IS_TRANSLATED = struct.pack("=I", 0x30)
"""IPS_SRC_NAT and IPS_DST_NAT. The replies of a connection with the latter get another source."""
_ENCRYPTING_KINDS = ("xfrm", "vti", "vti6")
_ZERO = bytes(4)


class NatFilter:
    """The table of one IP version. Calls block while another program loads rules."""

    def __init__(self, version: int) -> None:
        family, self._key, self._source_offset = _FAMILIES[version]
        self._table = nft.Table(family, DEVICE)
        self._connection = nft.Connection(self._table)
        self._may_exist = True

    def write(self, local: Collection[Prefix], sites: Collection[Prefix], *, has_sites: bool) -> None:
        """Bring the table up to date in one transaction, whatever it holds. Raises KernelError.

        Args:
            local, sites: the selectors of the departed tunnels.
            has_sites: the mesh has any site, departed or not.
        """
        # A host that tracks no connections translates none, and the second rule would switch tracking on.
        if (has_sites or sites) and read_sysctl("count"):
            self._may_exist = True
            count, layout = _layout(self._table, self._key, self._source_offset, bool(sites))
            is_intact = len(nft.list_rules(self._table)) == count
            if sites or not is_intact:
                elements = self._fill(_LOCAL, local) + self._fill(_SITES, sites)
                self._connection.commit(elements if is_intact else layout + elements)
        elif self._may_exist:
            self._may_exist = False
            with suppress(KernelError):  # A kernel without nftables has no table either.
                self._connection.commit(self._table.delete())
            self.close()

    def close(self) -> None:
        self._connection.close()

    def _fill(self, name: str, networks: Collection[Prefix]) -> bytes:
        covering = quick_cover(networks, width=8 * self._key.length, at_most=NETWORKS_MAX)
        ranges = [nft.interval(*ends) for ends in sorted(each.ends() for each in covering)]
        return self._table.flush(name) + (self._table.add(name, ranges) if ranges else b"")


@cache
def _layout(table: nft.Table, key: nft.KeyType, source_offset: int, has_departed: bool) -> tuple[int, bytes]:
    """Return the number of rules, and the messages for all but the sets' elements."""
    is_unencrypted = (nft.has_ipsec_route(), nft.equals(b"\0"))
    rules = [[nft.meta(nft.META_OIFNAME), _is_named(DEVICE), *is_unencrypted, nft.COUNT, nft.DROP]]
    if has_departed:
        # A physical interface has no kind, which ends a rule. So these cannot be conditions of the last one.
        rules += ([nft.meta(nft.META_OIFKIND), _is_named(kind), nft.ACCEPT] for kind in _ENCRYPTING_KINDS)
        rules.append(
            [
                *(nft.meta(nft.META_IIF), nft.equals(_ZERO)),
                *(nft.connection_status(), nft.mask(_IS_TRANSLATED), nft.differs(_ZERO)),
                *(nft.load(nft.NETWORK, source_offset, key.length), nft.is_in(_LOCAL)),
                *(nft.load(nft.NETWORK, source_offset + key.length, key.length), nft.is_in(_SITES)),
                *is_unencrypted,
                nft.DROP,
            ]
        )
    sets = b"".join(table.new_set(name, key, nft.INTERVALS) for name in (_LOCAL, _SITES))
    return len(rules), table.create() + sets + table.chain("out", nft.POSTROUTING, rules, priority=_AFTER_NAT)


def _is_named(name: str) -> nft.Attributes:
    return nft.equals(name.encode().ljust(16, b"\0"))
