"""Finds out whether clients of other gateways could be taken over here. Changes nothing."""

from __future__ import annotations

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.backends import Backends
from gossipsa.backends.install.client_parts import blocks_of
from gossipsa.core.model.effects import CheckClients
from gossipsa.core.model.inputs import ClientsChecked


class ClientChecker:
    """Asks kernel and IKE daemon, in that order: the first reason counts."""

    def __init__(self, backends: Backends) -> None:
        self._backends = backends

    async def check(self, effect: CheckClients) -> ClientsChecked:
        """Answers for every client of which anything can be said now."""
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
