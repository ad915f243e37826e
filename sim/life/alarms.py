"""Every alarm, repair and automatic move has a cause in the schedule."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from gossipsa.core.gateway import Gateway
from gossipsa.daemon._events.event_catalogue import ERRORS, WARNINGS
from gossipsa.daemon.health.conditions import Condition
from gossipsa.daemon.health.summary import assess
from sim.checkers import Checker, Patience
from sim.cluster import Cluster
from sim.life.device import Device
from sim.observations import EventReported, Observation
from sim.schedule import Fault
from sim.virtual_clock import MILLISECOND_NS, SECOND_NS

_AFTERMATH_NS = 45 * SECOND_NS
"""A mesh has settled this long after a cause has ended. A redirect is repeated every 30 s."""
_APART_NS = 3 * SECOND_NS
_MOVES = frozenset({"takeover-begun", "client-moved", "client-handed-over", "address-held"})
_REPAIRS = frozenset({"client-not-served", "host-repaired", "repair-failed"})
_OUTAGES = frozenset({Condition.CLIENTS_NOT_SERVED, Condition.ADDRESS_NOT_SERVED})
_PLANNED = frozenset({"drain", "leave"})
"""These interrupt no client, so they explain neither a repair nor a report of an outage."""
_OF_NETWORK = frozenset({"weather", "switch", "divide", "oneway", "interrupt", "corrupt", "steps", "lose"})


@dataclass(slots=True, kw_only=True)
class _Cause:
    is_planned: bool
    ends_ns: int
    """The end of its aftermath."""
    silent: dict[str, int]
    """The clients that could not answer meanwhile, each with the last time at which it could not."""


class AlarmsAreExplained(Checker):
    """Warning events, moves and the reasons in `gossipsa status` occur only during and just after a cause.

    A client that could not be reached then may cause warnings and moves until shortly after it is back.
    """

    observes = (EventReported,)

    def __init__(self, cluster: Cluster, devices: Mapping[str, Device]) -> None:
        super().__init__(cluster, Patience())
        self._devices = devices
        self._causes = [_Cause(is_planned=False, ends_ns=self.now_ns + 10 * SECOND_NS, silent={})]
        """The first is the start of the mesh."""
        self._assessed_ns = 0

    def note(self, fault: Fault) -> None:
        """Take an entry of the schedule, which begins now."""
        if fault.kind in _OF_NETWORK or (fault.arguments and fault.arguments[0][:2] in self.cluster.hosts):
            lasts_ns = fault.lasts_ms * MILLISECOND_NS + self.cluster.settings.takeover.return_after_ns
            ends_ns = self.now_ns + lasts_ns + _AFTERMATH_NS
            self._causes.append(_Cause(is_planned=fault.kind in _PLANNED, ends_ns=ends_ns, silent={}))

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, EventReported)
        event = observation.event
        if event in WARNINGS or event in ERRORS or event in _MOVES:
            self._require(f"{observation.gateway} reports {event} {observation.detail}", event in _REPAIRS)

    def sample(self) -> None:
        for cause in self._causes:
            for name, device in self._devices.items():
                is_open = self.now_ns < max(cause.ends_ns, cause.silent.get(name, 0) + _AFTERMATH_NS)
                if is_open and device.reachable_ns is None and self._is_known(name):
                    cause.silent[name] = self.now_ns
        if self.now_ns - self._assessed_ns >= _APART_NS:
            self._assessed_ns = self.now_ns
            for text, is_outage in self._reasons():
                self._require(text, is_outage)

    def _is_known(self, name: str) -> bool:
        return bool(self.cluster.holders().get(name))

    def _reasons(self) -> Iterator[tuple[str, bool]]:
        for host in self.cluster.running():
            assert host.process is not None
            core = host.process.core
            assert isinstance(core, Gateway)
            # The daemon adds its latest rehearsal to the core's status.
            *_, rehearsal = core.inspection.rehearse(host.name)
            for reason in assess(replace(host.process.status(), rehearsal=rehearsal)).reasons:
                text = f"{host.name} is {reason.severity} ({reason.condition}: {reason.cause})"
                yield text, reason.condition in _OUTAGES

    def _require(self, text: str, needs_fault: bool) -> None:
        for cause in self._causes:
            if needs_fault:
                if not cause.is_planned and self.now_ns < cause.ends_ns:
                    return
            elif self.now_ns < max(
                (cause.ends_ns, *(at_ns + _AFTERMATH_NS for at_ns in cause.silent.values()))
            ):
                return
        raise self.violated(f"{text.strip()}, which no fault or maintenance explains")
