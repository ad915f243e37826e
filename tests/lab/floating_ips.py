"""Service addresses as in a cloud: the router sends each to the gateway that an API was told.

Gateways run the example's program, and a stand-in for the API answers in the inner network.
"""

import socket
import sys
from pathlib import Path

from tests.core.addresses.cloud import PROGRAM, TOKEN, Cloud
from tests.lab import topology
from tests.lab.namespaces import socket_in

_SECONDS = 30
"""For the program: Python starts slowly on an emulated processor."""
COMMAND_TIMEOUT_MS = 1_000 * (_SECONDS + 10)


class FloatingIps:
    """One for each gateway's IPv4 service address; none leads anywhere at first."""

    def __init__(self, scratch: Path) -> None:
        self._token_file = scratch / "cloud-token"
        self._token_file.write_text(f"{TOKEN}\n")
        at = (topology.SERVER_ADDRESS, 0)
        self.api = Cloud(
            socket_in(topology.SERVER, lambda: socket.create_server(at)),
            dict.fromkeys(gateway.service(4) for gateway in topology.GATEWAYS),
            assign=lambda address, server: topology.lead_to(address, topology.GATEWAYS[server]),
        )

    def command(self, gateway: topology.Gateway) -> list[str]:
        """Return `[addresses] command` of a gateway."""
        return [
            *(sys.executable, "-S", str(PROGRAM)),
            *("--endpoint", self.api.endpoint, "--token-file", str(self._token_file)),
            *("--server", str(topology.GATEWAYS.index(gateway)), "--seconds", str(_SECONDS)),
        ]

    def leads_to(self, address: str) -> str | None:
        """Return the gateway to which an address is assigned."""
        (server,) = (each["server"] for each in self.api.floating_ips if each["ip"] == address)
        return None if server is None else topology.GATEWAYS[server].name
