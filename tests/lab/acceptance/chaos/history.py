"""Reads a history: its mesh, its clients, and its steps. docs/internals/chaos.md describes the language."""

import dataclasses
import fnmatch
import re
from collections.abc import Collection
from pathlib import Path

from tests.lab.acceptance.chaos.layouts import LAYOUTS
from tests.lab.acceptance.chaos.mistakes import ON_A_LAN, mistake_of, playable_mistakes
from tests.lab.acceptance.chaos.nuisances import NUISANCES
from tests.lab.acceptance.chaos.timers import EDITABLE, NAMES, Timers, is_timer, timers_of
from tests.lab.acceptance.matrix.faults import CELLS, cells_of

CLIENTS_MAX = 50
SUFFIX = ".history"
FIXED = {file.stem: file for file in sorted(Path(__file__).with_name("histories").glob(f"*{SUFFIX}"))}
TRAITS = (
    *(
        "public",
        "no-mobike",
        "initiator-only",
        "dpd",
        "make-before-break",
        "refuses-rekeys",
        "policed",
        "second",
        "third",
    ),
    *("site", "transport", "ipv6", "libreswan", "windows", "apple", "android"),
)
HABITS = ("talk", "receive", "idle")
EXCHANGES = ("connect", "reauth", "rekey", "rekey-ike", "roam")
"""The actions in which a client waits for its gateway."""
GATEWAY_REKEYS = ("gateway-rekey", "gateway-rekey-ike")
EXPULSIONS = ("expel", "log-off")
"""The operator ends a session, and the client does not leave by itself."""
EDITS = ("load", "save")
MEETING = (*EXCHANGES, "wake", "sleep", "new-port", "disconnect", "vanish")
"""The actions that any fault can meet. A drain can also meet `expel`."""

AWAKE, ASLEEP, OFFLINE, VANISHED, REMOVED = "awake", "asleep", "offline", "vanished", "removed"
UNAWARE = "asleep without a session"
ACTIONS = {
    **{
        verb: {AWAKE: AWAKE, ASLEEP: ASLEEP}
        for verb in (*HABITS, "new-port", "roam", "lose", *GATEWAY_REKEYS, "set-back")
    },
    **{verb: {AWAKE: OFFLINE, ASLEEP: UNAWARE} for verb in EXPULSIONS},
    **{verb: {AWAKE: AWAKE} for verb in ("download", "rekey", "rekey-ike", "reauth", "corrupt")},
    "sleep": {AWAKE: ASLEEP},
    "wake": {ASLEEP: AWAKE, UNAWARE: OFFLINE},
    "connect": dict.fromkeys((AWAKE, OFFLINE, VANISHED), AWAKE),
    "disconnect": {AWAKE: OFFLINE},
    "vanish": dict.fromkeys((AWAKE, ASLEEP), VANISHED),
    "terminate": dict.fromkeys((AWAKE, ASLEEP, VANISHED), OFFLINE),
    "remove-user": dict.fromkeys((AWAKE, ASLEEP, VANISHED, OFFLINE), REMOVED),
    "add-user": {REMOVED: OFFLINE},
}
"""For each action, the states in which a client can take it, and the client's state afterwards."""
_UNABLE = {
    "roam": {"no-mobike", "libreswan", "transport"},
    "download": {"transport"},
    "reauth": {"libreswan"},
    "rekey": {"refuses-rekeys"},
    "new-port": {"ipv6"},
    "lose": {"ipv6"},
    "remove-user": {"apple"},  # It has a certificate, and no account.
    **{verb: {"libreswan"} for verb in ("terminate", *EXPULSIONS)},  # It would reconnect at once.
    **{verb: {"refuses-rekeys"} for verb in ("gateway-rekey", "set-back")},
    **{verb: {"policed"} for verb in ("sleep", "vanish")},  # DPD would end it at an unknown step.
}
_NUMBER = re.compile(r"\d+(\.\d+)?")
_OF_IDLE_STANDBY = ("outer-isolated", "outer-filtered")
_NOT_STEERED = ("partition", "firewall-reload")
"""Behind one address they cost traffic. `one_address_partitions` and `steering-deleted` take their place."""


