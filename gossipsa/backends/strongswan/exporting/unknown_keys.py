"""Rekeys the CHILD_SAs whose keys gossipsa has missed, because charon exports keys only when it makes them.

charon gives up a client that does not answer a rekey. So the rekey waits until the client sends ESP or
answers the core, or charon has an exchange with it anyway. A peer that charon can connect to does not wait.
"""

import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.exporting.comparison import UNKNOWN_KEYS
from gossipsa.backends.strongswan.vici.sa_listing import Connections, ListedChildSa, ListedIkeSa
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.security_association import ClientState

AWAKE_S = 3.0
"""A client counts as awake for this long after its last packet."""
_WAKING_S = 1.0
"""Android checks liveness when it wakes up, and a rekey during that exchange costs the IKE_SA."""
_ASK_AGAIN_S = 60.0
_PROMPT_ASKS = 3
"""Later pauses double. charon repeats each refused request for ever, so the requests add up."""


@dataclass(slots=True)
class _Waiting:
    children: dict[SaId, ListedChildSa] = field(default_factory=dict)
    """By inbound SA."""
    received: int | None = None
    """The sum of the inbound SAs' sequence numbers."""
    heard_s: float = -math.inf
    asked_s: float = -math.inf
    asks: int = 0


class UnknownKeys:
    def __init__(self, table: ClientTable) -> None:
        self._table = table
        self._waiting: dict[ClientId, _Waiting] = {}
        self._due_s: dict[ClientId, float] = {}
        self._asked_s = -math.inf

    def listed(self, client: ClientId, state: ClientState, sa: ListedIkeSa, connections: Connections) -> None:
        """Take the IDs and the last use of a client's unknown CHILD_SAs from a listing."""
        if not (unknown := _unknown(state)):
            self._waiting.pop(client, None)
            return
        waiting, local = self._waiting.setdefault(client, _Waiting()), state.ike_sa.local.address
        waiting.children = {SaId(c.inbound_spi, local): c for c in sa.children if c.inbound_spi in unknown}
        is_site = sa.connection in connections and connections[sa.connection].has_peer
        if is_site or any(child.idle_s is not None and child.idle_s <= AWAKE_S for child in sa.children):
            self.heard(client)

    def has(self, client: ClientId) -> bool:
        return client in self._waiting

    def forget_gone(self) -> None:
        self._waiting = {c: each for c, each in self._waiting.items() if self._table.ike_sa_of(c) is not None}

    def heard(self, client: ClientId) -> None:
        if (waiting := self._waiting.get(client)) is not None:
            waiting.heard_s = trio.current_time()
            self._due_s.setdefault(client, waiting.heard_s + _WAKING_S)

    def counted(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Find the clients that have sent ESP since the previous dump of the kernel's SAs."""
        for client, waiting in self._waiting.items():
            if numbers := [sa.received for sa in map(sas.get, waiting.children) if sa]:
                if waiting.received is not None and sum(numbers) > waiting.received:
                    self.heard(client)
                waiting.received = sum(numbers)

    def ask_again(self, client: ClientId) -> None:
        """Note that the client has answered gossipsa. charon has put off any rekey that was in flight."""
        if (waiting := self._waiting.get(client)) is not None:
            if waiting.asks < _PROMPT_ASKS:
                waiting.asked_s = -math.inf
            self.heard(client)

    async def rekey(self, commands: ViciCommands) -> bool:
        """Request the rekeys of the clients that are awake. Raises IkeDaemonError.

        Returns:
            True while recent rekeys may be in progress. Only a listing shows that they have ended.
        """
        for client in [client for client, due_s in self._due_s.items() if due_s <= trio.current_time()]:
            del self._due_s[client]
            waiting, state, now_s = self._waiting.get(client), self._table.state(client), trio.current_time()
            if (
                waiting
                and state
                and now_s - waiting.heard_s <= AWAKE_S
                and now_s - waiting.asked_s >= _ASK_AGAIN_S * 2 ** max(0, waiting.asks - _PROMPT_ASKS)
            ):
                waiting.asked_s = self._asked_s = now_s
                waiting.asks += 1
                # Such a client creates a new CHILD_SA for its next packet.
                command = "terminate" if refuses_child_rekeys(state.ike_sa) else "rekey"
                for child in [
                    each for each in waiting.children.values() if each.inbound_spi in _unknown(state)
                ]:
                    with suppress(CharonRefusedError):
                        await commands.request(command, {"child-id": child.unique_id, "timeout": "-1"})
        return bool(self._waiting) and trio.current_time() - self._asked_s <= AWAKE_S


def _unknown(state: ClientState) -> set[int]:
    return {part.inbound_spi for part in state.uncarried if part.what == UNKNOWN_KEYS}
