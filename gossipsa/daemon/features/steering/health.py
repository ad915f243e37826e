"""Reasons of the health summary about the public address. Health tracking reports failed forwarding."""

from collections.abc import Iterator, Sequence

from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check
from gossipsa.status import GatewayStatus, SteeringStatus

_RESTORED_S = 600


def steering_reasons(statuses: Sequence[GatewayStatus]) -> Iterator[Reason]:
    # A gateway that differs drains, if it knows of public addresses. It then harms nobody.
    first = max(statuses, key=lambda each: (bool(each.steering), _holds(each, each)), default=None)
    if first is None or first.steering is None:
        return
    for status in statuses:
        steering, name = status.steering, status.name
        if _text(steering) != _text(first.steering) and _holds(status, first):
            cause = f"has {_text(steering)}, but {first.name} has {_text(first.steering)}"
            remedy = (
                "give all gateways the same `[addresses] public` and service addresses, and restart gossipsa"
            )
            yield reason(Condition.CLIENTS_NOT_SERVED, Check.ADDRESSES, name, cause, remedy)
        elif steering and not steering.has_probes:
            cause = f"its steering of {steering.public} is not tested: no other gateway's probe arrives"
            remedy = "put the gateways on one LAN that passes broadcasts, each with an address of its own"
            yield reason(Condition.NOT_CHECKED, Check.ADDRESSES, name, cause, remedy)
        if steering and steering.restored_ago_s is not None and steering.restored_ago_s < _RESTORED_S:
            cause = f"another program has deleted or changed the rules that steer {steering.public}"
            remedy = "gossipsa has restored them; make the firewall reload without `flush ruleset`"
            yield reason(Condition.CHECK_WARNING, Check.FIREWALL, name, cause, remedy)


def _holds(status: GatewayStatus, viewer: GatewayStatus) -> bool:
    steered = viewer.steering.addresses if viewer.steering else ()
    return any(each.holder == status.name and each.address in steered for each in viewer.addresses)


def _text(steering: SteeringStatus | None) -> str:
    return f"the public address {steering.text}" if steering else "no public address"
