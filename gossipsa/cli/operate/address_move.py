"""Waits for the result of `gossipsa addresses move`: first for the address, then for its clients."""

import math
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask
from gossipsa.cli.common.text_table import warning
from gossipsa.cli.operate.reach import AddressLostError, await_probes, bring_back, own_status
from gossipsa.daemon.admin.admin_client import DaemonRefusedError
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plural
from gossipsa.status import AddressStatus, GatewayStatus

_POLL_S, _ASKING_S = 0.2, 2.0
_TIMEOUT_S = 10.0
"""How long to wait without any progress."""
_SETTLED_S = 3.0
"""Counts that have not changed for this long are current, although a daemon caches large ones."""
_TAKING_S = 120.0
"""How long the new holder may take to add the address, which can involve a cloud's API."""


def move(config: Path, before: AddressStatus, to: str) -> None:
    """Move an address that this gateway holds.

    Raises:
        GossipsaError: it did not move, or clients were lost whose loss `before` did not predict.
    """
    address, clients, kept = before.address, before.clients or 0, before.kept.get(to, 0)
    is_confirmed = _watch_departures(partial(own_status, config))
    ask(config, "address", address=address, action="move", to=to)
    _wait_until_held(config, address, to)
    look, served = partial(_status_of, config, to), kept - (before.waiting or 0)
    _keep_or_undo(config, before)
    if clients:
        try:
            _wait_for_clients(look, address, to, is_confirmed, expected=served, excused=clients - served)
        except DaemonRefusedError as error:
            print(warning(f"not checked whether the clients arrived: {error}"), file=sys.stderr)
    print(f"Moved {address} to {to}.")


def _keep_or_undo(config: Path, before: AddressStatus) -> None:
    try:
        await_probes(config, (before.address,) if before.reach else ())
    except AddressLostError as error:
        if before.reach == "silent":
            raise
        raise GossipsaError(f"{error}. {bring_back(config, (before.address,), before.holder)}") from None


def seen_by_holder(config: Path, address: AddressStatus) -> AddressStatus:
    """The argument `before` of `fetch`. Raises GossipsaError if the holder would not pass the address on."""
    holder, there = address.holder, "Run this command on that gateway"
    if (status := _status_of(config, holder)) is None:
        raise GossipsaError(f"{address.address} is held by {holder}, which does not answer. {there}")
    found = _address_in(status, address.address)
    if found.holder != holder:
        raise GossipsaError(f"{address.address} is moving away from {holder}. Try again in a few seconds")
    if found.pinned:
        raise GossipsaError(f"{address.address} is pinned to {holder}. Run `gossipsa addresses unpin` there")
    return found


def fetch(config: Path, before: AddressStatus, own: str) -> None:
    """Like `move`, but from another gateway to this one. `before` is that gateway's view of the address."""
    address, served = before.address, before.kept.get(own, 0) - (before.waiting or 0)
    is_confirmed = _watch_departures(partial(_status_of, config, before.holder))
    ask(config, "request-address", address=address)
    _wait_until_held(config, address, own, asked=before.holder)
    _keep_or_undo(config, before)
    excused = (before.clients or 0) - served
    _wait_for_clients(
        lambda: own_status(config), address, own, is_confirmed, expected=served, excused=excused
    )
    print(f"Moved {address} to {own}.")


def take(config: Path, before: AddressStatus, own: str) -> None:
    """Take an address that has no live holder. Raises GossipsaError if it or its clients do not arrive."""
    address = before.address
    risk = (
        f"if {before.holder or 'another host'} still has {address}, it will have two holders, and clients "
        "will lose traffic. Make sure that the host is off or has dropped the address"
    )
    print(warning(risk), file=sys.stderr)
    ask(config, "address", address=address, action="take")
    _wait_until_held(config, address, own)
    served = _wait_for_clients(lambda: own_status(config), address, own, expected=0, excused=0)
    print(f"Moved {address} to {own}, which serves {plural(served, 'client')} there.")


