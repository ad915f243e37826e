"""A pytest plugin that runs the tests once, and then tries each mutant on the tests that reach it."""

import gc
import os
import signal
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import accumulate
from multiprocessing import Pipe
from pathlib import Path

import pytest

from tools.mutate.conditions import Mutants

_NEARBY = 10


@dataclass(frozen=True, eq=False)
class _Passed:
    item: pytest.Item
    seconds: float
    reached: set[int]


class Trials:
    def __init__(self, mutants: Mutants, *, seconds: float, record: Path) -> None:
        self._mutants, self._seconds, self._record = mutants, seconds, record
        self._catchers: dict[int, _Passed] = {}
        self._times_reached: Counter[int] = Counter()
        self.verdicts: dict[int, str] = {}

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            pytest.exit("The tests could not be collected.")
        gc.freeze()
        passed = self._run(None, [(item, 0) for item in session.items])
        if len(passed) < len(session.items):
            pytest.exit(f"{session.items[len(passed)].nodeid} fails without a mutant.")
        self._times_reached.update(number for test in passed for number in test.reached)
        with self._record.open("a+", buffering=1) as record:
            record.seek(0)
            caught = {line.partition("\t")[0] for line in record}
            for number, mutant in enumerate(self._mutants.all):
                verdict, test = ("caught", "") if mutant.name in caught else self._try(number, passed)
                self.verdicts[number] = verdict
                if test:
                    record.write(f"{mutant.name}\t{test}\n")
                elif verdict != "caught":
                    print(f"{mutant.path}:{mutant.line}: {verdict}: {mutant.change}", flush=True)
        return True

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """End a run at its first failure. Formatting the traceback would take longer than the test."""
        if call.excinfo and not item.get_closest_marker("xfail"):
            is_skipped = call.excinfo.errisinstance((pytest.skip.Exception, pytest.xfail.Exception))
            if not is_skipped:
                os._exit(1)

    def _try(self, number: int, passed: Sequence[_Passed]) -> tuple[str, str]:
        """Return the verdict on a mutant, and the test that caught it."""
        if not (reaching := [test for test in passed if number in test.reached]):
            return "unreached", ""
        reaching.sort(key=lambda test: test.seconds / self._promise(number, test))
        starts = accumulate((test.seconds for test in reaching), initial=0.0)
        tests = [test for test, start in zip(reaching, starts, strict=False) if start < self._seconds]
        count = len(self._run(number, [(test.item, 1 + 5 * test.seconds) for test in tests]))
        if count == len(tests):
            return "survived" if count == len(reaching) else "undecided", ""
        self._catchers[number] = tests[count]
        return "caught", tests[count].item.nodeid

    def _promise(self, number: int, test: _Passed) -> float:
        """Higher for a test that has caught nearby mutants, or reaches some that few other tests do."""
        nearby = test.reached.intersection(range(number - _NEARBY, number + _NEARBY))
        return sum(1 / self._times_reached[each] + (self._catchers.get(each) is test) for each in nearby)

    def _run(self, mutant: int | None, tests: Sequence[tuple[pytest.Item, float]]) -> list[_Passed]:
        """Run tests in a forked process, until one fails or exceeds its processor time. 0 is no limit."""
        reader, writer = Pipe(duplex=False)
        if not (child := os.fork()):
            try:
                self._mutants.active = mutant
                for item, limit in tests:
                    item.config.pluginmanager.set_blocked("terminalreporter")
                    self._mutants.reached.clear()
                    signal.setitimer(signal.ITIMER_PROF, limit)
                    signal.setitimer(signal.ITIMER_REAL, 5 * limit)  # a deadlock takes no processor time
                    started = time.process_time()
                    item.ihook.pytest_runtest_protocol(item=item, nextitem=None)
                    writer.send((time.process_time() - started, self._mutants.reached))
            finally:
                os._exit(0)
        writer.close()
        passed = []
        with reader, suppress(EOFError):
            for item, _ in tests:
                passed.append(_Passed(item, *reader.recv()))
        os.waitpid(child, 0)
        return passed
