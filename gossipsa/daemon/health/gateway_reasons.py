"""Judges the gateways of the mesh, their mesh identities and the service addresses."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from gossipsa.core.drain import DrainReason
from gossipsa.core.swim.outputs import Way
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.examination import Check, named
from gossipsa.plain_text import plural
from gossipsa.status import GatewayStatus, MemberStatus
from gossipsa.wire.levels import LEVEL

UP_STATES = ("alive", "suspect")
IDENTITY_WARNING_S = 30 * 86_400
IDENTITY_CRITICAL_S = 3 * 86_400

_RENEW = (
    "run `gossipsa authority renew` where the authority key is, then `gossipsa renew FILE` on any gateway; "
    "no restart is needed"
)
_UNDRAIN = "run `gossipsa undrain` there when the maintenance is finished"
_PATHS = {
    Way.DATAGRAMS_OUT.value: "UDP from {0} to {1}",
    Way.DATAGRAMS_IN.value: "UDP from {1} to {0}",
    Way.STREAM.value: "TCP between {0} and {1}",
}


def peers(status: GatewayStatus) -> list[MemberStatus]:
    """The other gateways, including those that have left."""
    return [member for member in status.members if member.name != status.name]


def reachable_peers(status: GatewayStatus) -> list[MemberStatus]:
    """The other gateways that are up and have a direct path to this one. Only these can be standbys."""
    return [each for each in peers(status) if each.state in UP_STATES and len(each.closed) < len(Way)]


def mesh_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """What one gateway sees of the whole mesh."""
    for member in peers(status):
        yield from _member_reasons(member, observer=status.name)
    yield from _identity_reasons(status)
    yield from _address_reasons(status)


def partition_reasons(statuses: Sequence[GatewayStatus]) -> Iterator[Reason]:
    """Gateways that are up as the first gateway sees them, but that others have declared dead."""
    own = statuses[0]
    up = {own.name, *(member.name for member in own.members if member.state == "alive")}
    observers: dict[str, list[str]] = {}
    for status in statuses[1:]:
        for member in peers(status):
            if member.state == "failed" and member.name in up:
                observers.setdefault(member.name, []).append(status.name)
    for name, names in observers.items():
        cause = f"is up as seen from {own.name}, but was declared dead by {named(sorted(names))}"
        remedy = "if this lasts more than a few seconds, check the network between these gateways"
        yield reason(Condition.GATEWAY_DOWN, Check.MESH, name, cause, remedy)


def own_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """What only a gateway itself can report."""
    name = status.name
    if status.name_lost:
        yield reason(
            Condition.IDENTITY_REFUSED,
            Check.MESH,
            name,
            "excluded from the mesh, because another host uses the same mesh identity",
            "if the other host is a clone, stop gossipsa there; then restart gossipsa on this gateway",
        )
    if status.identity.refusal and status.identity.ends_in_s > 0:
        yield reason(
            Condition.IDENTITY_REFUSED,
            Check.IDENTITY,
            name,
            f"excluded from the mesh, because its mesh identity is not valid ({status.identity.refusal})",
            "have the authority issue a new mesh identity, and restart gossipsa with it",
        )
    if not reachable_peers(status):
        yield _no_standby(status)
    yield from _track_reasons(status)
    if DrainReason.IKE_DAEMON_MISSING.value in status.draining_because:
        yield reason(
            Condition.GATEWAY_FAULT,
            Check.CHARON,
            name,
            "charon is not running, so gossipsa is moving the clients to other gateways",
            "start strongSwan there; the gateway then accepts clients again",
        )
    elif status.draining and status.draining_because != (DrainReason.TRACK_FAILED.value,):
        cause = f"draining: {plural(status.owned, 'client')} left, {status.moving} being moved"
        cause = cause if status.owned or status.moving else "drained: it takes over no clients"
        yield reason(Condition.DRAINING, Check.MESH, name, cause, _UNDRAIN)


def _track_reasons(status: GatewayStatus) -> Iterator[Reason]:
    is_drained = DrainReason.TRACK_FAILED.value in status.draining_because
    if not is_drained:
        outcome = "this does not drain the gateway, because no other one is healthier"
    elif status.owned:
        outcome = f"draining, {plural(status.owned, 'client')} left"
    else:
        outcome = "the gateway is drained"
    for check in status.tracked:
        if check.state == "failed":
            cause = f"{check.name}: {check.problem}; {outcome}"
            remedy = "repair it; the check then recovers by itself"
        elif check.state == "recovering":
            cause = f"{check.name} passes again, but not yet for long enough"
            cause += f"; {outcome}" if is_drained else ""
            remedy = "wait for `[track] up_delay_ms`, or longer if the check has failed repeatedly"
        else:
            continue
        yield reason(Condition.TRACK_FAILED, Check.MESH, status.name, cause, remedy)


def _no_standby(status: GatewayStatus) -> Reason:
    others = peers(status)
    ports = "UDP and TCP reach the mesh port in both directions"
    if not others:
        what, remedy = (
            "has not found any other gateway",
            f"add a gateway, or check `mesh.seeds` and that {ports}",
        )
    elif all(member.state == "left" for member in others):
        what, remedy = "every other gateway has left the mesh", "start gossipsa on another gateway"
    else:
        what, remedy = (
            "cannot reach any other gateway",
            f"check that the others are running, and that {ports}",
        )
    return reason(
        Condition.NO_STANDBY, Check.MESH, status.name, f"{what}, so no client can fail over", remedy
    )


def _member_reasons(member: MemberStatus, *, observer: str) -> Iterator[Reason]:
    def about(condition: Condition, cause: str, remedy: str) -> Reason:
        return reason(condition, Check.MESH, member.name, cause, remedy)

    if member.state == "left":
        return
    if member.state not in UP_STATES:
        yield about(
            Condition.GATEWAY_DOWN,
            f"down or unreachable{' (it was drained before)' if member.draining else ''}",
            "check that the host is running and reachable, then run `gossipsa doctor` there",
        )
        return
    if member.state == "suspect":
        remedy = "look again in a few seconds: it either answers or is declared dead"
        yield about(Condition.GATEWAY_SUSPECTED, "has just stopped answering probes", remedy)
    if member.flapping:
        remedy = "look for packet loss on the path, an overloaded host, or restarts of gossipsa there"
        yield about(Condition.GATEWAY_FLAPPING, "has failed and returned repeatedly (flapping)", remedy)
    yield from _path_reasons(member, observer=observer)
    if 0 < member.level < LEVEL:
        remedy = "upgrade it before you drain a gateway"
        yield about(Condition.OLDER_RELEASE, "runs an older version of gossipsa", remedy)


def _path_reasons(member: MemberStatus, *, observer: str) -> Iterator[Reason]:
    port = member.address.rpartition(":")[2]
    allow = f"allow UDP and TCP in both directions on the mesh port{f' ({port})' if port else ''}"
    if len(member.closed) == len(Way):
        causes = [f"is up, but has no direct path to {observer}: neither can be the other's standby"]
        allow += "; if one gateway has only IPv4 and the other only IPv6, give one of them both"
    else:
        paths = [_PATHS.get(way, "a path between {0} and {1}") for way in member.closed]
        causes = [f"is up, but {path.format(observer, member.name)} is blocked" for path in paths]
    for cause in causes:
        yield reason(Condition.PATH_BLOCKED, Check.MESH, member.name, cause, allow)


def _identity_reasons(status: GatewayStatus) -> Iterator[Reason]:
    now_s = status.identity.ends_s - status.identity.ends_in_s
    ends = {member.name: member.ends_s for member in status.members if member.state != "left"}
    ends[status.name] = status.identity.ends_s
    for name, ends_s in sorted(ends.items()):
        left_s = ends_s - now_s
        if not ends_s or left_s >= IDENTITY_WARNING_S:
            continue
        if left_s <= 0:
            condition = Condition.IDENTITY_REFUSED
            cause = "excluded from the mesh, because its mesh identity has expired"
        else:
            is_imminent = left_s < IDENTITY_CRITICAL_S
            condition = Condition.IDENTITY_EXPIRES_NOW if is_imminent else Condition.IDENTITY_EXPIRES
            cause = f"the mesh identity expires in {time_left(left_s)}; the mesh then excludes the gateway"
        yield reason(condition, Check.IDENTITY, name, cause, _RENEW)


def time_left(seconds: int) -> str:
    """A positive duration in whole days, or in hours if it is shorter than two days."""
    if seconds >= 2 * 86_400:
        return plural(seconds // 86_400, "day")
    return plural(seconds // 3_600, "hour") if seconds >= 3_600 else "less than an hour"


def _address_reasons(status: GatewayStatus) -> Iterator[Reason]:
    up = {status.name, *(member.name for member in status.members if member.state in UP_STATES)}
    has_left = {member.name for member in status.members if member.state == "left"}
    for each in status.addresses:
        if not each.holder and each.home and each.home not in has_left and status.settled:
            yield reason(
                Condition.ADDRESS_NOT_SERVED,
                Check.ADDRESSES,
                each.home,
                f"no gateway holds its service address {each.address}",
                "`gossipsa addresses` and `gossipsa events` show why",
            )
        elif each.holder in up and not each.takers and reachable_peers(status):
            yield reason(
                Condition.ADDRESS_UNPROTECTED,
                Check.ADDRESSES,
                each.holder,
                f"no standby would take over the service address {each.address}",
                "another gateway must be up, not drained, and list its network in `[addresses] takes`",
            )
