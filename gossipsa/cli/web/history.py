"""The recent history of the mesh, for the page's graphs. It is kept in memory while the page is served."""

import threading
from collections import deque

import msgspec

from gossipsa.cli.web.outlook import Outlook
from gossipsa.daemon.health.summary import State

WINDOW_S = 3_600.0
SPACING_S = 4.0
"""The shortest time between two samples, unless the health state or the number of live gateways changes."""
_SAMPLES_MAX = 2_000


class Sample(msgspec.Struct, frozen=True, kw_only=True):
    """The mesh at one moment. The values are None if the daemon did not answer."""

    time: float
    """Unix seconds."""
    state: State
    gateways_up: int | None = None
    clients: int | None = None
    unprotected: int | None = None
    round_trip_ms: float | None = None
    """The longest round-trip time between two live gateways."""
    by_gateway: dict[str, int] = {}
    """The number of clients of each gateway that answered."""


def sample_of(outlook: Outlook | None, *, now: float) -> Sample:
    """The values to plot. `outlook` is None if the daemon did not answer."""
    if outlook is None or outlook.health is None:
        return Sample(time=now, state=State.CRITICAL)
    round_trips = (each for gateway in outlook.gateways for each in gateway.round_trips.values())
    return Sample(
        time=now,
        state=outlook.health.state,
        gateways_up=outlook.health.gateways_up,
        clients=outlook.health.clients,
        unprotected=outlook.health.unprotected,
        round_trip_ms=max(round_trips, default=None),
        by_gateway={each.name: each.clients for each in outlook.gateways if each.clients is not None},
    )


class History:
    """The samples of the last hour. Thread-safe."""

    def __init__(self) -> None:
        self._samples: deque[Sample] = deque(maxlen=_SAMPLES_MAX)
        self._lock = threading.Lock()

    def add(self, sample: Sample) -> None:
        """Keep a sample, unless it follows a similar one too closely."""
        with self._lock:
            # If the clock was set back, the samples that now lie in the future have to go.
            while self._samples and self._samples[-1].time >= sample.time:
                self._samples.pop()
            if self._samples:
                last = self._samples[-1]
                is_similar = (last.state, last.gateways_up) == (sample.state, sample.gateways_up)
                if is_similar and sample.time - last.time < SPACING_S:
                    return
            self._samples.append(sample)
            while self._samples[0].time < sample.time - WINDOW_S:
                self._samples.popleft()

    def since(self, after: float) -> list[Sample]:
        """The samples that are newer than a Unix time, oldest first."""
        with self._lock:
            return [sample for sample in self._samples if sample.time > after]
