"""Guard policies, which keep traffic on a client route from leaving unencrypted.

A block has a higher priority than the IKE daemon's policies. A guard has a lower one, so it drops only what
none of them matches: for example, when the client has just gone, its new SAs belong to another interface, or
a packet lacks the mark that the policies require.
"""

import errno
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from gossipsa.backends.kernel.backend import Answer
from gossipsa.backends.kernel.xfrm.codec.uapi import Selector
from gossipsa.backends.kernel.xfrm.spd.policies import (
    GUARD_USER,
    PolicyRecord,
    drop_selectors,
    encode_block,
    encode_unblock,
    execute_groups,
    remote_network,
)
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import PreparedPolicy
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.ipsec.traffic_selector import Network

LAST_PRIORITY = 2**32 - 1
"""The lowest priority, below every policy of the IKE daemon."""


class EncodedGuard(NamedTuple):
    """The guard policies of one network, ready to be sent."""

    network: Network
    selectors: dict[Selector, None]
    messages: list[bytearray]


def encode_guard(network: Network, sources: Sequence[Network]) -> EncodedGuard:
    """Encode a guard against traffic from these sources, or from anywhere if there are none."""
    selectors = drop_selectors([network], sources, user=GUARD_USER)
    messages = (encode_block(each, priority=LAST_PRIORITY, interface_id=0) for each in selectors)
    return EncodedGuard(network, dict.fromkeys(selectors), [*map(PreparedPolicy, messages)])


class Guards:
    """Adds and deletes guard policies.

    Args:
        left: gossipsa's policies that an earlier instance left. `departures` handles any with an interface.
    """

    def __init__(self, requests: RequestSocket, *, left: Iterable[PolicyRecord] = ()) -> None:
        self._requests = requests
        self._selectors: dict[Network, dict[Selector, None]] = {}
        for record in left:
            if record.selector.user == GUARD_USER and not record.selector.interface_index:
                self._selectors.setdefault(remote_network(record), {})[record.selector] = None

    @property
    def guarded(self) -> tuple[Network, ...]:
        """The networks that have a guard."""
        return tuple(self._selectors)

    async def add(self, sources: Mapping[Network, Sequence[Network]]) -> tuple[Answer, ...]:
        """Guard each network against traffic from its sources, or from anywhere if it has none."""
        return await self.send([encode_guard(*each) for each in sources.items()])

    async def send(self, guards: Sequence[EncodedGuard]) -> tuple[Answer, ...]:
        """Add guards that were encoded earlier."""
        for network, selectors, _ in guards:
            self._selectors.setdefault(network, selectors).update(selectors)
        return await execute_groups(
            self._requests,
            [each.messages for each in guards],
            lambda index: f"cannot block unencrypted traffic to {guards[index].network}",
            done=(errno.EEXIST,),
        )

    async def delete(self, networks: Sequence[Network]) -> tuple[Answer, ...]:
        """Delete the guards of these networks. A guard that is already gone counts as deleted."""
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
