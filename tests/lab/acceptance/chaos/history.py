"""Reads a history: its clients, and its steps. docs/internals/lab.md describes the language."""

import dataclasses
import fnmatch
import re
from pathlib import Path

from tests.lab.acceptance.matrix.faults import cells_of

CLIENTS_MAX = 50
SUFFIX = ".history"
FIXED = {file.stem: file for file in sorted(Path(__file__).with_name("histories").glob(f"*{SUFFIX}"))}
TRAITS = ("public", "no-mobike", "initiator-only", "dpd")
HABITS = ("talk", "receive", "idle")
PLAYABLE_CELLS = [
    name for name in cells_of("pair") if name not in ("terminate.owner", "stop-without-standby.owner")
]
"""The first has a client without a twin, and the step `terminate` replaces it. The second ends sessions."""

AWAKE, ASLEEP, OFFLINE = "awake", "asleep", "offline"
ACTIONS = {
    **{verb: {AWAKE: AWAKE, ASLEEP: ASLEEP} for verb in (*HABITS, "new-port")},
    **{verb: {AWAKE: AWAKE} for verb in ("roam", "rekey", "rekey-ike")},
    **{verb: {AWAKE: OFFLINE} for verb in ("disconnect", "terminate")},
    "sleep": {AWAKE: ASLEEP},
    "wake": {ASLEEP: AWAKE},
    "connect": {AWAKE: AWAKE, OFFLINE: AWAKE},
}
"""For each action, the states in which a client can take it, and the client's state afterwards."""


class HistoryError(ValueError):
    """A history cannot be played."""


@dataclasses.dataclass(frozen=True)
class Step:
    text: str
    verb: str
    arguments: tuple[str, ...]


class History:
    def __init__(self, text: str = "") -> None:
        self.clients: dict[str, frozenset[str]] = {}
        """The traits of each client."""
        self.states: dict[str, str] = {}
        """The state of each client after the last step."""
        self.steps: list[Step] = []
        self.text = ""
        self._faults = 0
        for number, line in enumerate(text.splitlines(), start=1):
            try:
                self.add(line)
            except HistoryError as error:
                raise HistoryError(f"line {number}, `{line.strip()}`: {error}") from None

    def add(self, line: str) -> None:
        match words := line.partition("#")[0].split():
            case []:
                pass
            case ["client", name, *traits]:
                self._add_client(name, traits)
            case ["clients", count, name, *traits] if count.isdecimal():
                for number in range(1, int(count) + 1):
                    self._add_client(f"{name}{number}", traits)
            case [verb, *arguments]:
                self.steps.append(Step(" ".join(words), verb, tuple(self._take(verb, arguments))))
        self.text += f"{line}\n"

    def add_ending(self) -> None:
        """Repair everything, and make each client prove that its tunnel and its IKE_SA still work."""
        while self._faults:
            self.add("repair")
        for verb in ("wake", "talk", "rekey"):
            if names := self.able_to(verb):
                self.add(f"{verb} {'*' if len(names) == len(self.clients) else ' '.join(names)}")
                self.add("wait 4")
        self.add("check")

    def able_to(self, verb: str) -> list[str]:
        return [
            name
            for name, state in self.states.items()
            if state in ACTIONS[verb] and not (verb == "roam" and "no-mobike" in self.clients[name])
        ]

    def _add_client(self, name: str, traits: list[str]) -> None:
        # With a suffix, it becomes the name of an interface.
        if not re.fullmatch(r"[a-z][a-z0-9]{0,9}", name) or name in self.clients:
            raise HistoryError("choose an unused name of up to 10 lower-case letters and digits")
        if not set(traits) <= set(TRAITS):
            raise HistoryError(f"unknown trait; choose from {', '.join(TRAITS)}")
        if self.steps or len(self.clients) == CLIENTS_MAX:
            raise HistoryError(f"declare at most {CLIENTS_MAX} clients, before the first step")
        self.clients[name], self.states[name] = frozenset(traits), AWAKE

    def _take(self, verb: str, arguments: list[str]) -> list[str]:
        """Check a step and note its effect. Returns its arguments, with patterns expanded."""
        match verb, arguments:
            case "wait", [seconds] if re.fullmatch(r"\d+(\.\d+)?", seconds):
                pass
            case "check", []:
                pass
            case "fault", [cell]:
                if cell not in PLAYABLE_CELLS:
                    raise HistoryError(f"unknown fault; choose from {', '.join(PLAYABLE_CELLS)}")
                self._faults += 1
            case "repair", []:
                if not self._faults:
                    raise HistoryError("there is no fault to repair")
                self._faults -= 1
            case _, [_, *_] if verb in ACTIONS:
                return self._act(verb, arguments)
            case _:
                raise HistoryError(
                    f"write wait SECONDS, fault CELL, repair, check, or clients after {', '.join(ACTIONS)}"
                )
        return arguments

    def _act(self, verb: str, patterns: list[str]) -> list[str]:
        names = [name for each in patterns for name in fnmatch.filter(self.clients, each) or [each]]
        names = list(dict.fromkeys(names))
        for name in names:
            if name not in self.able_to(verb):
                what = [self.states.get(name, "not declared"), *sorted(self.clients.get(name, ()))]
                raise HistoryError(f"{name} cannot {verb}: it is {', '.join(what)}")
            self.states[name] = ACTIONS[verb][self.states[name]]
        return names
