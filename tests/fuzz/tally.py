"""How many executions each target has had over several campaigns, in a file beside their findings."""

import json
from pathlib import Path

_FILE = "tally.json"


class Tally:
    """Executions and the seconds that they took, by target."""

    def __init__(self, directory: Path) -> None:
        self._file = directory / _FILE
        self._done: dict[str, tuple[int, float]] = {}
        if self._file.exists():
            self._done = {name: (count, s) for name, (count, s) in json.loads(self._file.read_text()).items()}

    def add(self, name: str, executions: int, seconds: float) -> None:
        count, before_s = self._done.get(name, (0, 0.0))
        self._done[name] = (count + executions, before_s + seconds)
        self._file.write_text(json.dumps(self._done, indent=1))

    def executions(self, name: str) -> int:
        return self._done.get(name, (0, 0.0))[0]

    def left_s(self, name: str, goal: int) -> float:
        """How long the rest takes, by the rate so far; nothing for a target that has yet to be tried."""
        count, seconds = self._done.get(name, (0, 0.0))
        return max(0, goal - count) * seconds / count if count else 0.0
