"""The signing interface of the membership protocol, and the statements that are signed.

The protocol handles no keys itself. Each statement is a MessagePack array whose first field identifies its
kind, and msgspec encodes it deterministically. Statements do not name the mesh, because the mesh identity
that verifies them does.
"""

from typing import Protocol

import msgspec

from gossipsa.core.swim.messages import MemberState, Update
from gossipsa.identifiers import BootId, GatewayName


class Credentials(Protocol):
    """The local mesh identity and the known identities of other gateways. This package treats them
    as opaque."""

    @property
    def identity(self) -> bytes:
        """Our encoded mesh identity, at most IDENTITY_BYTES_MAX long."""
        ...

    def sign(self, statement: bytes) -> bytes:
        """Return our signature of the statement, SIGNATURE_BYTES long."""
        ...

    def admit(self, name: GatewayName, identity: bytes) -> bool:
        """Validate a gateway's mesh identity, and use it to verify the gateway's signatures from now on.

        Returns:
            False if the identity is forged, not currently valid, for another mesh or name, revoked, or
            older than the known one. The known identity then stays in use.
        """
        ...

    def verify(self, signer: GatewayName, statement: bytes, signature: bytes) -> bool:
        """Return True if the signature is valid under the signer's known identity; False if there is none.

        Our own name is always known, so that statements of an earlier instance can be verified.
        """
        ...


_ENCODER = msgspec.msgpack.Encoder()


def own_words(update: Update) -> bytes:
    """Return the statement that a member signs about itself, from a complete update about it."""
    return _ENCODER.encode(
        (
            "gossipsa member 1",
            update.member,
            update.boot,
            update.incarnation,
            update.state is MemberState.LEFT,
            update.address,
            update.port,
            update.metadata,
            update.succeeds,
        )
    )


def suspicion(member: GatewayName, boot: BootId, incarnation: int) -> bytes:
    """Return the statement that a witness signs when the member fails its probe."""
    return _ENCODER.encode(("gossipsa suspect 1", member, boot, incarnation))


def yielding(name: GatewayName, boot: BootId, successor: BootId) -> bytes:
    """Return the statement that an instance signs when it gives up its name to `successor`."""
    return _ENCODER.encode(("gossipsa yield 1", name, boot, successor))
