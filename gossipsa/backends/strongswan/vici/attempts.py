"""Lists charon's own attempts to connect. HA messages do not report them until the peer has answered."""

from __future__ import annotations

from gossipsa.backends.strongswan.vici.sa_listing import Connections, ListedIkeSa, ike_sas_in
from gossipsa.backends.strongswan.vici.vici import ViciCommands, message_of

_NO_CHILD_ID = str(2**32 - 1)
"""Leaves out all CHILD_SAs, for which charon would query the kernel."""


async def attempts(commands: ViciCommands, connections: Connections) -> list[ListedIkeSa]:
    """Return the IKE_SAs that charon is initiating. Raises the errors of a VICI request."""
    found: list[ListedIkeSa] = []

    def add(body: bytes) -> None:
        found.extend(ike_sas_in(message_of(body)))

    for name, connection in connections.items():
        if connection.has_peer:
            await commands.stream("list-sas", "list-sa", {"ike": name, "child-id": _NO_CHILD_ID}, add)
    return [sa for sa in found if sa.we_initiated and sa.state == "CONNECTING"]
