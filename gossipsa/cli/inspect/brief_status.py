"""Formats a gateway's status for one screen of a terminal. It does not grow with the clients."""

import re
import shutil
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from gossipsa.cli.inspect.status_view import gateway_rows, remarks_of
from gossipsa.daemon.health.conditions import Severity
from gossipsa.daemon.health.summary import Health
from gossipsa.daemon.health.terminal_view import render_health
from gossipsa.findings import named
from gossipsa.plain_text import plain, plural
from gossipsa.status import GatewayStatus

_ROWS = 22
"""A screen of 24 rows also has the command and the next prompt."""
_LABEL_WIDTH = 15
_COLOURED = re.compile(r"^(\x1b\[[\d;]+m)(.*?)(\x1b\[0m)")
"""The codes take no room on the screen."""
_DETAILS = ("Name", "Version", "Mesh identity", "Armed for", "On failure")
_FIRST_OMITTED = ("In step", "Standby for", "Pools", "Drills", "Last move")
_MORE = "`gossipsa status --all` has the details, and `gossipsa clients` the clients."


def render_brief(status: GatewayStatus, health: Health) -> list[str]:
    """The health summary and the main facts.

    To fit the screen, it omits the less important facts, and then warnings. It never omits a fault.
    """
    width = max(40, shutil.get_terminal_size().columns)
    facts, reasons = _facts(status), list(health.reasons)
    optional = [label for label in _FIRST_OMITTED if label in facts]
    is_healthy = all(each.severity is Severity.WARNING for each in reasons)
    while True:
        lines = [*_health(replace(health, reasons=tuple(reasons)), width)]
        if omitted := len(health.reasons) - len(reasons):
            lines.append(f"({plural(omitted, 'warning')} not shown)")
        lines.append("")
        for label, text in facts.items():
            lines += _wrapped(f"{label + ':':<{_LABEL_WIDTH}}{plain(text)}", width, indent=_LABEL_WIDTH)
        lines += ["", *_wrapped(_MORE, width, indent=0)]
        if len(lines) <= _ROWS:
            return lines
        if optional:
            del facts[optional.pop(0)]
        elif reasons and is_healthy:
            reasons.pop()
        else:
            return lines


def _health(health: Health, width: int) -> Iterator[str]:
    for line in render_health(health):
        first, *rest = _wrapped(_COLOURED.sub(r"\2", line), width, indent=4 if line[:1] == " " else 2) or [""]
        if colour := _COLOURED.match(line):
            end = len(colour[2])
            first = f"{colour[1]}{first[:end]}{colour[3]}{first[end:]}"
        yield from (first, *rest)


def _wrapped(text: str, width: int, *, indent: int) -> list[str]:
    return textwrap.wrap(text, width, subsequent_indent=" " * indent, break_on_hyphens=False)


def _facts(status: GatewayStatus) -> dict[str, str]:
    members = sorted(status.members, key=lambda each: (each.state == "alive", each.name))
    drills = Counter(each.verdict for each in status.drills)
    facts = {
        "This gateway": f"{status.name}, version {status.version or 'not reported'}",
        "Others": named(f"{it.name} ({', '.join([it.state, *remarks_of(it)])})" for it in members) or "none",
        "Addresses": _by_holder((each.holder, each.address) for each in status.addresses),
        "Pools": named(f"{each.name} ({each.leases} of {each.size} in use)" for each in status.pools),
        **{label: text for label, text in gateway_rows(status).items() if label not in _DETAILS},
        "Drills": ", ".join(f"{verdict} ({count})" for verdict, count in sorted(drills.items()))
        or "none, so traffic is not checked. They need `[verify] targets` and a standby",
    }
    return {label: text for label, text in facts.items() if text}


def _by_holder(addresses: Iterable[tuple[str, str]]) -> str:
    held: dict[str, list[str]] = {}
    for holder, address in addresses:
        held.setdefault(holder, []).append(address)
    return named(f"{named(some)} on {holder or 'no gateway'}" for holder, some in sorted(held.items()))
