"""The judge's rules for time passing: lifetimes, clients that have gone, and what the mesh does unasked."""

import itertools
from collections.abc import Iterator

from tests.lab.acceptance.chaos.nuisances import NUISANCES
from tests.lab.acceptance.chaos.record import Finding, Played, Record
from tests.lab.acceptance.chaos.timers import CHILD_SA, GIVE_UP_S

SLACK_S = 4.0
"""The monitor reads every 2 s, and charon counts in whole seconds."""
BLOCKED_S = 5.0
"""gossipsa reads the counters every second, and needs two readings to find one that was set back."""
_RECREATED_S, _HANDSHAKE_S = 2.0, 0.5
UNASKED = (
    *("address-held", "takeover-begun"),
    *("client-not-served", "host-repaired", "client-restored", "reconnect-requested", "fence-hit"),
)
"""The events of automatic moves and repairs."""
RESTARTED = "A move restarted charon's retransmissions"
STOPPED = "A key outlived its lifetime while gossipsa was stopped"
_WITHOUT_DAEMON = ("fault gossipsa-stop.owner", "fault gossipsa-hang.owner")
_DISTURBING = ("fault", "mistake", "corrupt", "set-back", "failback", "upgrade", "roll-back")
_RELOADING = ("reload", "add-user", "remove-user", "load", "save", "retransmit")
_AFTER_S, _AFTER_RELOAD_S = 15.0, 45.0


def findings(record: Record) -> Iterator[Finding]:
    for spi, key in record.keys.items():
        timers, age_s = record.timers_of(key), key.used_s - key.first_s
        if timers and age_s > (hard_s := timers.hard_s(key.kind)) + SLACK_S:
            text = f"{key.kind} {spi} of {key.client} is used for {age_s:.0f} s; its lifetime is {hard_s} s"
            is_stopped = any(
                each.step.text.startswith(_WITHOUT_DAEMON)
                and each.began_s < key.first_s + hard_s + SLACK_S
                and key.used_s < each.ended_s + SLACK_S
                and any(key.first_s < at_s < each.began_s for at_s in record.moves_s.get(key.client, ()))
                for each in record.steps
            )
            yield Finding(key.first_s + hard_s, text, [key.client], STOPPED * is_stopped)
    for each in record.overstays:
        interval_s, longer_s = record.interval_s(each.client), each.seen_s - each.twin_gone_s
        if longer_s > interval_s + SLACK_S:
            text = (
                f"{each.client} has gone, but its session stays at least {longer_s:.0f} s longer than "
                f"its twin's; its rekey interval is {interval_s} s"
            )
            moves_s = (at_s for at_s in record.moves_s.get(each.client, ()) if at_s < each.seen_s)
            is_restarted = any(each.seen_s < at_s + GIVE_UP_S + interval_s + SLACK_S for at_s in moves_s)
            yield Finding(each.twin_gone_s + interval_s, text, [each.client], RESTARTED * is_restarted)
    for played in record.steps:
        yield from _of_set_back(played, record)
        if played.missing_report:
            yield Finding(
                played.ended_s, f"no status says `{played.missing_report}` during {played.step.text}"
            )
    for at_s, text in record.unasked:
        if not _is_explained(at_s, record):
            yield Finding(at_s, f"no fault or maintenance explains {text}")
    unexplained = [each for each in record.ill_health if not _is_explained(each[0], record, is_health=True)]
    # An alarm that lasts is one finding.
    for (before_s, _), (at_s, text) in itertools.pairwise([(-_AFTER_S, ""), *unexplained]):
        if at_s - before_s >= _AFTER_S:
            yield Finding(at_s, f"no fault or maintenance explains that {text}")


def pause_s(client: str, at_s: float, record: Record, *, within_s: float = 0.0) -> float:
    """Return how long a plain gateway could be without a CHILD_SA for a client whose keys are as old.

    Args:
        within_s: how long before `at_s` that pause may have begun.
    """

    def is_near(event_s: float, close_s: float) -> bool:
        return -close_s < at_s - event_s < close_s + within_s

    if any(each.client == client and each.began_s <= at_s <= each.ended_s for each in record.lapses):
        return GIVE_UP_S
    if any(is_near(each, _HANDSHAKE_S) for each in record.handshakes_s.get(client, ())):
        # The probes follow a new virtual IP with the monitor's next reading.
        return SLACK_S
    keys = (each for each in record.keys.values() if (each.client, each.kind) == (client, CHILD_SA))
    timed = ((each, timers) for each in keys if (timers := record.timers_of(each)))
    expired_s = (each.first_s + timers.life for each, timers in timed if not timers.rekey)
    return _RECREATED_S if any(is_near(each, SLACK_S) for each in expired_s) else 0.0


def is_unavoidable(packet: str, at_s: float, record: Record) -> bool:
    """Tell whether clear text is for a client in such a pause. Only a firewall stops that, on any gateway."""
    clients = (name for name, each in record.inner_addresses.items() if packet.split()[2] in each)
    return any(pause_s(name, at_s, record, within_s=SLACK_S) for name in clients)


def _of_set_back(played: Played, record: Record) -> Iterator[Finding]:
    for spi, name in played.set_back.items():
        if (key := record.keys.get(spi)) and (used_s := key.used_s - played.began_s) > BLOCKED_S:
            text = f"the key of {name} is used for {used_s:.0f} s after its counter was set back"
            yield Finding(played.began_s + BLOCKED_S, text, [name])
    if played.unreported:
        text = f"all gateways report health, but {', '.join(played.unreported)} must be blocked"
        yield Finding(played.ended_s, text, played.unreported)


def _is_explained(at_s: float, record: Record, *, is_health: bool = False) -> bool:
    for played in record.steps:
        if played.step.verb in _DISTURBING:
            until_s = max(
                [played.ended_s, *(woken_s(played, each, record) for each in played.set_back.values())]
            )
            if played.began_s <= at_s <= until_s + _AFTER_S:
                return True
        is_impairing = played.step.verb == "nuisance" and NUISANCES[played.step.arguments[0]].report
        if is_health and is_impairing and played.began_s <= at_s <= played.ended_s:
            return True
    # The gateways report that they differ if the operator has reloaded only some.
    reloads = (each for each in record.steps if is_health and each.step.verb in _RELOADING)
    return any(each.began_s <= at_s <= each.ended_s + _AFTER_RELOAD_S for each in reloads)


def woken_s(set_back: Played, client: str, record: Record) -> float:
    """Return when a client whose counter was set back could first answer a rekey."""
    own = [each for each in record.steps if client in each.step.arguments]
    before = [each.step.verb for each in own if each.began_s < set_back.began_s]
    if [each for each in before if each in ("sleep", "wake")][-1:] != ["sleep"]:
        return set_back.began_s
    later_s = (each.began_s for each in own if each.step.verb == "wake" and each.began_s > set_back.began_s)
    return next(later_s, record.steps[-1].ended_s)
