"""`gossipsa drain` and `gossipsa undrain`."""

import argparse
import sys
import time
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, ask, ask_status
from gossipsa.cli.operate.reach import (
    AddressLostError,
    await_probes,
    bring_back,
    own_status,
    require_reached,
)
from gossipsa.cli.operate.stop_hook import drain_for_stop
from gossipsa.core.drain import DrainReason
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.model.ineligible_reasons import IneligibleReason, summarise
from gossipsa.daemon.features.stops.drain_progress import addresses_in_transit, held_addresses
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plural
from gossipsa.status import GatewayStatus

POLL_S = 0.5
"""How often `drain --wait` asks for the number of remaining clients."""
_POLLS_BEFORE = 4
_TIMEOUT_S = 60.0
"""About twenty times as long as the daemon needs to find that a client ignores the redirect."""
_REMAINING_NAMED_MAX = 5
_AUTOMATIC_REASONS = tuple(each.value for each in DrainReason if each is not DrainReason.OPERATOR)


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a drain."""

    gateway: str
    """The gateway's name."""
    draining: bool
    """True after `drain`, false after `undrain`."""
    clients: int
    """How many clients the gateway still serves."""
    moving: int
    """Clients whose planned move is queued, in progress, or being cleaned up."""


def add_drain(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Clients stay connected while they move. The drain lasts until you run `gossipsa undrain`, even "
        "after a reboot. Meanwhile the gateway takes no service address, and redirects clients to itself "
        "only if their owner fails. charon still accepts new connections, so first take the gateway out of "
        "DNS or the load balancer.",
        "A reboot, or a stop or restart of strongSwan's systemd unit, drains the gateway by itself. Before "
        "you stop charon in another way, wait until the drain has finished: charon disconnects the clients "
        "that it still has.",
        examples=[("Drain this gateway, and wait until it is empty", "sudo gossipsa drain --wait")],
    )
    add_config(parser)
    _add_json(parser)
    parser.add_argument(
        "--wait", action="store_true", help="wait until other gateways serve all clients and addresses"
    )
    parser.add_argument(
        "--until-restart",
        action="store_true",
        help="end the drain when the daemon restarts, as after a reboot or in a new pod",
    )
    parser.add_argument(
        "--reconnect",
        action="store_true",
        help="tell clients that cannot be moved to reconnect to another gateway (RFC 5685); they lose their "
        "sessions",
    )
    parser.add_argument(
        "--timeout",
        type=float,
        default=_TIMEOUT_S,
        metavar="SECONDS",
        help=f"with --wait, fail if no client has moved for this long (default: {_TIMEOUT_S:g})",
    )
    parser.add_argument(
        "--for-stop",
        action="store_true",
        help="drain until charon has restarted, and wait at most `gateway.drain_on_stop_ms`; strongSwan's "
        "unit runs this before it stops",
    )
    parser.set_defaults(command=_drain)


def _drain(options: argparse.Namespace) -> None:
    if options.for_stop:
        if options.until_restart or options.timeout != _TIMEOUT_S:
            raise GossipsaError(
                "--for-stop takes neither --until-restart nor --timeout. Its drain ends when charon "
                "restarts, and `[gateway] drain_on_stop_ms` is its time limit"
            )
        if options.reconnect:
            raise GossipsaError(
                "--for-stop does not take --reconnect. Run `gossipsa drain --reconnect` first"
            )
        drain_for_stop(options.config, as_json=options.json)
        return
    held = _reached_addresses(options.config) if options.wait else []
    ask(options.config, "drain", until_restart=options.until_restart, reconnect=options.reconnect)
    if options.wait:
        name = _wait_or_undo(options.config, held, timeout_s=options.timeout, as_json=options.json)
        if not options.json:
            print(f"{name} is drained. Run `gossipsa undrain` to put it back into service.")
    elif options.json:
        _print_progress(own_status(options.config), draining=True)
    else:
        print("Draining started. Run `gossipsa drain --wait` to wait until all clients have moved.")


def drain_and_wait(config: Path) -> None:
    """Drain this gateway, and show the progress. Raises GossipsaError if something stays behind."""
    held = _reached_addresses(config)
    ask(config, "drain")
    _wait_or_undo(config, held, timeout_s=_TIMEOUT_S, as_json=False)


def add_undrain(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The gateway acts as a standby again. Clients that were moved away return only if "
        "`takeover.return_after_ms` is set.",
        examples=[("Put this gateway back into service", "sudo gossipsa undrain")],
    )
    add_config(parser)
    _add_json(parser)
    parser.set_defaults(command=_undrain)


def _undrain(options: argparse.Namespace) -> None:
    ask(options.config, "undrain")
    status = own_status(options.config)
    others = [why for why in status.draining_because if why in _AUTOMATIC_REASONS]
    if options.json:
        _print_progress(status, draining=False)
    elif others:
        print(f"Your drain has ended, but this gateway stays drained, because {' and '.join(others)}.")
    else:
        print("This gateway is back in service: it can act as a standby and take over clients.")


