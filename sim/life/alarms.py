"""Every alarm, repair and automatic move has a cause in the schedule."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from gossipsa.core.addresses.states import OURS
from gossipsa.core.failover.repair.symptoms import Symptom
from gossipsa.core.gateway import Gateway
from gossipsa.daemon.events.event_catalogue import ERRORS, WARNINGS
from gossipsa.daemon.health.conditions import Condition
from gossipsa.daemon.health.summary import assess
from sim.checkers import Checker, Patience
from sim.engine.observations import EventReported, Observation
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.schedule import Fault
from sim.life.device import Device
from sim.timers.timed_daemon import timed
from sim.world.cluster import Cluster
from sim.world.habits import Quirk

_STARTED_NS = 10 * SECOND_NS
_AFTERMATH_NS = 45 * SECOND_NS
"""A mesh has settled this long after a cause has ended. A redirect is repeated every 30 s."""
_APART_NS = 3 * SECOND_NS
_MOVES = frozenset({"takeover-begun", "client-moved", "client-handed-over", "address-held"})
_REPAIRS = frozenset({"client-not-served", "host-repaired", "repair-failed"})
_REINSTALLED = "is being reinstalled"
_REKEY_ABORTED = "has not answered a rekey of its IKE_SA"
_HELD = "could not take over"
_OUTAGES = frozenset({Condition.CLIENTS_NOT_SERVED, Condition.ADDRESS_NOT_SERVED})
_PLANNED = frozenset({"drain", "leave"})
"""These interrupt no client, so they explain neither a repair nor a report of an outage."""
_MISTAKES = frozenset({"noike", "noprobe"})
"""Firewall rules that hinder only probes. They explain alarms, but no move and no repair."""
_OF_NETWORK = frozenset({"weather", "switch", "divide", "oneway", "interrupt", "corrupt", "steps", "lose"})


@dataclass(slots=True, kw_only=True)
class _Cause:
    is_planned: bool
    ends_ns: int
    """The end of its aftermath."""
    longer_ns: dict[str, int] = field(default_factory=dict)
    """The same for each client that was silent meanwhile, and so could not follow a move."""


class AlarmsAreExplained(Checker):
    """Warning events, moves and the reasons in `gossipsa status` occur only during and just after a cause.

    A client that was silent then may cause warnings and moves, but no repairs, until just after it is back.
    A bad line explains nothing.
    """

    observes = (EventReported,)

    def __init__(self, cluster: Cluster, devices: Mapping[str, Device]) -> None:
        super().__init__(cluster, Patience())
        self._devices = devices
        self._causes = [_Cause(is_planned=False, ends_ns=self.now_ns + _STARTED_NS)]
        self._mistake_ns = self._assessed_ns = 0
        self._was_set_back = False
        self._reasons_seen: dict[str, bool] = {}

    def note(self, fault: Fault) -> None:
        """Take an entry of the schedule, which begins now."""
        over_ns = self.now_ns + fault.lasts_ms * MILLISECOND_NS
        nodes = fault.arguments[0].split(",") if fault.arguments else ()
        self._was_set_back |= fault.kind == "corrupt" and "counter" in fault.arguments
        if fault.kind in _MISTAKES:
            self._mistake_ns = over_ns + _AFTERMATH_NS
        elif fault.kind in _OF_NETWORK or not self.cluster.hosts.keys().isdisjoint(nodes):
            ends_ns = over_ns + self.cluster.settings.takeover.return_after_ns + _AFTERMATH_NS
            self._causes.append(_Cause(is_planned=fault.kind in _PLANNED, ends_ns=ends_ns))

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, EventReported)
        event, detail = observation.event, observation.detail
        if event == "address-left" and self._is_late_failback(observation.gateway):
            self._causes.append(_Cause(is_planned=True, ends_ns=self.now_ns + _AFTERMATH_NS))
        is_repair = event in _REPAIRS or detail.endswith(_REINSTALLED)
        if not (is_repair or event in WARNINGS or event in ERRORS or event in _MOVES):
            return
        if detail == Symptom.SET_BACK.value and not self._was_set_back:
            raise self.violated(f"{observation.gateway} falsely reports that a counter was set back")
        if self.now_ns < self._mistake_ns and not is_repair and event not in _MOVES:
            return
        names = [
            name
            for name, records in self.cluster.records().items()
            if any(entry.client == observation.client for entry in records.values())
        ]
        if event == "rekey-overdue" and any(map(self._refuses_unrecognised, names)):
            return
        if _REKEY_ABORTED in detail and any(map(self._has_slept_through_rekey, names)):
            aftermath_ns = dict.fromkeys(names, self.now_ns + _AFTERMATH_NS)
            self._causes.append(_Cause(is_planned=True, ends_ns=0, longer_ns=aftermath_ns))
            return
        text = f"{observation.gateway} reports {event} {detail}".strip() + "".join(
            f" of {it}" for it in names
        )
        self._require(text, names or self._devices, needs_fault=is_repair)

    def sample(self) -> None:
        silent = [name for name, device in self._devices.items() if device.is_silent]
        for name in filter(self.cluster.records().get, silent):
            for cause in self._causes:
                if self.now_ns < cause.longer_ns.get(name, cause.ends_ns):
                    failback_ns = self.cluster.settings.takeover.return_after_ns
                    cause.longer_ns[name] = max(cause.ends_ns, self.now_ns + failback_ns + _AFTERMATH_NS)
        if self.now_ns - self._assessed_ns >= _APART_NS and self.now_ns >= self._mistake_ns:
            self._assessed_ns = self.now_ns
            before, self._reasons_seen = self._reasons_seen, dict(self._reasons())
            for text, is_outage in self._reasons_seen.items():
                # An address has no holder for some milliseconds of a planned move.
                self._require(text, self._devices, needs_fault=is_outage and text in before)

    def _is_late_failback(self, gateway: str) -> bool:
        """A failback waits for its target's probes, and each one doubles the wait for the next."""
        process = self.cluster.hosts[gateway].process
        assert process is not None
        assert isinstance(process.core, Gateway)
        addresses = process.core._clients.service_addresses
        left = (each for each in addresses if each.state not in OURS and each.passed_to is not None)
        doublings = max((each.failbacks for each in left), default=0) - 1
        wait_ns = self.cluster.settings.takeover.return_after_ns
        ends_ns = max(each.ends_ns for each in self._causes)
        if doublings >= 0 and self._mistake_ns - _AFTERMATH_NS <= self.now_ns < self._mistake_ns:
            return True
        return doublings > 0 and self.now_ns < ends_ns + (wait_ns << doublings) - wait_ns

    def _refuses_unrecognised(self, name: str) -> bool:
        """Only Windows behind a NAT is spared the rekey (docs/limits.md, "Clients that refuse rekeys")."""
        session = self._devices[name].client.session
        return Quirk.NO_REKEY in session.quirks or (
            Quirk.WINDOWS in session.quirks and not session.is_behind_nat
        )

    def _has_slept_through_rekey(self, name: str) -> bool:
        """True if only an abort saves the session from an IKE rekey that the client could not receive.

        Either no transmission is left, or the client still sleeps and the plain gateway has no such request.
        """
        device = self._devices[name]
        known, twins = self.cluster.gateway_side(device.client), device.plain.gateway_side(device.twin)
        if known is None or not known.session.is_rekeying_ike_sa:
            return False
        if device.reachable_ns is None:
            return twins is not None and not twins.session.is_rekeying_ike_sa
        is_last = known.session.sendings_since(0) == len(timed(known.session).waits_ns)
        return is_last and not known.session.sendings_since(device.reachable_ns)

    def _reasons(self) -> Iterator[tuple[str, bool]]:
        """Yield what `gossipsa status` shows on each gateway, and whether it is an outage."""
        for host in self.cluster.running():
            assert host.process is not None
            core = host.process.core
            assert isinstance(core, Gateway)
            # The daemon adds its latest rehearsal to the core's status.
            *_, rehearsal = core.inspection.rehearse(host.name)
            for reason in assess(replace(host.process.status(), rehearsal=rehearsal)).reasons:
                text = f"{host.name} is {reason.severity} ({reason.condition}: {reason.cause})"
                yield text, reason.condition in _OUTAGES

    def _require(self, text: str, clients: Collection[str], *, needs_fault: bool) -> None:
        """Raise Violation unless a cause explains what happens to one of these clients."""
        ends_ns = []
        for cause in self._causes:
            if not (needs_fault and cause.is_planned):
                ends_ns.append(cause.ends_ns)
                if not needs_fault or _HELD in text:
                    ends_ns += (cause.longer_ns.get(name, 0) for name in clients)
        if self.now_ns >= max(ends_ns):
            raise self.violated(f"{text}, which no fault or maintenance explains")
