"""One client in words: where it is, and what would become of it."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from gossipsa.cli.found_client import FoundClient
from gossipsa.cli.times import duration, local_time, now_s
from gossipsa.replication.obstacles import Obstacle

_TAKEOVERS = {
    "waiting": "waits for its turn to take it over",
    "claiming": "asks the other gateways whether it may take it over",
    "queued": "takes it over next",
    "installing": "is taking it over",
    "redirecting": "has told the client to come, and waits for its answer",
    "activating": "is taking it over: the client has answered",
    "yielded": "leaves it to another gateway",
    "removing": "gives up taking it over for the moment",
    "held": "could not take it over, and tries again later",
}


class Remark(msgspec.Struct, frozen=True):
    """One line about a client."""

    text: str
    is_warning: bool = False


def headline(client: FoundClient) -> str:
    """Where it is."""
    name = client.names[0] if client.names else client.client
    if client.status is None:
        return f"{name} is gone: no gateway serves it or has a copy"
    if client.owner_answers:
        return f"{name} is served by {client.owner}{_since(client.since)}"
    return f"{name} was served by {client.owner} when its copies were made; {client.owner} does not answer"


def particulars(client: FoundClient) -> Iterator[tuple[str, str]]:
    """What is known of it, with labels."""
    status = client.status
    rows = [("names", ", ".join(client.names[1:]))]
    if status is not None:
        children = f"{status.children} CHILD_SA{'' if status.children == 1 else 's'}"
        rows += [
            ("outside", status.remote),
            ("connection", f"{status.connection or '?'}, {children}"),
            ("IKE_SA", status.ike_spis),
        ]
    rows.append(("id", client.client))
    rows += [
        ("copy at", f"{copy.gateway}: {'can take it over' if copy.usable else copy.because}")
        for copy in client.copies
    ]
    yield from ((label, text) for label, text in rows if text)


def prospects(client: FoundClient) -> Iterator[Remark]:
    """What would come next."""
    under_way = {own: _TAKEOVERS[role] for own, role in client.roles.items() if role in _TAKEOVERS}
    yield from (Remark(f"{own} {what}") for own, what in under_way.items())
    if not client.owner_answers or client.status is None:
        if client.status is not None and not under_way:
            holders, verb = ", ".join(client.roles), "has" if len(client.roles) == 1 else "have"
            yield Remark(f"{holders} {verb} a copy; nobody is taking it over")
        return
    if reason := client.status.unprotected_because:
        yield Remark(
            f"it cannot be moved: if {client.owner} dies now, the client has to reconnect. {reason}",
            is_warning=True,
        )
        yield Remark("docs/client-not-carried.md explains each reason")
        return
    if client.taker:
        yield Remark(
            f"if {client.owner} died now, {client.taker} would take it over: the first copy that can"
        )
        if client.status.nat == "closed":
            nat = f"it is behind a NAT that may keep {client.taker} out: docs/behind-nat.md"
            yield Remark(nat, is_warning=True)
        return
    reasons = {Obstacle.of(copy.because) for copy in client.copies if not copy.usable}
    if not client.copies:
        yield Remark("it cannot be moved now: no other gateway has a copy", is_warning=True)
    elif reasons == {Obstacle.OTHER}:
        yield Remark("it cannot be moved now: no copy can be used yet", is_warning=True)
    else:
        yield Remark(
            "it cannot be moved: if its gateway dies, it has to connect anew. docs/client-not-carried.md "
            "says what helps against each of these reasons",
            is_warning=True,
        )


def _since(since: float | None) -> str:
    if since is None:
        return ""
    return f" since {local_time(since)} ({duration(now_s() - since)})"
