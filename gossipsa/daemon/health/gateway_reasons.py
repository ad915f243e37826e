"""Judges the gateways of the mesh, their mesh identities and the service addresses."""

from collections.abc import Iterator, Sequence

from gossipsa.core.drain import DrainReason
from gossipsa.core.swim.outputs import MeshPath
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.daemon.health.outcome_reasons import outcome_reasons, reach_reasons
from gossipsa.daemon.health.refusal_reasons import refusal_reasons
from gossipsa.findings import Check, named
from gossipsa.plain_text import plural
from gossipsa.status import AddressStatus, GatewayStatus, MemberStatus

UP_STATES = ("alive", "suspect")
IDENTITY_WARNING_S = 30 * 86_400
IDENTITY_CRITICAL_S = 3 * 86_400

_RENEW = (
    "run `gossipsa authority renew` where the authority key is, then `gossipsa renew FILE` on any gateway; "
    "no restart is needed"
)
_UNDRAIN = "run `gossipsa undrain` there when the maintenance is finished"
_PATHS = {
    MeshPath.DATAGRAMS_OUT.value: "UDP from {0} to {1}",
    MeshPath.DATAGRAMS_IN.value: "UDP from {1} to {0}",
    MeshPath.STREAM.value: "TCP between {0} and {1}",
}


def peers(status: GatewayStatus) -> list[MemberStatus]:
    """The other gateways, including those that have left."""
    return [member for member in status.members if member.name != status.name]


def reachable_peers(status: GatewayStatus) -> list[MemberStatus]:
    """The other gateways that are up and have a direct path to this one. Only these can be standbys."""
    return [each for each in peers(status) if each.state in UP_STATES and len(each.closed) < len(MeshPath)]


def unheard_peers(statuses: Sequence[GatewayStatus]) -> list[MemberStatus]:
    """The gateways that are up as the first gateway sees them, but whose own status is not available."""
    answering = {status.name for status in statuses}
    return [each for each in peers(statuses[0]) if each.state in UP_STATES and each.name not in answering]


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


def published_reasons(member: MemberStatus) -> Iterator[Reason]:
    """What a live gateway publishes about itself, for when its own status is not available."""
    there = "run `gossipsa status` there"
    if member.has_unserved:
        cause = "could not take over some clients, or cannot restore something that its clients need"
        yield reason(Condition.CLIENTS_NOT_SERVED, Check.CLIENTS, member.name, cause, there)
    if member.ike_daemon_down:
        yield _charon_down(member.name)
    if member.draining and not (member.ike_daemon_down or member.failed_checks):
        # Not every cause of a drain is published, so this need not be the operator's.
        cause = "drained or draining: it takes over no clients"
        yield reason(Condition.DRAINING, Check.MESH, member.name, cause, f"{there} for the reason")


def _charon_down(gateway: str) -> Reason:
    cause = "charon is not running or does not respond, so no client can connect or fail over to it"
    remedy = "start strongSwan there, or restart it; the gateway then accepts clients again"
    return reason(Condition.GATEWAY_FAULT, Check.CHARON, gateway, cause, remedy)


def _is_charon_down(status: GatewayStatus) -> bool:
    return status.ike_daemon_down or DrainReason.IKE_DAEMON_MISSING.value in status.draining_because


def own_reasons(status: GatewayStatus, *, is_charon_explained: bool = False) -> Iterator[Reason]:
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
    yield from refusal_reasons(status, is_alone=not reachable_peers(status))
    yield from outcome_reasons(status)
    for problem in status.unfinished_moves:
        remedy = "correct the cause; gossipsa keeps the address, and tries the rest again every 30 s"
        yield reason(Condition.CHECK_PROBLEM, Check.ADDRESSES, name, problem, remedy)
    for problem in status.unrepaired:
        remedy = "remove the cause, and gossipsa repairs the rest. A client without SAs may have to reconnect"
        yield reason(Condition.CLIENTS_NOT_SERVED, Check.CLIENTS, name, f"cannot restore {problem}", remedy)
    if _is_charon_down(status):
        if not is_charon_explained:
            yield _charon_down(name)
    elif status.draining and status.draining_because != (DrainReason.TRACK_FAILED.value,):
        cause = f"draining: {plural(status.owned, 'client')} left, {status.moving} being moved"
        cause = cause if status.owned or status.moving else "drained: it takes over no clients"
        if status.draining_because and DrainReason.OPERATOR.value not in status.draining_because:
            cause, remedy = f"{cause} ({', '.join(status.draining_because)})", ""
        else:
            remedy = _UNDRAIN
        yield reason(Condition.DRAINING, Check.MESH, name, cause, remedy)


