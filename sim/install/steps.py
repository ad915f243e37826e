"""The gap before each request of the reconciler, in which time passes, packets flow and faults strike."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from gossipsa.backends.reconciler.entry import Entry, Forwarding, KernelOnly, Passive, Step, Suspended
from gossipsa.core.model.effects import ActivateClient
from gossipsa.identifiers import ClientId
from sim.engine.virtual_clock import MICROSECOND_NS, MILLISECOND_NS
from sim.install.runtime import VirtualRuntime
from sim.world.host import Host

_DELAY_MIN_NS = 300 * MICROSECOND_NS
_DELAY_MAX_NS = 8 * MILLISECOND_NS
_PROCEDURES = {
    Step.INSTALL: "install",
    Step.SEND: "forward",
    Step.CUT_OFF: "remove",
    Step.CLEAR: "remove",
    Step.RENUMBER: "renumber",
}
_SECOND_PARTS = (Step.ACTIVATE, Step.CLEAR)


@dataclass(slots=True)
class _Job:
    """A batch in progress."""

    procedure: str | None
    entries: Sequence[Entry]
    requests: int = 0


class Steps:
    """Lets the batches of one process take time, and applies the host's `StepFaults` to them."""

    def __init__(self, host: Host, runtime: VirtualRuntime, *, random: Random) -> None:
        self._host = host
        self._runtime = runtime
        self._random = random
        self._latest: dict[ClientId, _Job] = {}

    async def begin_batch(self, step: Step, entries: Sequence[Entry]) -> None:
        """Count the running task's requests. The second part of a procedure continues the first's count."""
        job = self._runtime.task.context = _Job(_procedure_of(step, entries[0]), entries)
        first = self._latest.get(entries[0].client)
        if job.procedure is not None:
            self._latest.update({entry.client: job for entry in entries})
        if step in _SECOND_PARTS and first is not None and first.procedure == job.procedure:
            job.requests = first.requests
        else:
            await self.delay()

    async def begin(self, request: str) -> bool:
        """Wait until the running task may make its next request. Return False if that has to fail."""
        job, faults = self._runtime.task.context, self._host.step_faults
        if faults.step_max_ns:
            await self._runtime.sleep_ns(self._random.randrange(faults.step_max_ns))
        if not isinstance(job, _Job):
            return True
        job.requests += 1
        if faults.send_traffic is not None:
            for entry in job.entries:
                faults.send_traffic(entry.state)
        for fault in faults.interruptions:
            if fault.has_struck or (fault.procedure, fault.step) != (job.procedure, job.requests):
                continue
            fault.has_struck = True
            self._host.note(f"interrupted {fault.procedure} before step {fault.step}: {request}")
            if fault.strike is None:
                self._host.note_failed_request()
                return False
            fault.strike(self._host.name)
            # This never returns if the fault has killed the process.
            await self._runtime.sleep_ns(0)
        return True

    async def delay(self) -> None:
        await self._runtime.sleep_ns(self._random.randrange(_DELAY_MIN_NS, _DELAY_MAX_NS))

    async def wait_for_import(self) -> None:
        """Wait for the IKE daemon's answer to an import, the one request that always takes time."""
        await self.delay()


def _procedure_of(step: Step, entry: Entry) -> str | None:
    """Return the name under which schedules interrupt a step."""
    importing = entry.phase.importing if isinstance(entry.phase, KernelOnly | Suspended | Passive) else None
    if step in (Step.IMPORT, Step.ACTIVATE) and importing is not None:
        return "restore" if importing.restores else "import"
    if step is Step.FORWARD and isinstance(entry.goal, Forwarding):
        return "forward"
    is_activation = entry.order is not None and isinstance(entry.order.effect, ActivateClient)
    return _PROCEDURES.get(step, "activate" if is_activation else None)
