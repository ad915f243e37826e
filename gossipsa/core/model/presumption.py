"""Marks an ownership that the client has not confirmed, and says where its keys came from (rule R14)."""

import hashlib
from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import U64, Epoch, SentName
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.codec import Value

_DIGEST_BYTES = 8


class Presumption(Value, frozen=True):
    """The last confirmed version of a record. It stays the same through further moves of a silent client."""

    owner: SentName
    epoch: Epoch
    sequence: U64
    digest: Annotated[bytes, Meta(min_length=_DIGEST_BYTES, max_length=_DIGEST_BYTES)]
    """Of that version's SPIs and client endpoint. It contains no secret."""


def digest_of(state: ClientState) -> bytes:
    """Return a value that changes with every rekey, and whenever the client roams."""
    ike_sa = state.ike_sa
    parts = (
        ike_sa.spis.initiator,
        ike_sa.spis.responder,
        ike_sa.remote.address.packed,
        ike_sa.remote.port.to_bytes(2),
        *sorted(child.outbound_spi.to_bytes(4) for child in state.children),
    )
    return hashlib.blake2b(b"".join(parts), digest_size=_DIGEST_BYTES, person=b"gossipsa copied").digest()
