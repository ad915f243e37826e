"""Tells which gateways belong to the mesh, and which of them have failed.

A gateway has failed if it is not live in the mesh, and its charon answers no liveness probe. Overload and a
stopped gossipsa therefore do not count.
"""

import os
from collections.abc import Callable
from contextlib import closing

import trio

from gossipsa.core.model.inputs import IkeProbeAnswered, Input
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.features.task import Daemon
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.identifiers import GatewayName

_INTERVAL_S, _SETTLED_INTERVAL_S = 0.4, 1.0
_PROBES = 6
"""A charon is silent once this many probes in a row are unanswered, counting the one in flight."""


class Absences:
    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._inspection = daemon, daemon.inspection
        self._unanswered: dict[GatewayName, int] = {}

    def live(self) -> set[GatewayName]:
        """The gateways that can be asked. Observers reserve no leases."""
        return set(filter(self._inspection.serves_clients, self._inspection.live_peers()))

    def known(self) -> set[GatewayName]:
        """The live gateways, and those that are neither live nor removed."""
        return self.live().union(self._daemon.missing_gateways())

    def failed(self) -> set[GatewayName]:
        return {
            name
            for name, count in self._unanswered.items()
            if count >= _PROBES and not self._inspection.is_live(name)
        }

    async def watch(self, *, is_needed: Callable[[], bool]) -> None:
        """Probe the charons of the gateways that are not live, until cancelled."""
        port = self._daemon.configuration().ike_probe_port
        send, answers = trio.open_memory_channel[Input](0)
        with closing(
            IkeProber(port=port, entropy=os.urandom, clock_ns=monotonic_ns, counts=Counts())
        ) as prober:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(prober.run, send)
                nursery.start_soon(self._probe, prober, is_needed)
                async for answer in answers:
                    if isinstance(answer, IkeProbeAnswered) and answer.gateway in self._unanswered:
                        self._unanswered[answer.gateway] = 0

    async def _probe(self, prober: IkeProber, is_needed: Callable[[], bool]) -> None:
        while True:
            missing = self._daemon.missing_gateways() if is_needed() else {}
            is_open = any(0 < self._unanswered.get(name, 1) < _PROBES for name in missing)
            self._unanswered = {name: self._unanswered.get(name, 0) + 1 for name in missing}
            for name, addresses in missing.items():
                for address in addresses:
                    prober.ask(name, address)
            await trio.sleep(_INTERVAL_S if is_open or not missing else _SETTLED_INTERVAL_S)
