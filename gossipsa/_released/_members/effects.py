from __future__ import annotations

from gossipsa.core.model.effects import Effect
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class FenceCreator(Effect, frozen=True):
    """Set the packet limits of a key that our IKE daemon negotiated: soft at 2^29, hard at 2^30."""

    client: ClientId
    state: ClientState
    outbound_spis: tuple[int, ...]
