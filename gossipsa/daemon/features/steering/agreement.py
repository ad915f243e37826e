"""Decides whose setting counts while the gateways differ about the public address. No IO.

An address at which clients have logged in wins, because the router evidently sends it here. Otherwise the
majority wins. In a tie every gateway is overruled, so that none drains and no rule changes.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from gossipsa.backends.steering.rules import Steering
from gossipsa.findings import named
from gossipsa.identifiers import GatewayName


class Vote(NamedTuple):
    steering: Steering | None
    has_logins: bool = False
    """True if this gateway's rules have steered a login for that public address."""


def why_overruled(own: Vote, others: Mapping[GatewayName, Vote]) -> str:
    """Name the gateways whose other setting counts at least as much as this one's; empty if none does."""
    votes = (own, *others.values())
    counts = Counter(each.steering for each in votes)
    in_use = {each.steering.public for each in votes if each.steering and each.has_logins}

    def weight(steering: Steering | None) -> tuple[bool, int]:
        return steering is not None and steering.public in in_use, counts[steering]

    rivals = [each.steering for _, each in sorted(others.items()) if each.steering != own.steering]
    rival = max(rivals, key=weight, default=None)
    if not rivals or weight(rival) < weight(own.steering):
        return ""
    names = named(sorted(name for name, each in others.items() if each.steering == rival))
    return (
        f"this gateway has {_text(own.steering)}, unlike {names} with {_text(rival)}; give all gateways the "
        "same `[addresses] public` and service addresses, and run `gossipsa restart`"
    )


def _text(steering: Steering | None) -> str:
    if steering is None:
        return "no public address"
    return f"the public address {steering.public} for {', '.join(map(str, steering.addresses))}"
