"""Finds code that walks all clients in one turn of a task, during which the daemon answers no probe.

It counts how often each loop repeats, so the result does not depend on the machine's speed. Loops inside C,
such as the copy of a dictionary's keys, do not count. Nor do those of other threads.
"""

import sys
import threading
import traceback
from collections.abc import Callable
from types import CodeType, ModuleType

import trio

_TOOL = 4


class Walks(trio.abc.Instrument):
    """Args:
    package: the code to watch.
    most: how many repetitions in one turn make a walk.
    report: is given each walk once, as the functions that led to it.
    """

    def __init__(self, package: ModuleType, most: int, report: Callable[[str], object]) -> None:
        self._source = package.__path__[0]
        self._most, self._report = most, report
        self._counts: dict[int, dict[int, int]] = {}
        """By function, the repetitions of each loop in the latest call."""
        self._reported: set[str] = set()

    def start(self) -> None:
        events = sys.monitoring.events
        sys.monitoring.use_tool_id(_TOOL, "walks")
        sys.monitoring.register_callback(_TOOL, events.PY_START, self._enter)
        sys.monitoring.register_callback(_TOOL, events.JUMP, self._count)
        sys.monitoring.set_events(_TOOL, events.JUMP | events.PY_START)

    def stop(self) -> None:
        sys.monitoring.free_tool_id(_TOOL)

    def before_task_step(self, task: object = None) -> None:
        """Begin a turn."""
        self._counts.clear()

    def _enter(self, code: CodeType, _: int) -> object:
        if not code.co_filename.startswith(self._source):
            return sys.monitoring.DISABLE
        self._counts.pop(id(code), None)
        return None

    def _count(self, code: CodeType, source: int, target: int) -> object:
        if target > source or not code.co_filename.startswith(self._source):
            return sys.monitoring.DISABLE
        counts = self._counts.setdefault(id(code), {})
        counts[target] = counts.get(target, 0) + 1
        if counts[target] == self._most and threading.current_thread() is threading.main_thread():
            frames = (frame.f_code for frame, _ in traceback.walk_stack(sys._getframe(1)))
            names = [each.co_qualname for each in frames if each.co_filename.startswith(self._source)]
            if (walk := " > ".join(reversed(names[:4]))) not in self._reported:
                self._reported.add(walk)
                self._report(walk)
        return None
