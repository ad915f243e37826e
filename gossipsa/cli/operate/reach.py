"""Lets a command that moves an address wait for the probes, and undo a move that has lost the address."""

import sys
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask, ask_summary
from gossipsa.errors import GossipsaError
from gossipsa.status import AddressStatus, GatewayStatus

_POLL_S, _VERDICT_S, _RETURN_S = 0.2, 20.0, 30.0


class AddressLostError(GossipsaError):
    """A moved address cannot be reached at its new holder."""

    def __init__(self, lost: AddressStatus) -> None:
        super().__init__(
            f"{lost.address} cannot be reached on {lost.holder}: other gateways' probes get no answer, and "
            "no client's packet arrives. Check the routing daemon, the provider's prefix filters and the "
            "firewall there"
        )


def own_status(config: Path) -> GatewayStatus:
    return msgspec.convert(ask_summary(config), GatewayStatus)


def require_reached(status: GatewayStatus, addresses: Collection[str]) -> None:
    """Raises AddressLostError if one of the addresses is known to be silent."""
    for each in status.addresses:
        if each.address in addresses and each.reach == "silent":
            raise AddressLostError(each)


def await_probes(config: Path, addresses: Collection[str]) -> None:
    """Wait for the result of the probes of addresses that have just moved. Raises AddressLostError."""
    ends_s = time.monotonic() + _VERDICT_S
    while addresses:
        require_reached(status := own_status(config), addresses)
        moved = [each for each in status.addresses if each.address in addresses]
        if all(each.reach != "checking" for each in moved) or time.monotonic() >= ends_s:
            for each in (each for each in moved if each.reach not in ("answers", "doubted")):
                print(
                    f"Not checked: whether {each.address} can be reached after the move. No other "
                    "gateway's probe has had an answer (UDP ports 500 and 4500).",
                    file=sys.stderr,
                )
            return
        time.sleep(_POLL_S)


def bring_back(config: Path, addresses: Collection[str], to: str) -> str:
    """Return the silent addresses to their former holder, and say how that went."""

    def look() -> tuple[str, list[AddressStatus]]:
        status = own_status(config)
        return status.name, [it for it in status.addresses if it.address in addresses and it.holder != to]

    own, away = look()
    addresses, ends_s = [it.address for it in away if it.reach == "silent"], time.monotonic() + _RETURN_S
    while (away := look()[1]) and time.monotonic() < ends_s:
        for each in away:
            # The holder refuses until it has learned that a drain has ended.
            with suppress(GossipsaError):
                if each.holder == own:
                    ask(config, "address", address=each.address, action="move", to=to)
                elif each.holder:
                    ask(config, "request-address", address=each.address)
        time.sleep(_POLL_S)
    if away:
        return f"The move could not be undone. Run `gossipsa addresses move {away[0].address}` on {to}"
    return f"The move was undone: {to} has the address again"
