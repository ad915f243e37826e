"""What an operator wants to know first: is everybody served? Who is not, and why? What happened last?"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

import msgspec

from gossipsa.cli.status_view import state_of
from gossipsa.diagnosis.outages import MOVING, SILENT
from gossipsa.page.films import Film
from gossipsa.plain_text import plain
from gossipsa.replication.obstacles import Obstacle, summarise
from gossipsa.status import GatewayStatus, MemberStatus, Unserved, UnservedClient

Level = Literal["well", "warning", "problem"]

_COPIES_DUE_S = 10.0
"""Copies of new clients take a moment."""
_COUNTING_S = 5.0
_FINDINGS_SAID = 6
_LEFT = "left"


class Line(msgspec.Struct, frozen=True, array_like=True):
    """One thing to know, and what helps."""

    level: Level
    text: str
    remedy: str = ""


class Last(msgspec.Struct, frozen=True, array_like=True):
    """The latest death of a gateway."""

    time: float
    """Unix seconds."""
    text: str


class GatewayView(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway, by its own word if it answers. What is not known is null."""

    name: str
    site: str
    zone: str
    state: str
    """alive, suspect, failed or left, as the gateway sees it that serves the page."""
    remarks: tuple[str, ...]
    address: str
    version: str
    clients: int | None
    copies: dict[str, int]
    """Its clients by number of copies that can be used."""
    kept: int | None
    """Copies of others' clients that it keeps."""
    immovable: int | None
    """Its clients that nobody could take over now."""
    round_trips: dict[str, float]
    """To the others, in milliseconds."""


class Outlook(msgspec.Struct, frozen=True, kw_only=True):
    """The top of the page, and the gateways below it."""

    gateway: str
    """The one that was asked."""
    mesh: str
    level: Level
    title: str
    lines: tuple[Line, ...]
    last: Last | None
    unserved: tuple[UnservedClient, ...]
    """Some of them: names for those who ask whom it concerns."""
    gateways: tuple[GatewayView, ...]


def look_out(
    statuses: Sequence[GatewayStatus],
    *,
    silent: Sequence[str],
    unserved: Iterable[Unserved],
    films: Sequence[Film],
    now: float,
) -> Outlook:
    """Judges what the gateways say.

    Args:
        statuses: of the gateway that was asked first, then of all others that answered.
        silent: gateways that live and did not answer, or cannot be asked.
        now: Unix seconds.
    """
    own = statuses[0]
    alive = {member.name for member in own.members if member.state == "alive"}
    silent = [name for name in silent if name in alive]
    waiting = tuple(unserved)
    counts: dict[str, Counter[str]] = {}
    for told in waiting:
        for gateway, reasons in told.counts.items():
            counts.setdefault(gateway, Counter()).update(reasons)
    lines = [*_unserved_lines(counts), *_mesh_lines(own, films, counts), *_findings(statuses)]
    lines += _precautions(statuses)
    if silent:
        text = "no answer in time, an invalid answer, or an older release. This page may be incomplete"
        lines.append(Line("warning", f"{', '.join(silent)}: {text}"))
    missing = sum(reasons.total() for reasons in counts.values())
    level, title = _title(own, statuses, missing, is_moving=not _stuck(counts), is_whole=not silent)
    if level == "well" and films and now - films[-1].begins < _COUNTING_S:
        # Who has just moved may be missing in the numbers.
        title = "Everybody is served"
    return Outlook(
        gateway=own.name,
        mesh=own.identity.mesh,
        level=level,
        title=title,
        lines=tuple(Line(line.level, plain(line.text), plain(line.remedy)) for line in lines),
        last=_tell_last(films[-1]) if films else None,
        unserved=_named(waiting),
        gateways=tuple(_gateways(statuses)),
    )


