"""Judges this gateway's steering by the probes that have arrived, and those that have passed. No IO."""

from gossipsa.backends.steering.rules import PASSED_S, Steering
from gossipsa.core.model.inputs import TrackResult
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.findings import named

_DOWN_S = 1.5
"""Longer than the time between two gateways' verdicts on a fault that they share."""
_SILENT_S, _UNTESTED_S = 1.2, 10.0
"""After so long without probes, the check passes; and the status says that nothing is tested."""
_NO_RESULT, _STARTING_S = "has no result yet", 60.0
"""A restarted gateway must not look healthier than others with the same fault, nor drain for being slow."""


class ForwardingCheck:
    """A gateway fails only by what it has seen itself.

    Attributes:
        problem: empty if the check passes.
    """

    def __init__(self, steering: Steering) -> None:
        self._steering = steering
        self._probed_s: float | None = None
        self.problem, self.has_probes = _NO_RESULT, True

    def judge(
        self,
        arrived: set[int],
        passed: set[int],
        *,
        since_s: float,
        now_s: float,
        interface: str,
        is_alone: bool,
    ) -> None:
        """Take the SPIs of the probes that have arrived since a time, and of those that have just passed."""
        if arrived or self._probed_s is None:
            self._probed_s = now_s
        elif now_s - self._probed_s > _SILENT_S:
            self.problem = ""
            self._probed_s = now_s - _SILENT_S if is_alone else self._probed_s
        self.has_probes = now_s - self._probed_s < _UNTESTED_S
        lost = [each for spi, each in self._steering.probes.items() if spi in arrived - passed]
        if arrived and not lost:
            self.problem = ""
        elif now_s - since_s >= PASSED_S:
            # This daemon is late, and the kernel may have forgotten a probe that has passed.
            return
        elif any(lost):
            self.problem = (
                f"packets for {named(str(each) for each in lost if each)} arrive on {interface}, but are not "
                f"forwarded on it; check net.ipv4.conf.{interface}.forwarding, the firewall and the routes"
            )
        elif lost:
            self.problem = f"copies of packets do not leave by {interface}; check the firewall's output rules"


def track_result(name: str, problem: str, *, up_delay_s: float) -> TrackResult:
    return TrackResult(
        name=name,
        problem=problem,
        down_delay_ns=round((_STARTING_S if problem == _NO_RESULT else _DOWN_S) * NS_PER_S),
        up_delay_ns=round(up_delay_s * NS_PER_S),
    )
