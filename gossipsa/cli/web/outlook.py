"""The current state of the mesh for the web page: the health summary, and the gateways on the map."""

from collections.abc import Iterable, Iterator, Sequence, Set
from typing import Literal

import msgspec

from gossipsa.cli.common.outcomes import describe_failover
from gossipsa.cli.inspect.status_view import remarks_of
from gossipsa.core.inspection.outages import MOVING
from gossipsa.daemon.features.history.entries import simultaneous
from gossipsa.daemon.health.client_reasons import count_protected
from gossipsa.daemon.health.conditions import Condition, Reason, Severity
from gossipsa.daemon.health.gateway_reasons import UP_STATES, reachable_peers
from gossipsa.daemon.health.summary import Health, State, assess, not_checked_reason
from gossipsa.findings import named
from gossipsa.plain_text import plain
from gossipsa.status import (
    AddressStatus,
    DrillResult,
    Failover,
    GatewayStatus,
    MemberStatus,
    SteeringStatus,
    Unserved,
    UnservedClient,
)

type Level = Literal["well", "warning", "problem"]

_RESULTS_MAX, _LATEST_MAX = 20, 5
_LEVELS: dict[State, Level] = {State.HEALTHY: "well", State.DEGRADED: "warning", State.CRITICAL: "problem"}


class Line(msgspec.Struct, frozen=True, array_like=True):
    """One reason of the health summary, as the page lists it."""

    level: Level
    text: str
    remedy: str = ""
    severity: Severity = Severity.WARNING


class Last(msgspec.Struct, frozen=True, array_like=True):
    """The result of a failover or a planned move."""

    time: float
    """Unix seconds."""
    text: str
    planned: bool


