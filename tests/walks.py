"""Finds code that walks all clients in one turn of a task, during which the daemon answers no probe.

It counts how often each loop repeats and each function is called, so the result does not
depend on the machine's speed. Loops inside C, such as the copy of a dictionary's keys, do not count.
"""

import sys
from collections import Counter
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
        self._counts: Counter[tuple[int, int]] = Counter()
        self._reported: set[str] = set()

    def start(self) -> None:
        events = sys.monitoring.events
        sys.monitoring.use_tool_id(_TOOL, "walks")
        for event in (events.JUMP, events.PY_START):
            sys.monitoring.register_callback(_TOOL, event, self._count)
        sys.monitoring.set_events(_TOOL, events.JUMP | events.PY_START)

    def stop(self) -> None:
        sys.monitoring.free_tool_id(_TOOL)

    def before_task_step(self, task: object = None) -> None:
        """Begin a turn."""
        self._counts.clear()

    def _count(self, code: CodeType, offset: int, *_: int) -> object:
        if not code.co_filename.startswith(self._source):
            return sys.monitoring.DISABLE
        place = id(code), offset
        self._counts[place] += 1
        if self._counts[place] == self._most:
            frame, names = sys._getframe(1), []
            while frame and len(names) < 6:
                if frame.f_code.co_filename.startswith(self._source):
                    names.append(frame.f_code.co_qualname)
                frame = frame.f_back
            if (walk := " > ".join(reversed(names))) not in self._reported:
                self._reported.add(walk)
                self._report(walk)
        return None