def playable_cells(layout: str) -> list[str]:
    if layout in ("routed", "one-address"):
        general = set(cells_of("pair")) & set(cells_of("sites"))
        if layout == "one-address":
            general = {each for each in general if CELLS[each].fault.name not in _NOT_STEERED}
        return [name for name, cell in CELLS.items() if name in general or layout in cell.fault.layouts]
    left_out = _OF_IDLE_STANDBY if layout == "active" else ()
    cells = cells_of("sites" if layout == "sites" else "pair")
    return [name for name in cells if name.partition(".")[0] not in left_out]


class HistoryError(ValueError):
    """A history cannot be played."""


@dataclasses.dataclass(frozen=True)
class Step:
    verb: str
    arguments: tuple[str, ...] = ()
    meets: Step | None = None
    """The action that begins with this fault."""

    @property
    def text(self) -> str:
        return " ".join((self.verb, *self.arguments, *(("while", self.meets.text) if self.meets else ())))

    def only_for(self, clients: Collection[str]) -> Step | None:
        if self.verb in EDITS and self.arguments[0] not in clients:
            return None
        if self.verb not in ACTIONS:
            return Step(self.verb, self.arguments, self.meets and self.meets.only_for(clients))
        names = tuple(each for each in self.arguments if each in clients)
        return Step(self.verb, names) if names else None


