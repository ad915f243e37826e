"""`gossipsa sessions`: the past and current sessions of the whole mesh."""

import argparse
import sys
import time
from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json
from gossipsa.cli.common.text_table import print_table, warning
from gossipsa.cli.common.times import add_since, local_time, now_s, past_span
from gossipsa.daemon.admin.session_list import LIMIT, LIMIT_MAX, LoggedSession, SessionList, SessionSearch
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import encodable

_GATEWAYS_SHOWN = 4
_CLOCKS_DIFFER_S = 60


def add_sessions(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "One line for each session in the mesh, oldest first, with the reason for its end. A session must "
        "match every option. Times are in this host's time zone, or in that of the variable TZ. "
        "docs/monitoring.md explains the columns.",
        examples=[
            ("Find out why a user was disconnected last night", "sudo gossipsa sessions alice --since 18:00"),
            ("Find out who had an address", "sudo gossipsa sessions --virtual-ip 10.99.0.7 --at tuesday"),
            (
                "Use a time from another system's log",
                "sudo gossipsa sessions 10.99.0.7 --at '2027-01-05 14:32:10 UTC'",
            ),
        ],
    )
    add_config(parser)
    add_json(parser)
    add = parser.add_argument
    add(
        "about",
        nargs="?",
        default="",
        metavar="NAME-OR-ADDRESS",
        help="an EAP or IKE identity, virtual IP, remote address or client ID",
    )
    add(
        "--user",
        type=_name,
        default=None,
        metavar="NAME",
        help="the authenticated identity, its part before an `@` or a dot, or its common name",
    )
    add("--virtual-ip", type=_address, metavar="ADDRESS", help="the address that the client was assigned")
    add(
        "--remote",
        type=_address,
        metavar="ADDRESS",
        help="an outer address that the client used in that time",
    )
    add("--connection", default="", metavar="NAME", help="the name of the connection in charon")
    add_since(parser)
    add("--until", type=past_span, metavar="TIME", help="end at this time, written as for --since")
    add(
        "--at",
        type=past_span,
        metavar="TIME",
        help="only sessions that existed on this day, minute or second",
    )
    add("--current", action="store_true", help="only sessions that have not ended")
    add(
        "--limit",
        type=_limit,
        default=LIMIT,
        metavar="N",
        help=f"show the N sessions that started last; at most {LIMIT_MAX} (default: {LIMIT})",
    )
    parser.set_defaults(command=_sessions)


def _address(text: str) -> str:
    try:
        return str(ip_address(text))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text[:60]!r} is not an IP address, such as 10.99.0.7") from None


def _name(text: str) -> str:
    if not text:
        raise argparse.ArgumentTypeError("the name is empty. Leave the option out to list all users")
    return text


def _limit(text: str) -> int:
    if not (text.isdecimal() and len(text) < 9 and 1 <= int(text) <= LIMIT_MAX):
        raise argparse.ArgumentTypeError(
            f"give a number from 1 to {LIMIT_MAX}. To list more sessions, divide the time with --until"
        )
    return int(text)


def search_sessions(config: Path, search: SessionSearch) -> SessionList:
    """Ask the daemon to search the logs of all gateways. Raises GossipsaError."""
    return msgspec.convert(ask(config, "sessions", search=msgspec.to_builtins(search)), SessionList)


def _sessions(options: argparse.Namespace) -> None:
    since, until = options.since, options.until and options.until[1]
    if options.at and (since is not None or until is not None):
        raise GossipsaError("--at cannot be combined with --since or --until")
    since, until = options.at or (since, until)
    if since is not None and since > now_s() + _CLOCKS_DIFFER_S:
        raise GossipsaError(f"{local_time(since)} is in the future. Check the date and the time zone")
    if since is not None and until is not None and since > until:
        raise GossipsaError(f"--since {local_time(since)} is after --until {local_time(until)}. Add the day")
    search = SessionSearch(
        about=encodable(options.about),
        user=encodable(options.user or ""),
        virtual_ip=options.virtual_ip or "",
        remote=options.remote or "",
        connection=encodable(options.connection),
        since=since,
        until=until,
        current=options.current,
        limit=options.limit,
    )
    found = search_sessions(options.config, search)
    if options.json:
        print_json(found)
    elif found.logs:
        _print(found, search)
        if not found.sessions and since is not None and (search.about or search.user or search.virtual_ip):
            # Users report the time of a drop only roughly.
            search = msgspec.structs.replace(search, since=None, until=since, limit=1)
            if earlier := search_sessions(options.config, search).sessions:
                print("\nThe last session before that time:")
                _print_table(earlier, search)
    for name, why in sorted(found.gaps.items()):
        print(warning(f"sessions of {name} may be missing: {why}"), file=sys.stderr)
    if not found.logs:
        raise GossipsaError("no gateway's session log could be searched")


