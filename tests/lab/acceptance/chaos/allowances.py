"""How far a client may fall behind its twin, and when a limit that docs/internals/chaos.md lists applies."""

from collections.abc import Iterator

from tests.lab.acceptance.chaos.aging import RESTARTED, STOPPED, pause_s, woken_s
from tests.lab.acceptance.chaos.answers import outage_limit_s
from tests.lab.acceptance.chaos.history import EXCHANGES
from tests.lab.acceptance.chaos.probes import UP
from tests.lab.acceptance.chaos.record import Lag, Played, Record
from tests.lab.acceptance.matrix.faults import CELLS, NO_LOSS, PLANNED_S

ACTION_S = 2.0
"""After an action of its own, such as waking."""
RETRANSMISSIONS_S = 11.2
"""A request that meets a fault gets through with one of the client's first two retransmissions."""
CORRUPTED_S = 30.0
"""How long the repair of an injected corruption may take."""
NEW_KEY_S = 10.0
"""How long it may take to replace a key whose counter was set back."""
_BEFORE_S, _AFTER_S = 0.5, 2.0
"""A step also explains an outage that begins with a probe in flight, or shortly after the step's end."""
_ADOPTION_S, _NEXT_REDIRECT_S = 4.0, 32.0
_ROUND_TRIP_S, _RETRANSMISSION_S = 0.15, 4.0
_ABRUPT = ("power-cut", "pause")

UNREPLICATED = "New keys were not replicated"
HANDSHAKE = "The client had not finished its handshake"
RESTART = "gossipsa crashed on the target of a move"
SLEEPER = "A client slept through a redirect"
RETRANSMITTED = "A request met a move"
LIBRESWAN = "Libreswan used a new SA too early"
HA_POOLS = "A reauthentication changed the virtual IP"
RECEIVER = "A receiver waited at a routed address"
UNKNOWN_KEYS = "A client that refuses rekeys stayed unprotected"
NEW_PORT = "A receiver had yet to reveal its new port"
LIMITS = (
    UNREPLICATED,
    HANDSHAKE,
    RESTART,
    SLEEPER,
    RECEIVER,
    NEW_PORT,
    RETRANSMITTED,
    LIBRESWAN,
    HA_POOLS,
    UNKNOWN_KEYS,
    RESTARTED,
    STOPPED,
)
"""As docs/internals/chaos.md words them."""


def allowance(lag: Lag, record: Record) -> tuple[float, Played | None]:
    """Return the longest outage that any step allows at the time, and that step. Limits do not add up."""
    steps = [each for each in record.steps if _covers(each, lag)]
    # An action that was complete before a fault struck does not excuse that fault.
    struck_s = max(
        (each.began_s for each in steps if each.step.verb == "fault" and each.began_s < lag.ended_s),
        default=0.0,
    )
    allowed = [
        (limit_s, each) for each in steps if each.ended_s >= struck_s for limit_s in _limits_s(each, lag)
    ]
    limit_s, step = max(reversed(allowed), key=lambda each: each[0], default=(NO_LOSS, None))
    return max(limit_s, _blocked_s(lag, record)) + _timed_s(lag, record), step


def _blocked_s(lag: Lag, record: Record) -> float:
    """A client whose counter was set back waits for a new key, from when it is awake."""
    struck = (each for each in record.steps if lag.client in each.set_back.values())
    began_s = [woken_s(each, lag.client, record) for each in struck]
    return NEW_KEY_S if any(-_BEFORE_S <= lag.began_s - each <= _AFTER_S for each in began_s) else NO_LOSS


def _timed_s(lag: Lag, record: Record) -> float:
    """Return what a client's timers may add, since those of its twin strike at other times."""
    if lag.client not in record.timers:
        return NO_LOSS
    # For the same reason, `lose` can cost the two a different message.
    loses = any(
        each.step.verb == "lose" and lag.client in each.step.arguments and each.began_s < lag.began_s
        for each in record.steps
    )
    repeats_s = (
        *record.retransmissions_s.get(lag.client, ()),
        *record.gateway_retransmissions_s.get(lag.client, ()),
    )
    has_waited = loses and any(abs(lag.ended_s - each) < _BEFORE_S for each in repeats_s)
    return pause_s(lag.client, lag.began_s, record) + _RETRANSMISSION_S * has_waited


