"""Compares the drills through several gateways, to tell a gateway's fault from a target's. No IO.

A firewall may drop a packet on purpose, and a target may be switched off. So a lost packet counts against a
gateway only if another gateway did better with the same packet.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gossipsa.daemon.features.drills.results import DrillCode
from gossipsa.daemon.finding_codes import acknowledgement
from gossipsa.status import DrillPacket, DrillResult

IGNORED_AS = "forwarding"
"""The item of `[drift] ignore` with which a gateway's treatment of packets is not compared."""


def with_blame(results: Sequence[DrillResult]) -> list[DrillResult]:
    """Count each failure against its standby, unless all other gateways lost the same packet likewise."""
    return [_blamed(each, _alike(each, results)) for each in results]


def _alike(result: DrillResult, results: Sequence[DrillResult]) -> list[DrillResult]:
    same = (each for each in results if (each.pool, each.targets) == (result.pool, result.targets))
    return [each for each in same if each.standby != result.standby]


def _blamed(lost: DrillResult, alike: Sequence[DrillResult]) -> DrillResult:
    others = [each for each in alike if each.outcome != "not-checked"]
    if lost.code == DrillCode.UPDOWN and not any(_got_further(each, lost) for each in others):
        return replace(lost, dropped_by="")
    if lost.outcome != "failed" or not others:
        return lost
    if lost.code == DrillCode.NO_REPLY and all(each.code == DrillCode.NO_REPLY for each in others):
        return _without_reply(lost, others)
    if any(_got_further(each, lost) for each in others):
        return replace(lost, dropped_by=lost.standby)
    if lost.step == "forward" and lost.packets and all(each.packets == lost.packets for each in others):
        cause = f"no gateway forwards the clients' packets to {lost.target}"
        remedy = (
            f"allow that for {lost.pool}, or replace it in `[verify] targets` with one that clients may use"
        )
        return replace(lost, dropped_by="", code=DrillCode.DROPPED_BY_ALL, cause=cause, remedy=remedy)
    return replace(lost, dropped_by="", cause=f"{lost.cause}. No other gateway got through")


def _got_further(other: DrillResult, lost: DrillResult) -> bool:
    def progress(result: DrillResult) -> tuple[bool, int, bool]:
        position = result.targets.index(result.target) if result.target in result.targets else -1
        return result.step == "mtu", position, not result.dropped_by

    if other.outcome == "works":
        return True
    if other.code == DrillCode.NO_REPLY:
        return bool(lost.dropped_by) or lost.target in other.answering
    if lost.code == DrillCode.NO_REPLY and other.packets:
        return not other.answering <= lost.answering
    return progress(other) > progress(lost)


def _without_reply(lost: DrillResult, others: Sequence[DrillResult]) -> DrillResult:
    """Every gateway has sent its requests, and some target has not answered."""
    silent = [each for each in lost.targets if each not in lost.answering]
    for other in others:
        if target := next(filter(other.answering.__contains__, silent), ""):
            cause = f"{target} answers through {other.standby}, but not through {lost.standby}"
            remedy = f"`gossipsa verify {target}` shows where the packet is lost"
            return replace(lost, dropped_by=lost.standby, target=target, cause=cause, remedy=remedy)
    return replace(
        lost,
        outcome="not-checked",
        dropped_by="",
        cause=f"{' and '.join(silent)} answered through no gateway, so the path there is not verified",
        remedy=f"check that it is up and answers {lost.pool}, or remove it from `[verify] targets`",
    )


def with_differences(result: DrillResult, reference: Sequence[DrillResult]) -> DrillResult:
    """Compare what a standby did with the packets to the drills through their owner. That needs no reply."""
    if result.outcome != "works" and (result.outcome, result.code) != ("not-checked", DrillCode.NO_REPLY):
        return result
    standby, owner = result.standby, result.owner
    pairs = [pair for own in _alike(result, reference) for pair in _pairs(own, result)]
    flows = [(ours, theirs) for ours, theirs in pairs if ours.protocol != "ping"]
    if {ours.protocol for ours, _ in flows} != {"TCP", "UDP"}:
        return _noted(result, f"whether {standby} forwards real clients' TCP and UDP as {owner} does")
    # A difference that got a reply is harmless, as between a site with NAT and one with routes.
    proven = {(_path(ours), _path(theirs)) for ours, theirs in pairs if theirs.answered}
    for ours, theirs in pairs:
        if ours.link and _path(ours) != _path(theirs) and (_path(ours), _path(theirs)) not in proven:
            return _failed(result, ours, theirs)
    if dropped := next((ours for ours, theirs in flows if theirs.link and not ours.link), None):
        return replace(result, owner_fault=f"{owner} drops {_named(dropped)}, which {standby} forwards")
    if not any(ours.link for ours, _ in flows):
        return _noted(result, "TCP and UDP, because neither gateway forwards them to these targets")
    return replace(result, compared=True)


def _pairs(own: DrillResult, other: DrillResult) -> Iterator[tuple[DrillPacket, DrillPacket]]:
    theirs = {(each.protocol, each.target): each for each in other.packets}
    for ours in own.packets:
        if (ours.protocol, ours.target) in theirs:
            yield ours, theirs[ours.protocol, ours.target]


def _path(packet: DrillPacket) -> tuple[str, bool]:
    return packet.link, packet.translated


def _named(packet: DrillPacket) -> str:
    return f"{packet.protocol} to {packet.target}"


def _failed(result: DrillResult, ours: DrillPacket, theirs: DrillPacket) -> DrillResult:
    standby = result.standby
    if not theirs.link:
        step, deed, what = "forward", f"drops {_named(theirs)}", "forwarding rules"
    elif theirs.link != ours.link:
        step, deed, what = "routing", f"sends {_named(theirs)} to an {theirs.link} link", "routes"
    else:
        verb = "translates" if theirs.translated else "does not translate"
        step, deed, what = "nat", f"{verb} the source of {_named(theirs)}", "NAT rules"
    return replace(
        result,
        outcome="failed",
        code="",
        step=step,
        target=theirs.target,
        dropped_by=standby,
        cause=f"{standby} {deed}, unlike {result.owner}",
        remedy=f"give {standby} the same {what} for {result.pool}. {acknowledgement(IGNORED_AS)}",
    )


def _noted(result: DrillResult, what: str) -> DrillResult:
    return replace(result, notes=(*result.notes, f"not checked: {what}"))
