"""A simulated kernel whose SAs can have time limits. The limits outlive the IKE daemon that set them."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from gossipsa.backends.kernel.backend import NewSa, SaId
from gossipsa.backends.memory.sad import InboundDrop, OpenedPacket, Sealed
from sim.engine.virtual_clock import SECOND_NS, VirtualClock
from sim.world.kernel import SimulatedKernel


@dataclass(slots=True, kw_only=True)
class TimeLimits:
    """The times of one SA. They stay when the SA gets another address or key."""

    id: SaId
    added_ns: int
    soft_s: int
    hard_s: int
    expired: Callable[[bool], None]
    """Notifies the IKE daemon. The argument is True for the hard limit, at which the SA is deleted."""
    used_ns: int = 0


class TimedKernel(SimulatedKernel):
    """Expires SAs as Linux does, and notes when each last carried a packet."""

    def __init__(self, clock: VirtualClock, **named: Any) -> None:
        super().__init__(**named)
        self._clock = clock
        self.time_limits: dict[SaId, TimeLimits] = {}
        self._by_spi_limits: dict[int, TimeLimits] = {}

    def lacks_limits(self, sa_id: SaId) -> bool:
        """Return whether the SA exists, and has not been given time limits."""
        return sa_id in self._sas and sa_id not in self.time_limits

    def limit_time(self, sa_id: SaId, *, soft_s: int, hard_s: int, expired: Callable[[bool], None]) -> None:
        """Start an SA's lifetime. A limit of 0 is none."""
        limits = TimeLimits(
            id=sa_id, added_ns=self._clock.now_ns, soft_s=soft_s, hard_s=hard_s, expired=expired
        )
        self._keep(limits)
        for seconds, is_hard in ((soft_s, False), (hard_s, True)):
            if seconds:
                self._clock.after(seconds * SECOND_NS, partial(self._reach, limits, is_hard=is_hard))

    def expire(self, sa_id: SaId, *, is_hard: bool) -> None:
        """Act as if the SA had reached a limit. An IKE daemon ignores the SAs that it has not installed."""
        limits = self.time_limits.get(sa_id)
        if is_hard:
            self._delete(sa_id)
        if limits is not None:
            limits.expired(is_hard)

    def used_ns(self, spi: int) -> int:
        """Return when the SA with this SPI last carried a packet; 0 if never."""
        limits = self._by_spi_limits.get(spi)
        return limits.used_ns if limits else 0

    def move_sa(self, old: SaId, new: NewSa) -> None:
        limits = self.time_limits.get(old)
        super().move_sa(old, new)
        if limits is not None:
            limits.id = new.id
            self._keep(limits)

    def seal_outbound(self, *arguments: Any, **named: Any) -> Sealed | None:
        sealed = super().seal_outbound(*arguments, **named)
        if sealed is not None:
            self._note_use(int.from_bytes(sealed.packet[:4]))
        return sealed

    def open_inbound(self, *arguments: Any, **named: Any) -> OpenedPacket | InboundDrop:
        opened = super().open_inbound(*arguments, **named)
        if isinstance(opened, OpenedPacket):
            self._note_use(opened.id.spi)
        return opened

    def _keep(self, limits: TimeLimits) -> None:
        self.time_limits[limits.id] = self._by_spi_limits[limits.id.spi] = limits

    def _note_use(self, spi: int) -> None:
        if (limits := self._by_spi_limits.get(spi)) is not None:
            limits.used_ns = self._clock.now_ns

    def _reach(self, limits: TimeLimits, *, is_hard: bool) -> None:
        if self.time_limits.get(limits.id) is limits:
            self.expire(limits.id, is_hard=is_hard)

    def _delete(self, sa_id: SaId) -> None:
        super()._delete(sa_id)
        if self.time_limits.pop(sa_id, None) is not None:
            self._by_spi_limits.pop(sa_id.spi, None)
