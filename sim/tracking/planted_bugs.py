"""Bugs in health tracking, each with the promise that it breaks."""

import msgspec

from gossipsa.core.drain import Drain
from gossipsa.core.mesh.mesh_message import GatewayMetadata
from gossipsa.core.model.inputs import TrackResults
from gossipsa.core.tracking import Tracker
from sim.mutations.mutation import Mutation, patched

_take = Tracker.take


def _take_without_up_delay(tracker: Tracker, event: TrackResults, *, now_ns: int) -> None:
    results = tuple(msgspec.structs.replace(each, up_delay_ns=0) for each in event.results)
    _take(tracker, TrackResults(results=results), now_ns=now_ns)


PLANTED_BUGS = (
    Mutation(
        name="failed_checks_ignored",
        summary="a gateway keeps its clients although a check has failed",
        where="g3 c2; 0 break g1 link +12000",
        checker="ClientsEndHealthy",
        plant=lambda: patched(Tracker, "decide", lambda *_, **__: None),
    ),
    Mutation(
        name="failing_checks_unpublished",
        summary="a gateway looks healthy until its check has failed, so a shared fault moves clients",
        where="g3 c3; 0 break g1,g2,g3 ping +4000",
        first_seed=1,
        checker="ClientsDoNotBounce",
        plant=lambda: patched(GatewayMetadata, "faults", property(lambda self: self.failed_checks)),
    ),
    Mutation(
        name="flapping_undamped",
        summary="a check recovers as soon as it passes, so clients fail back to a flapping gateway",
        where="g3 c1; 0 return 1000; 0 flap g1 link 1200 +14000",
        checker="ClientsDoNotBounce",
        plant=lambda: patched(Tracker, "take", _take_without_up_delay),
    ),
    Mutation(
        name="recovery_undrains",
        summary="the recovery of a check ends the operator's drain",
        where="g3 c1; 0 drain g1 +9000; 500 break g1 link +1000",
        checker="DrainsAreKept",
        plant=lambda: patched(Drain, "track", lambda self, has_failed: self.drain(draining=has_failed)),
    ),
)