def _print(found: SessionList, search: SessionSearch) -> None:
    if found.sessions:
        _print_table(found.sessions, search)
    else:
        span = (("from", search.since), ("until", search.until))
        times = "".join(f" {word} {local_time(at)}" for word, at in span if at is not None)
        hint = " Names and addresses match only as a whole." if search.about or search.user else ""
        print(f"No session matches{times}.{hint}")
    if found.more:
        print("Earlier sessions are left out. To see them, use --limit or --until.")
    elif not (search.current or (found.sessions and search.since is None)):
        for name, begins in sorted(found.logs.items()):
            if begins > (search.since or 0):
                print(f"The log of {name} begins at {local_time(begins)}.")


def _print_table(sessions: Sequence[LoggedSession], search: SessionSearch) -> None:
    headings = ("USER", "VIRTUAL IP", "REMOTE ADDRESS", "CONNECTION", "GATEWAYS")
    rows = (_row(each, search) for each in sessions)
    print_table((*headings, f"START ({_zones(sessions)})", "END", "REASON"), rows)
    if legend := [f"{each.reason or each.state}: {each.detail}" for each in sessions if each.detail]:
        print("", *dict.fromkeys(legend), sep="\n")


def _zones(sessions: Sequence[LoggedSession]) -> str:
    times = (at for each in sessions for at in (each.start or each.legs[0].time, each.last_seen))
    return "/".join(dict.fromkeys(time.localtime(at).tm_zone for at in times))


def _row(session: LoggedSession, search: SessionSearch) -> tuple[str, ...]:
    remotes = {each.remote_address for each in session.legs}
    legs = [each for each in session.legs if search.until is None or each.time <= search.until]
    latest = (legs[-1] if legs else session.legs[0]).remote_address
    remote = next((each for each in (search.remote, search.about) if each in remotes), latest)
    gateways = list(_gateways(session))
    if len(gateways) > _GATEWAYS_SHOWN:
        gateways[1 : 2 - _GATEWAYS_SHOWN] = ["..."]
    return (
        session.identity,
        ", ".join(session.virtual_ips),
        f"{remote} (+{len(remotes) - 1})" if len(remotes) > 1 else remote,
        session.connection,
        " > ".join(gateways),
        _start(session),
        _end(session),
        session.reason or ("waiting" if session.state == "waiting" else ""),
    )


def _gateways(session: LoggedSession) -> Iterator[str]:
    for index, leg in enumerate(session.legs):
        if not index or leg.gateway != session.legs[index - 1].gateway:
            yield leg.gateway


def _start(session: LoggedSession) -> str:
    return local_time(session.start) if session.start else f"before {local_time(session.legs[0].time)}"


def _end(session: LoggedSession) -> str:
    if session.state == "current":
        return "connected"
    return local_time(session.end) if session.end else f"after {local_time(session.last_seen)}"


def session_particulars(session: LoggedSession) -> Iterator[tuple[str, str]]:
    """What the log adds to `gossipsa explain`, each line with a label."""
    yield "Logged in", _start(session)
    if len(session.legs) > 1 or session.state != "current":
        for index, leg in enumerate(session.legs):
            place = f"on {leg.gateway}, from {leg.remote_address}"
            yield ("Then", f"{place}, since {local_time(leg.time)}") if index else ("Served", place)
    if session.state == "unknown":
        yield "Last seen", f"{local_time(session.last_seen)}; {session.detail}"
    elif session.reason:
        yield "Ended", f"{_end(session)}: {session.detail}"
