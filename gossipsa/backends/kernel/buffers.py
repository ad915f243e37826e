"""The interface for installing clients without the IKE daemon: encode messages now, and send them later."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from gossipsa.backends.kernel.backend import Answer, ClientRoute, IkeDatagram
from gossipsa.backends.kernel.data_paths import NewDataPath, OwnPolicy
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import ClientState


class UndoneError(KernelError):
    """The kernel has nothing of the client any more, but it has had the outbound key."""


class SaSettings(NamedTuple):
    """What the IKE daemon's configuration says about one direction of a CHILD_SA."""

    interface_id: int = 0
    set_mark: tuple[int, int] | None = None
    """The mark that packets get after the SA, and its mask."""
    copies_dscp: bool = False


class ChildSettings(NamedTuple):
    """All that a CHILD_SA's SAs and policies depend on, besides its record. The defaults are charon's."""

    outbound: SaSettings = SaSettings(copies_dscp=True)
    inbound: SaSettings = SaSettings()
    window_packets: int = 32
    priority: int = 0
    """0 if it follows from the traffic selectors."""
    copies_df: bool = True
    copies_ecn: bool = True
    has_ports_in_sas: bool = False
    """True if the selector of an SA in transport mode includes protocol and ports."""


class Blueprint(NamedTuple):
    """A client to encode."""

    path: NewDataPath
    settings: tuple[ChildSettings | None, ...]
    """For each CHILD_SA; None if only the IKE daemon knows them."""
    routes: tuple[ClientRoute, ...] | None = None
    """The routes to its virtual IPs. None for a blocked client, which gets its routes later."""


class Buffer(Protocol):
    """The messages of one client. They contain its keys."""

    def set_window(self, inbound_spi: int, received: int, bitmap: tuple[int, ...]) -> None:
        """Replace an inbound SA's replay window. Without a bitmap, all lower numbers count as received."""


class Buffers[B: Buffer](Protocol):
    """Installs the SAs and policies that the IKE daemon would install, apart from reqid and lifetimes."""

    worthwhile_from: int
    """Fewer arriving clients than this go to the IKE daemon at once. Unarmed ones then need no later
    import."""

    def covers(self, state: ClientState, settings: tuple[ChildSettings | None, ...]) -> bool:
        """Tell whether it is known what the IKE daemon would install for a client."""

    async def encode(self, blueprints: Sequence[Blueprint]) -> Sequence[B | None]:
        """Encode covered clients, without changing the host. None if that fails. Raises KernelError."""

    async def send(self, buffers: Sequence[B]) -> tuple[Answer, ...]:
        """Install clients, which need no block. Each buffer can be sent only once.

        No existing SA or policy is changed. After any failure other than `NotInstalledError` and
        `UndoneError`, the caller must remove the client.
        """

    async def delete_policies(self, buffers: Sequence[B]) -> tuple[Answer, ...]:
        """Delete the policies that `send` has added, which takes no listing of all policies."""

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        """Return the inbound policies that gossipsa added. Raises KernelError."""

    async def redeliver(self, datagram: IkeDatagram) -> None:
        """Deliver a received IKE message to the local IKE port again. Raises KernelError."""