def await_copies(look: Callable[[], AddressStatus], status: AddressStatus, to: str) -> AddressStatus:
    """Wait while a standby gets the copies of clients that have just connected or moved."""
    least, progress_s = _lacking(status, to), time.monotonic()
    while least and time.monotonic() - progress_s < _SETTLED_S:
        time.sleep(_POLL_S)
        status = look()
        if _lacking(status, to) < least:
            least, progress_s = _lacking(status, to), time.monotonic()
    return status


def _lacking(status: AddressStatus, to: str) -> int:
    return (status.clients or 0) - status.kept.get(to, 0)


def _watch_departures(look: Callable[[], GatewayStatus | None]) -> Callable[[], bool]:
    """Return a test of whether the former holder knows that each client was imported or has logged off."""
    before = look()

    def is_confirmed() -> bool:
        now = look()
        if before is None or now is None or now.boot != before.boot:
            return False
        return not now.unconfirmed

    return is_confirmed


def _status_of(config: Path, gateway: str) -> GatewayStatus | None:
    answer = ask(config, "members")["answers"].get(gateway)
    return None if answer is None else msgspec.convert(answer, GatewayStatus)


def _address_in(status: GatewayStatus, address: str) -> AddressStatus:
    return next(
        (each for each in status.addresses if each.address == address), AddressStatus(address=address)
    )


def _wait_until_held(config: Path, address: str, to: str, *, asked: str | None = None) -> None:
    """Repeat the request to `asked`, which ignores it until it too counts `to` as a standby."""
    began_s, limit_s = time.monotonic(), _TIMEOUT_S
    asked_s = began_s
    while time.monotonic() - began_s < limit_s:
        time.sleep(_POLL_S)
        found = _address_in(own_status(config), address)
        if found.holder == to and found.state != "taking":
            return
        if asked and found.holder == asked and time.monotonic() - asked_s >= _ASKING_S:
            asked_s = time.monotonic()
            with suppress(DaemonRefusedError):
                ask(config, "request-address", address=address)
        is_moving = found.state in ("taking", "leaving") or (found.state == "yielded" and not found.holder)
        limit_s = _TAKING_S if is_moving else _TIMEOUT_S
    raise GossipsaError(
        f"{to} did not take over {address} within {limit_s:g} s. See `gossipsa events` for the cause"
    )


def _wait_for_clients(
    look: Callable[[], GatewayStatus | None],
    address: str,
    to: str,
    is_confirmed: Callable[[], bool] = lambda: False,
    *,
    expected: int,
    excused: int,
) -> int:
    """Wait for as long as the new holder makes progress, and return how many clients it serves.

    Args:
        look: returns the new holder's status; None if it does not answer.
        is_confirmed: see `_watch_departures`.
        expected: how many clients must arrive, unless their sessions end meanwhile.
        excused: how many may stay without service.
    """
    failure = f"{to} does not answer, so it is unknown whether the clients of {address} arrived"
    least, most = math.inf, 0
    progress_s = time.monotonic()
    while time.monotonic() - progress_s < _TIMEOUT_S:
        time.sleep(_POLL_S)
        if (status := look()) is None:
            continue
        found = _address_in(status, address)
        if found.clients is None or (waiting := found.waiting) is None:
            failure = f"{to} did not keep {address}"
            continue
        served = max(0, found.clients - waiting)
        lost = max(0, expected - served, waiting - excused)
        # charon may still refuse a client that only the kernel carries.
        if not lost and not status.kernel_only:
            return served
        is_over = waiting <= excused and not status.kernel_only
        if is_over and time.monotonic() - progress_s >= _SETTLED_S and is_confirmed():
            print(f"{plural(lost, 'session')} ended during the move. `gossipsa events` shows why.")
            return served
        failure = f"{address} moved to {to}, but " + (
            f"{plural(lost, 'client has', 'clients have')} no service there"
            if lost
            else f"charon has not imported {plural(status.kernel_only, 'client')}"
        )
        # A client has two steps to go: its takeover and its import. Logging off is no step back.
        left, known = 2 * waiting + status.kernel_only, min(found.clients, expected)
        if left < least or known > most:
            least, most, progress_s = left, max(most, known), time.monotonic()
    raise GossipsaError(f"{failure}. Run `gossipsa status` and `gossipsa events` on {to} for the cause")
