"""Finds the clients whose replies this host drops, in its firewall or for lack of a route.

The kernel tells only a local sender of such a refusal. So gossipsa tries a NAT keepalive on the path of a few
clients that are awake. It does that only on suspicion: when the firewall has refused the echo of an address
probe, or the kernel has counted an ESP packet without a route.
"""

import errno
from collections.abc import Mapping, Set

import trio

from gossipsa.backends.kernel.backend import Kernel
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState

_KEEPALIVE = b"\xff"
"""RFC 3948 section 2.3."""
_REFUSALS = (errno.EPERM, errno.ENETUNREACH, errno.EHOSTUNREACH)
_SUSPECT_S, _TRIED_MAX = 5.0, 8


class RefusedReplies:
    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._until_s: dict[IpAddress, float] = {}

    def suspect(self, address: IpAddress) -> None:
        """Note that the host may have dropped a packet from this local address."""
        self._until_s[address] = trio.current_time() + _SUSPECT_S

    async def among(self, clients: Mapping[ClientId, ClientState], awake: Set[int]) -> frozenset[ClientId]:
        """Return the clients that send under one of the inbound SPIs `awake`, and can get no reply."""
        self._until_s = {it: end_s for it, end_s in self._until_s.items() if trio.current_time() < end_s}
        found: set[ClientId] = set()
        for address in tuple(self._until_s):
            senders = {
                client: state
                for client, state in clients.items()
                if state.ike_sa.local.address == address
                and is_encapsulated(state.ike_sa)
                and any(each.inbound_spi in awake for each in state.children)
            }
            for state in [*senders.values()][:_TRIED_MAX]:
                if not await self._is_refused(state):
                    break
            else:
                found.update(senders)
                if senders:
                    # The alarm must not end with the probes.
                    self.suspect(address)
        return frozenset(found)

    async def _is_refused(self, state: ClientState) -> bool:
        ike_sa = state.ike_sa
        try:
            await self._kernel.send_ike(source=ike_sa.local, destination=ike_sa.remote, data=_KEEPALIVE)
        except KernelError as error:
            return error.errno in _REFUSALS
        return False
