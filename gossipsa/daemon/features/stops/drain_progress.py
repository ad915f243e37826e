"""What a drain has yet to move. The daemon and the `drain` command share these definitions."""

import msgspec

from gossipsa.status import AddressStatus, GatewayStatus

STOP_LIMIT_MAX_S = 170
"""The longest drain before a stop. It must end before `TimeoutStopSec` of the units that wait for it."""
OVERTIME_S = 5.0
"""How long the removal of clients may continue after the time limit."""


class StopProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of the drain before a stop of strongSwan."""

    done: bool
    """True once there is no reason to delay the stop any further."""
    detail: str = ""
    """What the drain is doing, or why it ended early. The wording may change between versions."""
    clients: int = 0
    """When done: how many clients are not known to have moved."""
    addresses: tuple[str, ...] = ()
    """When done: the service addresses that are not known to have moved."""


def held_addresses(status: GatewayStatus) -> list[AddressStatus]:
    """The service addresses that the gateway holds."""
    return [each for each in status.addresses if each.state == "held"]


def addresses_in_transit(status: GatewayStatus) -> list[AddressStatus]:
    """The service addresses that the gateway is adding or removing, or for which it awaits a holder."""
    return [
        each
        for each in status.addresses
        if each.state in ("taking", "leaving") or (not each.holder and each.state != "elsewhere")
    ]