def outage_max_s(played: Played, client: str) -> float:
    """Return what a step of the mesh may cost a client. Any step that costs something can move it."""
    if played.step.verb == "failback":
        return PLANNED_S
    if played.answers:
        return PLANNED_S if client in (*played.answers.struck, *played.answers.rescued) else NO_LOSS
    if played.step.verb != "fault":
        return NO_LOSS
    fault = CELLS[played.step.arguments[0]].fault
    return fault.others_max_s if client in played.spared else fault.outage_max_s


def limit_of_failure(fault: Played, client: str) -> str:
    """Return the limit under which a client's action failed in a fault, if the capture proves one."""
    if not (
        fault.meets and outage_max_s(fault, client) and (responses_s := fault.meets.responses_s.get(client))
    ):
        return ""
    if fault.meets.step.verb in ("connect", "reauth") and client in fault.meets.unfinished:
        return HANDSHAKE
    is_abrupt = CELLS[fault.step.arguments[0]].fault.name in _ABRUPT
    return (
        UNREPLICATED
        if is_abrupt and any(abs(each - fault.struck_s) < _ROUND_TRIP_S for each in responses_s)
        else ""
    )


def limit_of_lag(lag: Lag, record: Record) -> str:
    steps = [each for each in record.steps if _covers(each, lag)]
    struck = [each for each in steps if outage_max_s(each, lag.client)]
    if lag.has_ended and any(lag.ended_s < each.restarted_s + _ADOPTION_S for each in struck):
        return RESTART
    rekeys_s = record.libreswan_rekeys_s.get(lag.client, ()) if lag.direction == UP else ()
    if lag.behind_s <= _BEFORE_S and any(abs(each - lag.began_s) < _ROUND_TRIP_S for each in rekeys_s):
        return LIBRESWAN
    if lag.direction != UP and lag.has_ended and any(_hides_port(each, lag) for each in record.steps):
        return NEW_PORT
    actions = (each.meets or each for each in steps)
    verbs = {each.step.verb for each in actions if lag.client in each.step.arguments and _covers(each, lag)}
    outage_s = max((outage_max_s(each, lag.client) for each in steps), default=NO_LOSS)
    if outage_s and lag.has_ended:
        is_waking = "wake" in verbs and lag.behind_s < _NEXT_REDIRECT_S
        if record.is_redirected and is_waking and _has_slept_through_request(lag, record):
            return SLEEPER
        is_failure = record.is_routed and outage_s > PLANNED_S and lag.direction != UP
        if is_failure and any(
            from_s < lag.began_s + outage_s and lag.ended_s < until_s + ACTION_S
            for from_s, until_s in record.silences_s.get(lag.client, ())
        ):
            return RECEIVER
        repeats_s = record.retransmissions_s.get(lag.client, ())
        is_ended_by_one = any(-_BEFORE_S < lag.ended_s - each < ACTION_S for each in repeats_s)
        if verbs & {*EXCHANGES, "wake"} and is_ended_by_one and lag.behind_s < outage_s + RETRANSMISSIONS_S:
            return RETRANSMITTED
    faults = (each for each in record.steps if each.meets and _covers(each.meets, lag))
    return next((limit_of_failure(each, lag.client) for each in faults), "")


def _hides_port(played: Played, lag: Lag) -> bool:
    """Tell whether the outage ends with the client's first packet from a new port. Its twin's came sooner."""
    revealed_s = played.revealed_s.get(lag.client, 0.0)
    return played.began_s < lag.began_s and 0 < lag.ended_s - revealed_s < _BEFORE_S


def _has_slept_through_request(lag: Lag, record: Record) -> bool:
    """Tell whether the capture shows that a gateway repeated a request during the client's last sleep."""
    own = (each for each in record.steps if lag.client in each.step.arguments)
    sleeps_s = [each.began_s for each in own if each.step.verb == "sleep" and each.began_s < lag.began_s]
    repeats_s = record.gateway_retransmissions_s.get(lag.client, ())
    return bool(sleeps_s) and any(sleeps_s[-1] < each < lag.ended_s for each in repeats_s)


def _covers(played: Played, lag: Lag) -> bool:
    return played.began_s - _BEFORE_S <= lag.began_s <= played.ended_s + _AFTER_S


def _limits_s(played: Played, lag: Lag) -> Iterator[float]:
    if played.answers:
        yield outage_limit_s(played.answers, lag)
        return
    if lag.client in played.step.arguments:
        yield CORRUPTED_S if played.step.verb == "corrupt" else ACTION_S
    if limit_s := outage_max_s(played, lag.client):
        yield limit_s
    if (action := played.meets) and lag.client in action.step.arguments and _covers(action, lag):
        yield limit_s + ACTION_S