def _title(
    own: GatewayStatus, statuses: Sequence[GatewayStatus], missing: int, *, is_moving: bool, is_whole: bool
) -> tuple[Level, str]:
    if missing:
        verb = "is" if missing == 1 else "are"
        what = f"{missing} client{'' if missing == 1 else 's'} {verb}"
        return ("warning", f"{what} being taken over") if is_moving else ("problem", f"{what} not served")
    if own.name_lost or own.identity.refusal:
        return "problem", f"{own.name} is out of the mesh"
    suspects = [member.name for member in own.members if member.state == "suspect"]
    if suspects:
        return "warning", f"{', '.join(suspects)}: no answer just now"
    others = [member for member in own.members if member.state != _LEFT]
    if others and not any(member.state == "alive" for member in others):
        return "problem", f"{own.name} reaches no other gateway"
    clients = sum(status.owned for status in statuses)
    known = f"{clients} client{'' if clients == 1 else 's'}"
    if not is_whole:
        return "warning", f"{known} served, and not all gateways answer"
    return "well", f"Everybody is served: {known}"


def _tell_last(film: Film) -> Last:
    if film.is_vetoed:
        text = f"{film.gateway}: gossipsa fell silent, and the IKE daemon went on serving its clients"
    else:
        takers = Counter(film.takers[each.taker] for each in film.clients if each.served_s is not None)
        whither = ", ".join(f"{name} {count}" for name, count in takers.most_common())
        ends = [each.served_s for each in film.clients if each.served_s is not None]
        text = f"{film.gateway} fell silent. {film.served} of {len(film.clients)} clients were taken over"
        if ends:
            text += f", the last after {max(ends):.1f} s ({whither})"
    return Last(film.begins, plain(text))


def _stuck(counts: dict[str, Counter[str]]) -> int:
    return sum(count for reasons in counts.values() for why, count in reasons.items() if why != MOVING)


def _unserved_lines(counts: dict[str, Counter[str]]) -> Iterator[Line]:
    for gateway, reasons in sorted(counts.items()):
        for why, count in reasons.most_common():
            which = f"{count} client{'' if count == 1 else 's'} of {gateway}"
            if why == MOVING:
                yield Line("warning", f"{which}: being taken over now")
            elif why == SILENT:
                yield Line(
                    "problem",
                    f"{which}: called, and no answer",
                    "Tried again every half a minute. Whoever is in a hurry connects anew",
                )
            else:
                yield Line(
                    "problem",
                    f"{which} {Obstacle.of(why).summary}: nobody could take them over",
                    f"They have to connect anew, or {gateway} has to come back: docs/client-not-carried.md",
                )


def _mesh_lines(own: GatewayStatus, films: Sequence[Film], counts: dict[str, Counter[str]]) -> Iterator[Line]:
    """Gateways that are not there."""
    if own.name_lost:
        yield Line(
            "problem", f"{own.name}: another host has its name", "Stop gossipsa there, restart it here"
        )
    if own.identity.refusal:
        yield Line(
            "problem",
            f"{own.name}: its identity does not count any more ({own.identity.refusal})",
            "Have the authority issue another one: docs/identities.md",
        )
    latest = {film.gateway: film for film in films}
    others = [member for member in own.members if member.state != _LEFT]
    dead = [member.name for member in others if member.state == "failed"]
    if len(dead) > 1 and len(dead) == len(others):
        yield Line(
            "problem",
            f"{own.name} reaches none of {len(dead)} gateways: it is cut off, or all are dead",
            "Look at another gateway's page, and at the network of this one",
        )
        return
    for name in dead:
        film = latest.get(name)
        if film is not None and film.is_vetoed:
            yield Line(
                "warning",
                f"{name}: gossipsa is dead or cut off, and the IKE daemon lives: its clients stay there",
                f"On {name}: systemctl status gossipsa",
            )
        elif name not in counts:
            yield Line("warning", f"{name} is dead or cut off, and its clients are with others")
        else:
            yield Line("problem", f"{name} is dead or cut off")