def _print_progress(status: GatewayStatus, *, draining: bool) -> None:
    """Print one JSON line. `draining` is the requested state, which the daemon may not have reached yet."""
    progress = Progress(
        gateway=status.name, draining=draining, clients=status.owned, moving=status.moving if draining else 0
    )
    print(msgspec.json.encode(progress).decode(), flush=True)


def _reached_addresses(config: Path) -> list[str]:
    """The addresses that a drain would move, and could lose."""
    return [each.address for each in held_addresses(own_status(config)) if each.reach not in ("", "silent")]


def _wait_or_undo(config: Path, held: list[str], *, timeout_s: float, as_json: bool) -> str:
    """Returns the gateway's name."""
    try:
        name = _wait_until_drained(config, held, timeout_s=timeout_s, as_json=as_json)
        await_probes(config, held)
    except AddressLostError as error:
        status = own_status(config)
        if any(why in _AUTOMATIC_REASONS for why in status.draining_because):
            raise
        ask(config, "undrain")
        outcome = bring_back(config, held, status.name)
        raise GossipsaError(f"the drain has failed, and was cancelled. {error}. {outcome}") from None
    return name


def _wait_until_drained(config: Path, moved: list[str], *, timeout_s: float, as_json: bool) -> str:
    """Returns the gateway's name."""
    shown = last_left = None
    progress_s = 0.0
    polls = 0
    is_empty = False
    while not is_empty:
        require_reached(status := own_status(config), moved)
        polls += 1
        # During the first polls the request may still be queued in the daemon.
        if not status.draining and polls > _POLLS_BEFORE:
            raise GossipsaError("the drain was cancelled, probably by `gossipsa undrain`")
        # A daemon that has just started does not know all its clients yet.
        is_known = status.draining and status.settled
        if is_known and status.owned != shown:
            shown = status.owned
            if as_json:
                _print_progress(status, draining=True)
            else:
                print(f"Draining {status.name}: {plural(status.owned, 'client')} remaining", flush=True)
        left = (status.owned, status.unconfirmed, _unmoved_addresses(status))
        # An address that goes back and forth is no progress.
        if is_known and left[:2] != last_left:
            last_left, progress_s = left[:2], time.monotonic()
        elif is_known and any(left) and time.monotonic() - progress_s >= timeout_s:
            if not status.owned:
                raise GossipsaError(_say_what_has_not_arrived(status, timeout_s))
            status = msgspec.convert(
                ask_status(config, ClientChoice(owned=True, most=_REMAINING_NAMED_MAX + 1)), GatewayStatus
            )
            raise GossipsaError(_say_who_remains(status, timeout_s))
        # Moved clients may still have SAs here. Stopping charon now would send those clients a DELETE.
        is_empty = is_known and not any(left) and not status.moving
        if not is_empty:
            time.sleep(POLL_S)
    if peers := status.immovable.get(IneligibleReason.IKEV1, 0):
        print(f"gossipsa: warning: {plural(peers, 'IKEv1 peer')} cannot be moved", file=sys.stderr)
    for held in held_addresses(status):
        cause = "is pinned" if held.pinned else "has no standby"
        print(f"gossipsa: warning: {held.address} stays here, because it {cause}", file=sys.stderr)
    return status.name


def _unmoved_addresses(status: GatewayStatus) -> list[str]:
    """The service addresses that can move, and that no other gateway holds yet."""
    movable = [each for each in held_addresses(status) if each.takers and not each.pinned]
    return [each.address for each in (*movable, *addresses_in_transit(status))]


def _say_what_has_not_arrived(status: GatewayStatus, timeout_s: float) -> str:
    if addresses := _unmoved_addresses(status):
        return (
            f"the drain is incomplete: no other gateway has taken {', '.join(addresses)} within "
            f"{timeout_s:g} s. See `gossipsa events` for the cause, or run `gossipsa undrain`"
        )
    return (
        f"the drain has lost {plural(status.unconfirmed, 'client')}: {status.name} is empty, but no other "
        f"gateway has confirmed their takeover within {timeout_s:g} s. They may be asleep, or may have to "
        "reconnect. `gossipsa status` and `gossipsa events` show the cause"
    )


def _say_who_remains(status: GatewayStatus, timeout_s: float) -> str:
    remotes = [client.remote for client in status.clients if client.role == "owner"]
    unprotected = f"\n{summarise(status.immovable)}" if status.immovable else ""
    more = ", ..." if len(remotes) > _REMAINING_NAMED_MAX else ""
    return (
        f"the drain is incomplete: no client has moved for {timeout_s:g} s. {status.name} still serves "
        f"{plural(status.owned, 'client')} ({', '.join(remotes[:_REMAINING_NAMED_MAX])}{more}).\n"
        "gossipsa keeps trying until you run `gossipsa undrain`. If you stop charon now, the remaining "
        "clients may have to reconnect; `gossipsa drain --reconnect` sends those that support it to another "
        f"gateway. `gossipsa explain ADDRESS` shows why a client stays.{unprotected}"
    )


def _add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--json", action="store_true", help="print one JSON object per line; see docs/reference/json.md"
    )
