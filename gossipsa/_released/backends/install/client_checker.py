"""Checks whether this gateway could take over other gateways' clients. Changes nothing."""

from __future__ import annotations

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.backends import Backends
from gossipsa.backends.install.client_parts import blocks_of
from gossipsa.core.model.effects import CheckClients
from gossipsa.core.model.inputs import ClientsChecked


class ClientChecker:
    """Checks that a client's traffic can be blocked, then asks the IKE daemon. The first failure counts."""

    def __init__(self, backends: Backends) -> None:
        self._backends = backends

    async def check(self, effect: CheckClients) -> ClientsChecked:
        """Return a result for each client that can be checked now."""
        states = dict(effect.clients)
        _, reasons = blocks_of(states)
        reasons |= await self._backends.check_clients(
            {
                client: ImportClient(client=client, state=state)
                for client, state in states.items()
                if client not in reasons
            }
        )
        return ClientsChecked(reasons=tuple(reasons.items()))