def _findings(statuses: Sequence[GatewayStatus]) -> Iterator[Line]:
    """What the gateways found wrong with themselves."""
    findings = [(status.name, finding) for status in statuses for finding in status.findings]
    findings.sort(key=lambda pair: pair[1].severity != "problem")
    for name, finding in findings[:_FINDINGS_SAID]:
        level: Level = "problem" if finding.severity == "problem" else "warning"
        yield Line(level, f"{name}: {finding.cause}", finding.remedy)
    if len(findings) > _FINDINGS_SAID:
        yield Line("warning", f"{len(findings) - _FINDINGS_SAID} more findings", "gossipsa doctor")


def _precautions(statuses: Sequence[GatewayStatus]) -> Iterator[Line]:
    """What would hurt if another gateway died now."""
    for status in statuses:
        if status.draining:
            yield Line("warning", f"{status.name} is being emptied: {status.owned} clients left")
        if status.immovable:
            yield Line(
                "warning",
                f"{status.name}: {summarise(status.immovable)}",
                "gossipsa clients --cannot-be-moved",
            )
        if status.short_since_s is not None and status.short_since_s >= _COPIES_DUE_S:
            yield Line(
                "warning",
                f"{status.name}: clients without all their copies for {status.short_since_s:.0f} s",
                "Too few gateways have room, or reach each other",
            )


def _named(waiting: Iterable[Unserved]) -> tuple[UnservedClient, ...]:
    """Each once. Who says why it cannot take one over knows more than who is only asked to wait."""
    named: dict[str, UnservedClient] = {}
    for told in waiting:
        for client in told.clients:
            known = named.get(client.client)
            if known is None or (known.why == MOVING and client.why != MOVING):
                named[client.client] = msgspec.structs.replace(
                    client, identity=plain(client.identity), detail=plain(client.detail)
                )
    return tuple(sorted(named.values(), key=lambda each: (each.why == MOVING, each.owner, each.identity)))


def _gateways(statuses: Sequence[GatewayStatus]) -> Iterator[GatewayView]:
    own = statuses[0]
    told = {status.name: status for status in statuses}
    seen = {name: [m for status in statuses for m in status.members if m.name == name] for name in told}
    members = {member.name: member for member in own.members}
    for name in sorted({*told, *members}):
        status, member = told.get(name), members.get(name)
        remarks = _remarks(name, member, status, statuses)
        identity = status.identity if status is not None else None
        address = member.address if member is not None else next((m.address for m in seen[name]), "")
        yield GatewayView(
            name=name,
            site=identity.site if identity is not None else member.site if member is not None else "",
            zone=identity.zone if identity is not None else member.zone if member is not None else "",
            state=member.state if member is not None else "alive",
            remarks=tuple(remarks),
            address=address,
            version=status.version if status is not None else "",
            clients=status.owned if status is not None else None,
            copies=status.copies if status is not None else {},
            kept=status.roles.get("replica", 0) if status is not None else None,
            immovable=_at_risk(status),
            round_trips={
                each.name: each.round_trip_ms
                for each in (status.members if status is not None else ())
                if each.round_trip_ms is not None and each.state == "alive"
            },
        )


def _remarks(
    name: str, member: MemberStatus | None, status: GatewayStatus | None, statuses: Sequence[GatewayStatus]
) -> Iterator[str]:
    if member is None:
        yield "serves this page"
        if status is not None and status.draining:
            yield "draining"
    else:
        yield from state_of(member)[1:]
    if member is None or member.state == "alive":
        deaf = [
            other.name
            for other in statuses
            for seen in other.members
            if seen.name == name and seen.state == "failed"
        ]
        if deaf:
            yield f"not reached by {', '.join(deaf)}"


def _at_risk(status: GatewayStatus | None) -> int | None:
    if status is None or status.rehearsal is None:
        return None
    return sum(status.rehearsal.left.values())
