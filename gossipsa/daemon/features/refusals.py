"""Reports that the kernel refuses one kind of object that a task keeps."""

from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.task import Daemon


class Refusals:
    def __init__(self, daemon: Daemon, event: str, kind: str) -> None:
        self._daemon, self._event, self._kind = daemon, event, kind
        self._problem = ""

    def note(self, problem: str) -> None:
        if problem and problem != self._problem:
            self._daemon.report(Report(event=self._event, detail=problem))
        # A single refusal can be a race with an address that is leaving.
        self._daemon.note_unrepaired(self._kind, problem if self._problem else "")
        self._problem = problem