def _no_standby(status: GatewayStatus) -> Reason:
    others = peers(status)
    ports = "UDP and TCP reach the mesh port in both directions"
    if any(each.refuses_us for each in status.refusals):
        what, remedy = "is not admitted to the mesh", ""
    elif not others:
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
        if member.silent:
            cause = "has left the mesh, and its charon does not answer: the host is probably shut down"
            yield about(Condition.GATEWAY_DOWN, cause, "start it. If it is gone for good, revoke it")
        return
    if member.state not in UP_STATES:
        yield about(
            Condition.GATEWAY_DOWN,
            f"down or unreachable{' (it was drained before)' if member.draining else ''}",
            "check that the host is running and reachable, then run `gossipsa doctor` there. "
            "If it is gone for good, revoke it",
        )
        return
    if member.state == "suspect":
        remedy = "look again in a few seconds: it either answers or is declared dead"
        yield about(Condition.GATEWAY_SUSPECTED, "has just stopped answering probes", remedy)
    if member.flapping:
        remedy = "look for packet loss on the path, an overloaded host, or restarts of gossipsa there"
        yield about(Condition.GATEWAY_FLAPPING, "has failed and returned repeatedly (flapping)", remedy)
    yield from _path_reasons(member, observer=observer)
    if member.is_older:
        remedy = "upgrade it before you drain a gateway"
        yield about(Condition.OLDER_RELEASE, "runs an older version of gossipsa", remedy)


def _path_reasons(member: MemberStatus, *, observer: str) -> Iterator[Reason]:
    port = member.address.rpartition(":")[2]
    allow = f"allow UDP and TCP in both directions on the mesh port{f' ({port})' if port else ''}"
    if len(member.closed) == len(MeshPath):
        causes = [f"is up, but has no direct path to {observer}: neither can be the other's standby"]
        allow += "; if one gateway has only IPv4 and the other only IPv6, give one of them both"
    else:
        paths = [_PATHS.get(path, "a path between {0} and {1}") for path in member.closed]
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
    gateways: tuple[GatewayStatus | MemberStatus, ...] = (status, *peers(status))
    broken = {each.name: "uplink" for each in gateways if each.uplink_down}
    broken |= {each.name: "charon" for each in gateways if each.ike_daemon_down}
    if _is_charon_down(status):
        broken[status.name] = "charon"
    for each in status.addresses:
        if each.holder in up and each.holder not in broken:
            yield from reach_reasons(each)
        if each.holder not in up:
            yield from _without_live_holder(each, status)
        elif broken.keys() >= {each.holder, *each.others}:
            cause = f"holds the service address {each.address}, but its {broken[each.holder]} is down"
            remedy = "repair it; `gossipsa addresses` shows whether a standby can take the address"
            yield reason(Condition.ADDRESS_NOT_SERVED, Check.ADDRESSES, each.holder, cause, remedy)
        elif not each.takers and reachable_peers(status):
            yield reason(
                Condition.ADDRESS_UNPROTECTED,
                Check.ADDRESSES,
                each.holder,
                f"no standby would take over the service address {each.address}",
                "another gateway must be up, not drained, and list its network in `[addresses] takes`",
            )


def _without_live_holder(each: AddressStatus, status: GatewayStatus) -> Iterator[Reason]:
    """A host on which only gossipsa has stopped still serves its address, so the probes decide."""
    name = each.holder or each.home
    if not name or each.answers or (each.answers is None and not status.settled):
        return
    states = {member.name: member.state for member in status.members}
    if each.answers is None and (each.holder or states.get(name) == "left"):
        cause = f"is not up, and its service address {each.address} has not answered a probe yet"
        yield reason(Condition.NOT_CHECKED, Check.ADDRESSES, name, cause, "try again in a few seconds")
        return
    if each.holder:
        cause = f"is not up, and its service address {each.address} does not answer"
    else:
        cause = f"no gateway holds its service address {each.address}"
    remedy = (
        "`gossipsa addresses` and `gossipsa events` show why. To take it over, undrain a standby, or run "
        f"`gossipsa addresses move {each.address} --force` on a standby"
    )
    yield reason(Condition.ADDRESS_NOT_SERVED, Check.ADDRESSES, name, cause, remedy)