class GatewayView(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway on the map. Values that only the gateway itself knows are None if it did not answer."""

    name: str
    site: str
    zone: str
    state: str
    """alive, suspect, failed or left, as seen by the gateway that serves the page."""
    remarks: tuple[str, ...]
    address: str
    version: str
    clients: int | None
    copies: dict[str, int]
    """Its clients, counted by their number of usable copies."""
    kept: int | None
    """For how many clients of other gateways it is a replica."""
    immovable: int | None
    """How many of its clients are unprotected."""
    round_trips: dict[str, float]
    """The round-trip times to the other gateways, in milliseconds."""
    standbys: dict[str, int] | None = None
    """By standby, how many of its clients would fail over to that gateway; None if this is not known."""
    severity: Severity | None = None
    """The severity of the most serious reason that concerns it."""


class Outlook(msgspec.Struct, frozen=True, kw_only=True):
    """What the page shows at its top and on the map."""

    gateway: str
    """The gateway that was asked."""
    mesh: str
    level: Level
    """The health state: `well` is healthy, `warning` is degraded, and `problem` is critical."""
    title: str
    lines: tuple[Line, ...]
    latest: tuple[Last, ...]
    """The last failover with those at the same time, and the last planned move if that was later."""
    unserved: tuple[UnservedClient, ...]
    """A sample of the clients that have no owner."""
    gateways: tuple[GatewayView, ...]
    addresses: tuple[AddressStatus, ...] = ()
    """The service addresses."""
    steering: SteeringStatus | None = None
    """The public address in front of them, if there is one."""
    health: Health | None = None
    """The health summary from which `level`, `title` and `lines` are derived."""
    drills: tuple[DrillResult, ...] = ()
    """The latest failover drills of all gateways."""
    results: tuple[Last, ...] = ()
    """The latest entries of the failover history, oldest first."""


def look_out(
    statuses: Sequence[GatewayStatus],
    *,
    silent: Sequence[str],
    unserved: Iterable[Unserved],
    entries: Sequence[Failover] = (),
    vetoed: Set[str] = frozenset(),
    not_asked: int = 0,
    total: int = 0,
) -> Outlook:
    """Combine the gateways' reports.

    Args:
        statuses: of the gateway that was asked, followed by all others that answered.
        silent: gateways that did not answer.
        entries: the failover history.
        vetoed: the dead gateways whose charon still answers.
        not_asked: how many gateways were skipped, because the mesh is too large to ask all.
        total: see `assess`.
    """
    own = statuses[0]
    reports = tuple(unserved)
    # Without any report, the daemon is too old for that query, and the statuses have to do.
    health = assess(
        own,
        others=statuses[1:],
        unserved=reports or None,
        unchecked=_unchecked(own, silent, not_asked),
        total=total,
    )
    latest = simultaneous(own.last_failover, entries)[:_LATEST_MAX] if own.last_failover else []
    latest += [own.last_move] if own.last_move and own.last_move.planned else []
    return Outlook(
        gateway=own.name,
        mesh=own.identity.mesh,
        level=_LEVELS[health.state],
        title=plain(health.summary),
        lines=tuple(_line(reason, vetoed) for reason in health.reasons),
        latest=tuple(map(_result, latest)),
        unserved=_named(reports),
        gateways=tuple(_gateways(statuses, health)),
        addresses=_addresses(statuses),
        steering=own.steering,
        health=health,
        drills=tuple(drill for status in statuses for drill in status.drills),
        results=tuple(map(_result, entries[-_RESULTS_MAX:])),
    )


def _unchecked(own: GatewayStatus, silent: Sequence[str], not_asked: int) -> Iterator[Reason]:
    for member in own.members:
        if member.state in UP_STATES and member.name in silent:
            cause = "did not report its clients: it is slow, or sent an invalid answer"
            yield not_checked_reason(member.name, cause, "run `gossipsa status` there")
    if not_asked:
        cause = f"the mesh is too large to query fully, so the most distant {not_asked} were skipped"
        yield not_checked_reason("", cause, "use the metrics of each gateway")


def _line(reason: Reason, vetoed: Set[str]) -> Line:
    text = f"{named(reason.gateways)}: {reason.cause}" if reason.gateways else reason.cause
    remedy = reason.remedy
    if reason.condition is Condition.GATEWAY_DOWN and (serving := sorted(vetoed & set(reason.gateways))):
        text += f". charon still answered on {named(serving)}, so the clients stayed there, unprotected"
        remedy = "run `systemctl status gossipsa` there, and check that the mesh port is reachable"
    level: Level = "problem" if reason.severity is Severity.CRITICAL else "warning"
    return Line(level, plain(text), plain(remedy), reason.severity)


def _result(entry: Failover) -> Last:
    return Last(entry.time, describe_failover(entry), entry.planned)


def _addresses(statuses: Sequence[GatewayStatus]) -> tuple[AddressStatus, ...]:
    """Each service address once, as its holder reports it, or else as the first gateway that knows it."""
    found: dict[str, AddressStatus] = {}
    for status in statuses:
        for each in status.addresses:
            if each.address not in found or each.holder == status.name:
                found[each.address] = each
    return tuple(found[address] for address in sorted(found))


def _named(waiting: Iterable[Unserved]) -> tuple[UnservedClient, ...]:
    """Each client once. A replica's reason for refusing a client is preferred to a report of "moving"."""
    clients: dict[str, UnservedClient] = {}
    for report in waiting:
        for client in report.clients:
            known = clients.get(client.client)
            if known is None or (known.why == MOVING and client.why != MOVING):
                clients[client.client] = msgspec.structs.replace(
                    client, identity=plain(client.identity), detail=plain(client.detail)
                )
    return tuple(sorted(clients.values(), key=lambda each: (each.why == MOVING, each.owner, each.identity)))


def _gateways(statuses: Sequence[GatewayStatus], health: Health) -> Iterator[GatewayView]:
    own = statuses[0]
    reported = {status.name: status for status in statuses}
    seen = {name: [m for status in statuses for m in status.members if m.name == name] for name in reported}
    members = {member.name: member for member in own.members}
    for name in sorted({*reported, *members}):
        status, member = reported.get(name), members.get(name)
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
            clients=status.served if status is not None else None,
            copies=status.copies if status is not None else {},
            kept=status.roles.get("replica", 0) if status is not None else None,
            immovable=count_protected(status)[1] if status is not None else None,
            round_trips={
                each.name: each.round_trip_ms
                for each in (status.members if status is not None else ())
                if each.round_trip_ms is not None and each.state == "alive"
            },
            standbys=_standbys(status),
            severity=health.worst(name),
        )


def _remarks(
    name: str, member: MemberStatus | None, status: GatewayStatus | None, statuses: Sequence[GatewayStatus]
) -> Iterator[str]:
    if member is None:
        yield "serves this page"
        if status is not None and status.draining:
            yield "draining"
        if status is not None and status.ike_daemon_down:
            yield "charon down"
        if status is not None and any(each.has_failed for each in status.tracked):
            yield "failed check"
    else:
        yield from remarks_of(member)
    if member is None or member.state == "alive":
        others = [
            other.name
            for other in statuses
            for seen in other.members
            if seen.name == name and seen.state == "failed"
        ]
        if others:
            yield f"declared dead by {', '.join(others)}"


def _standbys(status: GatewayStatus | None) -> dict[str, int] | None:
    if status is None or status.rehearsal is None:
        return None
    # The prediction is a few seconds old, and may name a gateway that has failed since.
    up = {member.name for member in reachable_peers(status)}
    return {name: count for name, count in status.rehearsal.carried.items() if name in up}
