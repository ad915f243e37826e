"""Planted bugs of armed standbys and their group takeovers."""

from gossipsa.core.failover.hot_standby.arming import Armed, Arming, Stage
from gossipsa.core.failover.hot_standby.bursts import Burst
from sim.mutations.mutation import Mutation, patched

ARMED = "0 defer 100; 0 arm"
_SEND_REQUEST = Burst.send_request


def _take_for_answered(burst: Burst, armed: Armed, now_ns: int) -> None:
    _SEND_REQUEST(burst, armed, now_ns)
    armed.stage = Stage.ANSWERED
    burst.answered.append(armed)


MUTATIONS = (
    Mutation(
        name="burst_without_answers",
        summary="an armed client's SAs are sent with its redirect, not on its response",
        where=f"g2 c1; {ARMED}; 0 oneway g2 c1 ike +3000; 100 crash g1 +4000",
        checker="NoSendingBeforeAnswer",
        plant=lambda: patched(Burst, "send_request", _take_for_answered),
        first_seed=2,
    ),
    Mutation(
        name="armed_windows_stale",
        summary="armed clients keep the replay windows with which they were armed",
        where=f"g2 c1; {ARMED}; 0 service lan; 0 forward 64; 3000 crash g1 +5000; "
        "3000 oneway g2 c1 ike +4000; 5500 replay c1",
        checker="NoReplayBeyondBound",
        plant=lambda: patched(Arming, "patch_windows", lambda _: None),
        first_seed=2,
    ),
)
