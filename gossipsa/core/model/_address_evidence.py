"""The input with which a driver keeps a standby from attracting traffic that it may be unable to deliver."""

from __future__ import annotations

from gossipsa.core.model.inputs import AddressInput


class RoutesExported(AddressInput, frozen=True):
    """Whether a routing daemon may announce this host's client routes. Sent when an address is taken."""

    are_exported: bool
