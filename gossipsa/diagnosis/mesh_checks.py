"""Checks the mesh and the clients, by the status that the running daemons report. No IO."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from gossipsa.diagnosis.comparison import compare as compare  # noqa: PLC0414
from gossipsa.diagnosis.examination import Check, Finding, counted, named, problem, warning
from gossipsa.replication.obstacles import Obstacle, summarise
from gossipsa.status import GatewayStatus, Happening, MemberStatus
from gossipsa.swim.outputs import Way
from gossipsa.wire.levels import LEVEL, OLDEST_LEVEL

_DAY_S = 86_400
_FEW_DAYS = 30
_REPLICATION_S = 10.0
"""Far longer than a new client waits for its first copy."""
_RENEW = "run `gossipsa authority renew`, then `gossipsa renew FILE` on any gateway; no restart is needed"
_PATHS = {Way.DATAGRAMS_OUT: "UDP to it", Way.DATAGRAMS_IN: "UDP from it", Way.STREAM: "TCP"}


def check_mesh(status: GatewayStatus) -> Iterator[Finding]:
    """Check this gateway's view of the mesh, and its own clients."""
    if status.name_lost:
        yield problem(
            Check.MESH,
            "another host uses this gateway's mesh identity, so this gateway is excluded from the mesh",
            "if the other host is a clone, stop gossipsa there; then restart gossipsa here",
        )
    yield from _check_identities(status)
    others = [member for member in status.members if member.name != status.name]
    live = [member for member in others if member.state in ("alive", "suspect")]
    if not live:
        yield problem(
            Check.MESH,
            "no other gateway answers, so this gateway's clients cannot fail over",
            "check mesh.seeds, and that UDP and TCP reach the mesh port in both directions",
        )
    has_standby = any(len(member.closed) < len(Way) for member in live)
    for member in others if live else ():
        yield from _check_member(member, has_standby=has_standby)
    yield from check_protection(status)
    yield from _check_own_clients(status)


def check_protection(status: GatewayStatus, *, gateway: str = "") -> Iterator[Finding]:
    """Report the clients of a gateway that would not fail over, or share an address."""
    if status.immovable:
        yield problem(
            Check.CLIENTS,
            summarise(status.immovable),
            "`gossipsa clients --cannot-be-moved` on that gateway lists them; docs/client-not-carried.md "
            "explains each reason",
            gateway=gateway,
        )
    if status.address_clashes:
        yield problem(
            Check.POOLS,
            f"two clients have the same virtual IP ({named(status.address_clashes)}): only one gets traffic",
            "find them with `gossipsa explain ADDRESS`, and disconnect the newer one (`swanctl --terminate "
            "--ike-id ID`). To prevent this, give each gateway its own network: `gossipsa init --pool`",
            gateway=gateway,
        )
    if status.copies_since_s.get("0", 0.0) >= _REPLICATION_S:
        yield problem(
            Check.CLIENTS,
            f"some clients have had no usable replica for {status.copies_since_s['0']:.0f} s",
            "`gossipsa explain CLIENT` shows why each replica cannot be used",
            gateway=gateway,
        )


def check_upgrade(status: GatewayStatus) -> Iterator[Finding]:
    """For a mesh that still accepts the first release: advise to stop if no such gateway is left."""
    members = [member for member in status.members if member.state != "left"]
    if members and all(member.level > OLDEST_LEVEL for member in members):
        yield warning(
            Check.IDENTITY,
            "no gateway runs the first release, but the mesh still accepts its weaker handshake",
            "unless you may need to downgrade, run `gossipsa authority end-upgrade`, then "
            "`gossipsa trust FILE` on any gateway",
        )


def check_paths(events: Iterable[Happening]) -> Iterator[Finding]:
    """Report paths between gateways on which large packets were lost, by the events of the last hour."""
    stuck = {(event.own, event.gateway) for event in events if event.event == "stream-stuck"}
    for own, gateway in sorted(stuck):
        yield warning(
            Check.MTU,
            f"the path to {gateway} drops large packets (path MTU discovery fails), which delays replication",
            "allow ICMP `fragmentation needed` and `packet too big`, or lower the MTU at both ends",
            gateway=own,
        )


def _check_member(member: MemberStatus, *, has_standby: bool) -> Iterator[Finding]:
    if member.state == "failed":
        remedy = "check that the host is running, and run `gossipsa doctor` there"
        yield warning(Check.MESH, "does not answer", remedy, gateway=member.name)
    allow = f"allow UDP and TCP port {member.address.rpartition(':')[2] or 'of the mesh'} in both directions"
    if len(member.closed) == len(Way):
        yield (warning if has_standby else problem)(
            Check.MESH,
            "is alive, but has no direct path to this gateway: neither replicates the other's clients",
            f"{allow}; if one gateway has only IPv4 and the other only IPv6, give one of them both",
            gateway=member.name,
        )
        return
    for way in member.closed:
        path = next((text for each, text in _PATHS.items() if each.value == way), way)
        yield warning(Check.MESH, f"is alive, but {path} is blocked", allow, gateway=member.name)
    if 0 < member.level < LEVEL and member.state == "alive":
        remedy = "upgrade it before you drain a gateway"
        yield warning(Check.MESH, "runs an older release", remedy, gateway=member.name)


def _check_identities(status: GatewayStatus) -> Iterator[Finding]:
    now_s = status.identity.ends_s - status.identity.ends_in_s
    if status.identity.refusal and status.identity.ends_in_s > 0:
        yield problem(
            Check.IDENTITY,
            f"the other gateways refuse this gateway's mesh identity ({status.identity.refusal})",
            "have the authority issue a new one, and restart gossipsa with it",
        )
    ends = {member.name: member.ends_s for member in status.members if member.state != "left"}
    ends[status.name] = status.identity.ends_s
    for name, ends_s in sorted(ends.items()):
        if not ends_s or ends_s - now_s >= _FEW_DAYS * _DAY_S:
            continue
        has_expired = ends_s <= now_s
        when = "has expired" if has_expired else f"expires in {counted((ends_s - now_s) // _DAY_S, 'day')}"
        yield (problem if has_expired else warning)(
            Check.IDENTITY,
            f"the mesh identity {when}: the mesh excludes a gateway whose identity has expired",
            _RENEW,
            gateway="" if name == status.name else name,
        )


def _check_own_clients(status: GatewayStatus) -> Iterator[Finding]:
    own = [client for client in status.clients if client.role == "owner"]
    behind_nat = sum(client.nat == "closed" for client in own)
    # The count in `immovable` is some seconds old, and a daemon of an older release has none.
    if behind_nat and Obstacle.BEHIND_NAT not in status.immovable:
        yield problem(
            Check.CLIENTS,
            f"{counted(behind_nat, 'client')} behind a NAT cannot be redirected: most NATs drop packets from "
            "another gateway's address",
            "let these clients connect to a service address, or run the client agent on them: "
            "docs/behind-nat.md",
        )
    reasons = Counter(refusal for client in own for refusal in client.refusals.items())
    for (gateway, reason), count in sorted(reasons.items()):
        word, _, particulars = reason.partition(": ")
        yield warning(
            Check.CLIENTS,
            f"cannot take over {counted(count, 'client')} of this gateway: {particulars or word}",
            f"see `{word}` in docs/client-not-carried.md",
            gateway=gateway,
        )
