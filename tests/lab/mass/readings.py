"""Measures the time between the readings that show new counters of a busy client."""

import mmap
import time
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from gossipsa.daemon.clients.counters import CounterReader


class ReadingGaps:
    """Its memory is shared with the daemons, which are forks of this process."""

    def __init__(self) -> None:
        self._shared = memoryview(mmap.mmap(-1, 24)).cast("d")
        """The inbound SPI, the time of its last reading, and the longest gap."""

    def watch(self, inbound_spi: int) -> None:
        self._shared[2], self._shared[1], self._shared[0] = 0.0, time.monotonic(), float(inbound_spi)

    def longest_s(self) -> float:
        return round(max(self._shared[2], time.monotonic() - self._shared[1]), 2)

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Applies to the daemons that are started in the block."""
        shared, read = self._shared, CounterReader.read

        async def timed_read(reader: CounterReader):
            readings = await read(reader)
            if any(each.inbound_spi == shared[0] for some in readings for each in some.counters):
                now_s = time.monotonic()
                shared[2], shared[1] = max(shared[2], now_s - shared[1]), now_s
            return readings

        with patch.object(CounterReader, "read", timed_read):
            yield
