"""Tells from successive readings of the SAs which sampled packets the kernel has not accepted. No IO."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.core.model.inputs import EspObserved, EspSample
from gossipsa.identifiers import IpAddress

_LOST_MAX = 64
"""A replay window that advances by this much more than the packet count may have been set wrongly."""
_STALLED_READINGS = 3


class _Inbound(NamedTuple):
    packets: int
    received: int
    accepted: int
    has_worked: bool = False
    """True once the SA has accepted a packet between two readings."""

    def describe(self, sample: EspSample) -> EspSample:
        doubtful = 0 if self.has_worked else max(self.accepted - _LOST_MAX, 0)
        return replace(sample, has_sa=True, accepted=self.accepted, doubtful=doubtful)


class InboundWatch:
    """The daemon and the simulator call `take` with each reading."""

    def __init__(self) -> None:
        self._sas: dict[SaId, _Inbound] = {}
        self._readings = 0
        self._used_at: dict[IpAddress, int] = {}
        """By local address, the last reading that showed accepted packets."""

    def stalled(self, addresses: Iterable[IpAddress]) -> list[IpAddress]:
        """Return those of the local addresses at which nothing has been accepted lately."""
        return [it for it in addresses if self._readings - self._used_at.get(it, 0) >= _STALLED_READINGS]

    def take(
        self,
        sas: Mapping[SaId, KernelSa],
        changed: Iterable[KernelSa],
        samples: Iterable[EspSample],
        gone: Iterable[SaId] | None = None,
    ) -> EspObserved:
        """`samples` must be older than the reading. One from behind the firewall replaces one from the link.

        Args:
            gone: the SAs that only the previous call had, if known. This saves a look at each SA.
        """
        self._readings += 1
        used = [sa.id for sa in changed if not sa.sent and self._has_accepted(sa)]
        self._used_at.update((each.destination, self._readings) for each in used)
        for key in self._sas.keys() - sas.keys() if gone is None else gone:
            self._sas.pop(key, None)
        accepted, dropped = frozenset(each.spi for each in used), {}
        for sample in sorted(samples, key=lambda each: not each.is_from_link):
            if sample.spi not in accepted:
                sa_id = SaId(sample.spi, sample.destination.address)
                known = self._sas.get(sa_id) if sa_id in sas else None
                dropped[sa_id] = known.describe(sample) if known else sample
        addresses = frozenset(each.destination for each in used)
        return EspObserved(accepted=accepted, dropped=tuple(dropped.values()), used_addresses=addresses)

    def _has_accepted(self, sa: KernelSa) -> bool:
        before = self._sas.get(sa.id)
        if before is None or sa.packets < before.packets:
            self._sas[sa.id] = _Inbound(sa.packets, sa.received, sa.received)
            return sa.packets > 0
        packets = sa.packets - before.packets
        if sa.received - before.received > packets + _LOST_MAX:
            accepted = before.received + packets
        else:
            accepted = sa.received if packets else before.accepted + sa.received - before.received
        self._sas[sa.id] = _Inbound(sa.packets, sa.received, accepted, before.has_worked or packets > 0)
        return packets > 0
