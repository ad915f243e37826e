"""The gap before each request of a procedure, in which time passes, packets flow and faults strike."""

from __future__ import annotations

from random import Random

from gossipsa.core.model.effects import Effect
from gossipsa.ipsec.security_association import ClientState
from sim.host import Host
from sim.install.runtime import Semaphore, VirtualRuntime


class Job:
    """The progress of the procedures that carry out one effect.

    Args:
        delays: how many of the driver's delays belong to this job.
        elapsed_delays: released whenever a delay of the job's client ends.
    """

    def __init__(self, effect: Effect, *, delays: int = 0, elapsed_delays: Semaphore | None = None) -> None:
        self.effect = effect
        self.state: ClientState | None = getattr(effect, "state", None)
        """The client whose traffic is sent between the steps."""
        self.steps = 0
        self._delays = delays
        self._elapsed_delays = elapsed_delays

    async def wait_for_delay(self) -> None:
        """Wait until the job's next delay has ended, if it has one left."""
        if self._delays and self._elapsed_delays is not None:
            self._delays -= 1
            await self._elapsed_delays.acquire()


class Steps:
    """Applies a host's `StepFaults` to the procedures of one process.

    Without such faults it takes no time and draws no random number.
    """

    def __init__(self, host: Host, runtime: VirtualRuntime, *, random: Random) -> None:
        self._host = host
        self._runtime = runtime
        self._random = random

    async def begin(self, request: str) -> bool:
        """Wait until the running procedure may make its next request. Return False if that has to fail."""
        job, faults = self._runtime.context, self._host.step_faults
        if not isinstance(job, Job):
            return True
        job.steps += 1
        if faults.step_max_ns:
            await self._runtime.sleep_ns(self._random.randrange(faults.step_max_ns))
        if faults.send_traffic is not None and job.state is not None:
            faults.send_traffic(job.state)
        for fault in faults.interruptions:
            if fault.has_struck or fault.step != job.steps or not isinstance(job.effect, fault.procedure):
                continue
            fault.has_struck = True
            self._host.note(f"interrupted {fault.procedure.__name__} before step {job.steps}: {request}")
            if fault.strike is None:
                self._host.note_failed_request()
                return False
            fault.strike(self._host.name)
            # This never returns if the fault has killed the process.
            await self._runtime.sleep_ns(0)
        return True

    async def wait_for_import(self) -> None:
        """Wait for the IKE daemon's answer to an import, the one request that always takes time."""
        if isinstance(job := self._runtime.context, Job):
            await job.wait_for_delay()
