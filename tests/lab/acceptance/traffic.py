"""Pings from several namespaces at once, and the longest outage of each flow."""

import dataclasses
import itertools
import os
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial

from tests.lab.namespaces import socket_in
from tests.lab.traffic.pings import Pinger

ANY_SOURCE = "0.0.0.0"
"""The kernel chooses the source address, as it does for an ordinary program."""
_LATE_REPLY_S = 0.5


@dataclasses.dataclass(frozen=True)
class Flow:
    name: str
    namespace: str
    source: str
    destination: str


@dataclasses.dataclass(frozen=True)
class Loss:
    """Consecutive pings without a reply."""

    flow: str
    began_s: float
    """When the first one was sent, by the wall clock."""
    pings: int
    outage_s: float
    """The time between the replies before and after them."""


class Traffic:
    """Runs from its construction until `stop`."""

    def __init__(self, flows: Sequence[Flow], *, interval_s: float) -> None:
        self._interval_s = interval_s
        self._senders = []
        for namespace in dict.fromkeys(flow.namespace for flow in flows):
            own = [flow for flow in flows if flow.namespace == namespace]
            paths = [(flow.source, flow.destination) for flow in own]
            self._senders.append((own, socket_in(namespace, partial(Pinger, paths))))
        self._stopping = threading.Event()
        self._started_us = time.time_ns() // 1000
        self._thread = threading.Thread(target=self._send, daemon=True)
        self._thread.start()

    def stop(self) -> dict[str, dict[str, float]]:
        """Return for each flow the pings that were lost and the longest time without a reply."""
        self._stopping.set()
        self._thread.join()
        ended_us = self._ended_us = time.time_ns() // 1000
        time.sleep(_LATE_REPLY_S)
        found = {}
        for flows, pinger in self._senders:
            pinger.receive()
            for flow, log in zip(flows, pinger.log, strict=True):
                replies = sorted(received for _, received in log if received is not None)
                gaps = [b - a for a, b in itertools.pairwise([self._started_us, *replies, ended_us])]
                found[flow.name] = {
                    "sent": len(log),
                    "lost": len(log) - len(replies),
                    "outage_s": round(max(gaps) / 1e6, 2),
                    "has_resumed": bool(replies) and gaps[-1] < 1e6,
                }
        return found

    def silent_since(self, wall_s: float) -> list[str]:
        """Return the flows in which no ping that was sent after the given time has a reply yet."""
        silent = []
        for flows, pinger in self._senders:
            pinger.receive()
            for flow, log in zip(flows, pinger.log, strict=True):
                if next((sent for sent, received in reversed(log) if received), 0) < wall_s * 1e6:
                    silent.append(flow.name)
        return silent

    def replies(self) -> dict[str, list[float]]:
        """Return when each flow's replies arrived, by the wall clock. Call this after `stop`."""
        return {
            flow.name: sorted(received / 1e6 for _, received in log if received)
            for flows, pinger in self._senders
            for flow, log in zip(flows, pinger.log, strict=True)
        }

    def losses(self) -> Iterator[Loss]:
        """Call this after `stop`. A stall of the whole lab loses no ping, and is therefore no loss."""
        for flows, pinger in self._senders:
            for flow, log in zip(flows, pinger.log, strict=True):
                replied_us, lost = self._started_us, []
                for sent, received in [*log, (self._ended_us, self._ended_us)]:
                    if received is None:
                        lost.append(sent)
                        continue
                    if lost:
                        yield Loss(
                            flow.name, lost[0] / 1e6, len(lost), round((received - replied_us) / 1e6, 2)
                        )
                    replied_us, lost = received, []

    def _send(self) -> None:
        # On Linux this applies to one thread. Real clients do not wait for a gateway's processor either.
        os.nice(-15)
        for turn in itertools.count():
            started_s = time.monotonic()
            for flows, pinger in self._senders:
                for index in range(len(flows)):
                    pinger.send(index)
                if turn % 50 == 0:
                    pinger.receive()
            if self._stopping.wait(max(0.0, started_s + self._interval_s - time.monotonic())):
                return
