"""Runs gossipsa as `python` would, and tells on standard output of each step that holds its event loop up.

A step is what a task does between two checkpoints. It is measured in processor time: how long the machine
lets a process wait is not the daemon's doing.
"""

import os
import runpy
import sys
import time
from functools import partial
from pathlib import Path

import trio

PYTHON = (sys.executable, "-m", __name__)
"""In the place of the interpreter."""

_WORTH_TELLING_NS = 2_000_000
_WORD = "held-up"


class _Steps(trio.abc.Instrument):
    def __init__(self) -> None:
        self._begun_ns = self._cpu_ns = 0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._begun_ns, self._cpu_ns = time.monotonic_ns(), time.thread_time_ns()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        lasted_ns = time.monotonic_ns() - self._begun_ns
        if lasted_ns < _WORTH_TELLING_NS:
            return
        # The processor's clock of user-mode Linux jumps now and then.
        took_ns = min(lasted_ns, time.thread_time_ns() - self._cpu_ns)
        if took_ns >= _WORTH_TELLING_NS:
            # In one piece: the log goes to the same file.
            os.write(sys.stdout.fileno(), f"{_WORD} {time.monotonic_ns()} {took_ns} {task.name}\n".encode())


def steps_ms(log: Path, *, since_ns: int, until_ns: int) -> list[float]:
    """How long those took of which a daemon's output tells."""
    told = (line.split() for line in log.read_text().splitlines() if line.startswith(_WORD))
    return [int(words[2]) / 1e6 for words in told if since_ns <= int(words[1]) <= until_ns]


if __name__ == "__main__":
    trio.run = partial(trio.run, instruments=[_Steps()])  # type: ignore[assignment]
    _, _, module, *arguments = sys.argv
    sys.argv = [module, *arguments]
    runpy.run_module(module, run_name="__main__")
