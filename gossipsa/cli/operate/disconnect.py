"""`gossipsa disconnect`: ends a user's sessions on all gateways."""

import argparse
from collections.abc import Iterator

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, admin_socket, print_json
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.daemon.admin.sessions import Disconnection, Session
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain

_PATIENCE_S = 30.0


def add_disconnect(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "It works on any gateway, also for a client that is asleep or has had no owner since a failure. No "
        "failover, restart or ticket brings such a session back. The account stays as it is, so the user can "
        "connect again.",
        "An identity ends all sessions of that user. A virtual IP or a client ID ends one session. An "
        "argument that matches different users is refused.",
        "The exit status is 0 if every gateway has answered and no such session is left, even if there was "
        "none.",
        examples=[
            ("End all sessions of a user", "sudo gossipsa disconnect carol"),
            ("End one session", "sudo gossipsa disconnect 10.99.0.2"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "user",
        metavar="USER",
        help="the whole authenticated identity (the EAP identity, where used), a virtual IP, or at least 8 "
        "digits of a client ID",
    )
    parser.set_defaults(command=_disconnect)


def _disconnect(options: argparse.Namespace) -> None:
    request = {"op": "disconnect", "about": options.user}
    answer = ask_daemon(admin_socket(options.config), request, within_s=_PATIENCE_S)
    result = msgspec.convert(answer, Disconnection)
    if options.json:
        print_json(result)
    else:
        print(*map(plain, _lines(result, options.user)), sep="\n", flush=True)
    if not result.complete:
        raise GossipsaError(plain(_problem(result)))


def _lines(result: Disconnection, user: str) -> Iterator[str]:
    yield from (f"Ended: {_described(each)}" for each in result.ended)
    yield from (f"NOT CONFIRMED: {_described(each)}" for each in result.remaining)
    if not result.ended and not result.remaining:
        yield f"No session of {user} was found. Only an identity, a virtual IP or a client ID matches."
    else:
        yield "The account still exists unless you have removed it, so the user can connect again."


def _described(session: Session) -> str:
    where = f"on {session.gateway}" if session.gateway else "without an owner"
    return ", ".join((session.identity, *session.virtual_ips, f"client {session.client[:8]}", where))


def _problem(result: Disconnection) -> str:
    if result.unasked:
        gateways = ", ".join(f"{name} ({why})" for name, why in result.unasked.items())
        return (
            f"the user may still be served by {gateways}. If strongSwan runs there, use "
            "`swanctl --terminate` on that host, or repeat this command when it is back"
        )
    if result.remaining:
        return "a session has not ended, as with IKEv1. Use `swanctl --terminate` on its gateway"
    return "there are too many sessions for one request: repeat the command"