class History:
    def __init__(self, text: str = "") -> None:
        self.layout = "pair"
        self.has_one_pool = False
        self.is_timed = True
        """Otherwise it runs without the slowdown, and is judged on everything but time."""
        self.previous: list[str] = []
        """The gateways that start with the previous release."""
        self.clients: dict[str, frozenset[str]] = {}
        """The traits of each client."""
        self.states: dict[str, str] = {}
        """The state of each client after the last step."""
        self.steps: list[Step] = []
        self.text = ""
        self.open_faults = 0
        for number, line in enumerate(text.splitlines(), start=1):
            try:
                self.add(line)
            except HistoryError as error:
                raise HistoryError(f"line {number}, `{line.strip()}`: {error}") from None

    @property
    def variant(self) -> str:
        return "one-pool" if self.has_one_pool else self.layout

    @property
    def gateways(self) -> list[str]:
        return [each.name for each in LAYOUTS[self.layout].gateways]

    @property
    def timers(self) -> dict[str, Timers]:
        """Those of the clients that have any."""
        return {name: found for name, traits in self.clients.items() if (found := timers_of(traits))}

    def add(self, line: str) -> None:
        match line.partition("#")[0].split():
            case []:
                pass
            case ["layout", name]:
                _require(name in LAYOUTS, f"unknown layout; choose from {', '.join(LAYOUTS)}")
                _require(not (self.previous or self.clients or self.steps), "make this the first line")
                self.layout = name
            case ["previous", *names]:
                _require(self.variant in ("pair", "sites"), "the previous release cannot set up this layout")
                _require(
                    bool(names) and set(names) <= set(self.gateways),
                    f"choose from {', '.join(self.gateways)}",
                )
                _require(not self.clients, "put this line before the clients")
                self.previous = names
            case ["one-pool"]:
                _require(self.layout == "sites" and not self.previous, "put this line after `layout sites`")
                self.has_one_pool = True
            case ["no-slowdown"]:
                self.is_timed = False
            case ["client", name, *traits]:
                self._add_client(name, traits)
            case ["clients", count, name, *traits] if count.isdecimal():
                for number in range(1, int(count) + 1):
                    self._add_client(f"{name}{number}", traits)
            case [verb, *arguments]:
                self.steps.append(self._take(verb, arguments))
        self.text += f"{line}\n"

    def excerpt(self, steps: int, clients: Collection[str] = ()) -> History:
        """Return its first steps, for some clients or else for all."""
        kept = {name: traits for name, traits in self.clients.items() if name in clients or not clients}
        lines = [f"layout {self.layout}", f"previous {' '.join(self.previous)}" if self.previous else ""]
        lines += ["one-pool"] * self.has_one_pool
        lines += [] if self.is_timed else ["no-slowdown"]
        lines += [" ".join(("client", name, *sorted(traits))) for name, traits in kept.items()]
        lines += ["", *(step.text for each in self.steps[:steps] if (step := each.only_for(kept)))]
        return History("\n".join(lines).removesuffix("\npredict"))

    def ending(self) -> list[Step]:
        """Return steps that repair everything, and prove that each client's tunnel and IKE_SA still work."""
        ended = History(self.text + "repair\n" * self.open_faults)
        if ended.vanished_with_timers():
            ended.add("time-out")
        for verb in ("wake", "talk", "rekey"):
            if names := ended.able_to(verb):
                ended.add(f"{verb} {' '.join(names)}")
                ended.add("wait 4")
        return [*ended.steps[len(self.steps) :], Step("check")]

    def vanished_with_timers(self) -> list[str]:
        return [name for name in self.timers if self.states[name] == VANISHED]

    def able_to(self, verb: str) -> list[str]:
        return [
            name
            for name, state in self.states.items()
            if state in ACTIONS[verb] and self.clients[name].isdisjoint(_UNABLE.get(verb, ()))
            if not (verb == "reauth" and self.layout == "one-address" and self._has_roamed(name))
        ]

    def _has_roamed(self, name: str) -> bool:
        """Behind one address, its next login may then get another pool."""
        actions = (step.meets or step for step in self.steps)
        return any(each.verb == "roam" and name in each.arguments for each in actions)

    def admits(self, traits: Collection[str]) -> bool:
        """Tell whether the mesh can protect such a client."""
        if self.layout == "sites":
            return "public" in traits and {
                "initiator-only",
                "transport",
                "ipv6",
                "libreswan",
                "windows",
                "apple",
                "android",
            }.isdisjoint(traits)
        if self.layout == "one-address":
            return {"site", "libreswan", "transport", "ipv6", "second"}.isdisjoint(traits)
        has_ipv6 = not self.previous and self.layout != "routed"
        return "ipv6" not in traits or (has_ipv6 and {"site", "libreswan"}.isdisjoint(traits))

    def _add_client(self, name: str, traits: list[str]) -> None:
        # With a suffix, it becomes the name of an interface.
        is_free = bool(re.fullmatch(r"[a-z][a-z0-9]{0,9}", name)) and name not in self.clients
        _require(is_free, "choose an unused name of up to 10 lower-case letters and digits")
        timers = [each for each in traits if is_timer(each)]
        traits = [each for each in traits if each not in timers]
        _require(not timers or self.layout != "one-address", "timers need a client's own address and pool")
        _require(
            set(traits) <= set(TRAITS),
            f"unknown trait; choose from {', '.join(TRAITS)}, or write =SECONDS after {', '.join(NAMES)}",
        )
        _require(len({each.partition("=")[0] for each in timers}) == len(timers), "set each timer once")
        _require(
            len({"libreswan", "windows", "apple", "android", "refuses-rekeys"} & set(traits)) < 2,
            "choose one system",
        )
        _require(
            "transport" not in traits or set(traits) <= {"transport", "public", "dpd", "second"},
            "`transport` goes only with dpd and second",
        )
        _require("policed" not in traits or "site" in traits, "`policed` needs a site's own connection")
        _require("second" not in traits or self.layout != "pair", "a pair has no second address")
        _require(
            "third" not in traits or (self.layout == "sites" and "site" not in traits),
            "`third` is for road warriors in the layout sites",
        )
        _require(
            self.admits(traits),
            "the layout sites takes only plain strongSwan clients that are public, "
            "one-address only road warriors with IPv4, "
            "and ipv6 is only for road warriors at a pair without the previous release",
        )
        _require(
            not self.steps and len(self.clients) < CLIENTS_MAX,
            f"declare at most {CLIENTS_MAX} clients, before the first step",
        )
        self.clients[name], self.states[name] = frozenset((*traits, *timers)), AWAKE

    def _take(self, verb: str, arguments: list[str]) -> Step:
        """Check a step and note its effect."""
        if self.steps[-1:] == [Step("predict")]:
            cell = CELLS.get(" ".join(arguments))
            _require(
                bool(cell and cell.fault.predicted_as),
                "after `predict`, write a stop or power cut without `while`",
            )
        if verb in ("failback", "upgrade", "roll-back", "predict", "mistake", "nuisance"):
            _require(not self.open_faults, "this needs a healthy mesh; write `repair` first")
        match verb, arguments:
            case "wait", [seconds] if _NUMBER.fullmatch(seconds):
                pass
            case "check" | "reload" | "predict" | "newcomer" | "time-out", []:
                pass
            case "load" | "save", [name, *changes]:
                _require(
                    name in self.timers and not self.timers[name].reauth,
                    "name a client that has timers, but not reauth",
                )
                _require(
                    all(is_timer(each) and each.partition("=")[0] in EDITABLE for each in changes),
                    f"write =SECONDS after {', '.join(EDITABLE)}",
                )
            case "retransmit", [_, _, tries] if tries.isdecimal() and all(map(_NUMBER.fullmatch, arguments)):
                _require(bool(self.timers), "give a client timers, so that the monitor runs")
            case "failback", []:
                _require(self.layout != "sites", "this layout has no service address to move back")
            case "upgrade" | "roll-back", [gateway]:
                _require(gateway in self.previous, "name the gateway in a line `previous` first")
            case "mistake", [name] | [name, "anyway"]:
                names = playable_mistakes(self.layout)
                _require(name in names, f"unknown mistake; choose from {', '.join(names)}")
                _require(not self.previous, "an earlier release gives other answers")
                can_be_forced = mistake_of(name).can_be_forced and self.layout in ON_A_LAN
                _require(len(arguments) == 1 or can_be_forced, "a stop could end sessions; remove `anyway`")
            case "nuisance", [name]:
                _require(name in NUISANCES, f"unknown nuisance; choose from {', '.join(NUISANCES)}")
                _require(self.layout == "pair" and not self.previous, "this needs a pair of this version")
                _require(bool(self.timers), "give a client timers, so that the monitor runs")
            case "fault", [cell, "while", action, *names] if names:
                _require(
                    action in MEETING or (cell, action) == ("drain.owner", "expel"),
                    f"a fault can meet {', '.join(MEETING)}, and drain.owner also expel",
                )
                return dataclasses.replace(self._take(verb, [cell]), meets=self._act(action, names))
            case "fault", [cell]:
                cells = playable_cells(self.layout)
                _require(cell in cells, f"unknown fault; choose from {', '.join(cells)}")
                self.open_faults += 1
                if CELLS[cell].fault.is_unsafe:
                    self.states = {
                        name: REMOVED if state == REMOVED else OFFLINE for name, state in self.states.items()
                    }
            case "repair", []:
                _require(self.open_faults > 0, "there is no fault to repair")
                self.open_faults -= 1
            case _, [_, *_] if verb in ACTIONS:
                return self._act(verb, arguments)
            case _:
                raise HistoryError(
                    "write wait SECONDS, fault CELL [while ACTION CLIENTS], repair, mistake NAME [anyway], "
                    "check, reload, failback, predict, newcomer, time-out, upgrade GATEWAY, "
                    "load CLIENT TIMERS, save CLIENT TIMERS, retransmit TIMEOUT BASE TRIES, "
                    f"roll-back GATEWAY, nuisance NAME, or clients after {', '.join(ACTIONS)}"
                )
        return Step(verb, tuple(arguments))

    def _act(self, verb: str, patterns: list[str]) -> Step:
        names = dict.fromkeys(
            name for each in patterns for name in fnmatch.filter(self.clients, each) or [each]
        )
        for name in names:
            _require(not name.isdecimal(), "name clients here; to pause, write wait SECONDS")
            what = [self.states.get(name, "not declared"), *sorted(self.clients.get(name, ()))]
            _require(name in self.able_to(verb), f"{name} cannot {verb}: it is {', '.join(what)}")
            self.states[name] = ACTIONS[verb][self.states[name]]
        return Step(verb, tuple(names))


def _require(condition: bool, otherwise: str) -> None:
    if not condition:
        raise HistoryError(otherwise)
