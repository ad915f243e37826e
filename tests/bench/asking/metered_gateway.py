"""Runs gossipsa as `python` would, and shares its CPU time and its longest loop turn through a mapped file.

A turn is all that the loop does between two polls for IO, so a probe waits that long. It is measured in
processor time: how long the machine lets a process wait is not the daemon's doing.
"""

import mmap
import runpy
import sys
import threading
import time
from functools import partial
from pathlib import Path

import trio

PYTHON = (sys.executable, "-m", __name__)
"""In the place of the interpreter."""
CPU, LONGEST_TURN = range(2)


def open_meter(configuration: Path) -> memoryview[float]:
    """The seconds at `CPU` and `LONGEST_TURN`. The reader resets the latter."""
    with configuration.with_suffix(".meter").open("a+b") as file:
        file.truncate(16)
        return memoryview(mmap.mmap(file.fileno(), 16)).cast("d")


class _Turns(trio.abc.Instrument):
    def __init__(self, meter: memoryview[float]) -> None:
        self._meter = meter
        self._begun_s = 0.0

    def after_io_wait(self, timeout: float) -> None:
        if _is_daemons_loop():
            self._begun_s = time.thread_time()

    def before_io_wait(self, timeout: float) -> None:
        if _is_daemons_loop():
            self._meter[CPU] = time.process_time()
            self._meter[LONGEST_TURN] = max(self._meter[LONGEST_TURN], time.thread_time() - self._begun_s)


def _is_daemons_loop() -> bool:
    """The checks of `doctor` run loops of their own, in a thread."""
    return threading.current_thread() is threading.main_thread()


if __name__ == "__main__":
    _, _, module, *arguments = sys.argv
    trio.run = partial(trio.run, instruments=[_Turns(open_meter(Path(arguments[-1])))])  # type: ignore[assignment]
    sys.argv = [module, *arguments]
    runpy.run_module(module, run_name="__main__")
