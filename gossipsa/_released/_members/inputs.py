from __future__ import annotations

from gossipsa.core.model import inputs
from gossipsa.identifiers import IpAddress


class IkeProbeAnswered(inputs.IkeProbeAnswered, frozen=True):
    """An IKE daemon answered a liveness probe. `gossipsa.gateway.Gateway` supplies a missing address."""

    address: IpAddress | None = None
