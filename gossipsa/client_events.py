"""The lines that answer the admin request `watch`. `gossipsa.api` gives them to applications."""

import msgspec


class Client(msgspec.Struct, frozen=True, kw_only=True):
    """A client that this gateway serves, as applications see it."""

    id: str
    """The client ID, in hexadecimal. It stays the same through rekeys and failovers."""
    identity: str
    """The client's EAP identity, or else its IKE identity. The client chooses this text."""
    connection: str
    """The name of the connection in charon."""
    local_address: str
    """The gateway address to which the client is connected."""
    remote_address: str
    """The client's outer address."""
    virtual_ips: tuple[str, ...]
    """The client's virtual IPs."""
    networks: tuple[str, ...]
    """The remote traffic selectors of its CHILD_SAs, as prefixes."""
    attachments: dict[str, bytes]
    """The values that applications have attached, by name. JSON has them as base64."""


class SnapshotHeader(msgspec.Struct, frozen=True, kw_only=True, tag_field="event", tag="snapshot"):
    """The `event` `snapshot`: the next lines list all clients, and replace everything sent before."""

    count: int
    """The number of `present` lines that follow."""
    fell_behind: bool
    """True if the reader was too slow, so that changes before this snapshot were left out."""


class Present(msgspec.Struct, frozen=True, kw_only=True, tag_field="event", tag="present"):
    """The `event` `present`: one client of a snapshot."""

    client: Client
    """The client."""


class Arrived(msgspec.Struct, frozen=True, kw_only=True, tag_field="event", tag="arrived"):
    """The `event` `arrived`: this gateway has become a client's owner."""

    client: Client
    """The client, with the attachments that it had at its previous owner."""
    cause: str
    """`connected`, `taken-over` (failover, switchover or failback), or `adopted` (gossipsa restarted)."""


class Changed(msgspec.Struct, frozen=True, kw_only=True, tag_field="event", tag="changed"):
    """The `event` `changed`: a client's addresses, networks or attachments have changed."""

    client: Client
    """The client after the change."""


class Left(msgspec.Struct, frozen=True, kw_only=True, tag_field="event", tag="left"):
    """The `event` `left`: this gateway no longer owns a client."""

    client: Client
    """The client as it was last."""
    cause: str
    """`disconnected`, or `moved` if another gateway serves the client or is about to."""


WatchLine = SnapshotHeader | Present | Arrived | Changed | Left
