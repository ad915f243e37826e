from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from gossipsa.backends.kernel.backend import Answer, IkeDatagram
from gossipsa.backends.kernel.data_paths import NewDataPath, OwnPolicy
from gossipsa.ipsec.security_association import ClientState


class DataPaths(Protocol):
    """Installs the same SAs and policies that the IKE daemon would install, apart from the reqid."""

    async def learn(self, states: Sequence[ClientState]) -> None:
        """Examine what the IKE daemon has just installed for these clients. Raises KernelError."""

    def covers(self, state: ClientState) -> bool:
        """Tell whether it is known what the IKE daemon would install for this client."""

    async def add(self, paths: Sequence[NewDataPath]) -> tuple[Answer, ...]:
        """Install covered clients: policies first, then SAs. Their outbound traffic must be blocked.

        After any failure other than NotInstalledError, the caller must delete the client's SAs and policies.
        """

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        """Return the inbound policies that gossipsa added. Raises KernelError."""

    async def redeliver(self, datagram: IkeDatagram) -> None:
        """Deliver a received IKE message to the local IKE port again. Raises KernelError."""
