"""Policies that let nothing out unencrypted where a route of ours leads.

A block comes before the IKE daemon's policies, a guard after them: it drops what none of them covers. The
client may have just gone, its new SAs may belong elsewhere, or the policies want a mark that a packet lacks.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable, Mapping, Sequence

from gossipsa.ipsec.traffic_selector import Network
from gossipsa.kernel.backend import Answer
from gossipsa.kernel.xfrm.policies import (
    GUARD_USER,
    PolicyRecord,
    drop_selectors,
    encode_block,
    encode_unblock,
    execute_groups,
    remote_network,
)
from gossipsa.kernel.xfrm.request_socket import RequestSocket
from gossipsa.kernel.xfrm.uapi import Selector

LAST_PRIORITY = 2**32 - 1
"""After every policy of the IKE daemon."""


class Guards:
    """Works on the SPD by way of a request socket.

    Args:
        left: policies of ours that were there before. Those with an interface are `departures`'.
    """

    def __init__(self, requests: RequestSocket, *, left: Iterable[PolicyRecord] = ()) -> None:
        self._requests = requests
        self._selectors: dict[Network, dict[Selector, None]] = {}
        for record in left:
            if record.selector.user == GUARD_USER and not record.selector.interface_index:
                self._selectors.setdefault(remote_network(record), {})[record.selector] = None

    @property
    def guarded(self) -> tuple[Network, ...]:
        """Where guards are."""
        return tuple(self._selectors)

    async def add(self, sources: Mapping[Network, Sequence[Network]]) -> tuple[Answer, ...]:
        """Guard networks against what comes from others, or from anywhere if none are named."""
        messages = []
        for network, of_network in sources.items():
            selectors = drop_selectors([network], of_network, user=GUARD_USER)
            self._selectors.setdefault(network, {}).update(dict.fromkeys(selectors))
            messages.append(
                [encode_block(selector, priority=LAST_PRIORITY, interface_id=0) for selector in selectors]
            )
        networks = list(sources)
        return await execute_groups(
            self._requests,
            messages,
            lambda index: f"cannot block unencrypted traffic to {networks[index]}",
            done=(errno.EEXIST,),
        )

    async def delete(self, networks: Sequence[Network]) -> tuple[Answer, ...]:
        """One that is not there counts as done."""
        messages = [
            [encode_unblock(selector, interface_id=0) for selector in self._selectors.pop(network, ())]
            for network in networks
        ]
        return await execute_groups(
            self._requests,
            messages,
            lambda index: f"cannot remove the block policy for {networks[index]}",
            done=(errno.ENOENT, errno.ESRCH),
        )
