"""`gossipsa verify`: sends a synthetic client's packets through each standby, and reports where they end."""

import argparse
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, admin_socket, ask_summary, print_json
from gossipsa.cli.common.text_table import table
from gossipsa.cli.common.times import duration
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural
from gossipsa.status import DrillResult, SteeringStatus, Verification

_PATIENCE_S = 65.0
"""Longer than the daemon takes for any request."""


def add_verify(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Each standby serves a synthetic client, with a reserved address from the owner's pool, through its "
        "kernel SAs, firewall, NAT and announced route. Real clients are not affected. For a packet that is "
        "lost, the command names the step and the likely fix.",
        "The exit status is 0 only if every drill ran and passed. Only the results for the targets in "
        "`[verify]` are kept for `status`, `doctor` and the metrics.",
        examples=[
            ("Test with the configured targets", "sudo gossipsa verify"),
            ("Test with a ping and a TCP port", "sudo gossipsa verify 10.0.8.80 10.0.8.53:53"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "targets",
        nargs="*",
        metavar="TARGET",
        help="an address to ping, or ADDRESS:PORT for TCP (default: each gateway's `[verify] targets`)",
    )
    parser.add_argument(
        "--owner", metavar="GATEWAY", help="test only the failover of this gateway's clients (default: all)"
    )
    parser.set_defaults(command=_verify)


def run_drills(config: Path, targets: Sequence[str] = (), *, owner: str | None = None) -> Verification:
    """Have one gateway, or all, run their drills now. Raises GossipsaError."""
    request = {"op": "verify", "targets": targets, "about": owner}
    answer = ask_daemon(admin_socket(config), request, within_s=_PATIENCE_S)
    return msgspec.convert(answer, Verification)


def _verify(options: argparse.Namespace) -> None:
    verification = run_drills(options.config, options.targets, owner=options.owner)
    if options.json:
        print_json(verification)
    else:
        steering = msgspec.convert(ask_summary(options.config).get("steering"), SteeringStatus | None)
        lines = (*render(verification.results), *route_note(steering))
        print(summary(verification.results), "", *lines, sep="\n")
    if not verification.works:
        has_failed = any(each.outcome == "failed" for each in verification.results)
        raise GossipsaError("a drill failed" if has_failed else "not every drill could run")


def summary(results: Sequence[DrillResult]) -> str:
    """One line that counts the outcomes."""
    passed, failed = (sum(each.outcome == word for each in results) for word in ("works", "failed"))
    others = {"failed": failed, "not checked": len(results) - passed - failed}
    rest = "".join(f", {count} {words}" for words, count in others.items() if count)
    return f"{passed} of {plural(len(results), 'drill')} passed{rest}."


def route_note(steering: SteeringStatus | None) -> Iterator[str]:
    """Drills go to the gateways' own addresses, and no gateway can test the router."""
    if steering is not None:
        yield plain(f"Not tested: the router's route to the public address {steering.text}.")


def drill_table(results: Sequence[DrillResult], *, with_age: bool = False) -> Iterator[str]:
    """One line for each drill."""
    headings = ("OWNER", "STANDBY", "POOL", "TARGETS", "RESULT", "AGE")[: 6 if with_age else 5]
    rows = [
        (
            each.owner,
            each.standby or "-",
            each.pool or "-",
            ", ".join(each.targets) or "-",
            each.verdict,
            "-" if each.age_s is None else duration(each.age_s),
        )[: len(headings)]
        for each in results
    ]
    return table(headings, rows)


def render(results: Sequence[DrillResult], *, with_age: bool = False) -> Iterator[str]:
    """The table of the results, followed by each cause with its fix, and the notes."""
    yield from drill_table(results, with_age=with_age)
    for each in results:
        pair = each.owner if each.standby in ("", each.owner) else f"{each.owner} to {each.standby}"
        target = f", target {each.target}" if each.target else ""
        lines = [f"{pair}{target}: {each.cause}"] if each.cause else []
        lines += [f"    {each.remedy}"] if each.remedy else []
        lines += [f"{pair}: {note}" for note in (*each.notes, each.owner_fault) if note]
        yield from ("", *map(plain, lines)) if lines else ()
