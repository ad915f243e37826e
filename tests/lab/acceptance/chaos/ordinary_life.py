"""Writes a history of ordinary life, in which maintenance and single faults are far apart."""

import itertools
import random

from tests.lab.acceptance.chaos.draw import MESHES, Author
from tests.lab.acceptance.chaos.history import ASLEEP, AWAKE, EXPULSIONS, HABITS, History, playable_cells
from tests.lab.acceptance.chaos.lifetimes import ROOMY_S, draw_timers
from tests.lab.acceptance.chaos.nuisances import NUISANCES

LIVELY_MESHES = ("pair", "active", "sites", "routed")
_QUIET_S = (180, 360)
"""Between two events of the mesh: enough for charon to give a request up."""
_PAUSE_S = (10, 40)
"""Between two actions."""
_MARGINS_S = (30, *ROOMY_S)
_ENDS = ("vanish", "vanish", "disconnect", "terminate", *EXPULSIONS)
_VERBS = (
    *HABITS,
    *_ENDS,
    "new-port",
    "lose",
    *("talk", "roam", "sleep", "wake", "wake", "connect", "connect") * 2,
)
_RETRANSMISSIONS = ("4 1.8 3", "2 2 3", "4 1.8 5")
"""charon then gives up after 47, 30 and 165 s."""
_MAINTENANCE = (
    ("drain.owner",),
    ("reboot.owner",),
    ("reboot.standby", "reboot.owner"),
    ("gossipsa-upgrade.standby", "gossipsa-upgrade.owner"),
    ("charon-upgrade.standby", "charon-upgrade.owner"),
)
_FAULTS = (
    *("power-cut.owner", "power-cut.standby", "charon-kill.owner", "gossipsa-kill.owner"),
    *("outer-cable.owner", "switch-blip.all"),
)


def draw_life(seed: int, *, clients: int, minutes: int, mesh: str = "") -> History:
    """Its waits add up to the minutes."""
    dice = random.Random(f"ordinary life {seed}")
    (drawn,) = dice.choices(LIVELY_MESHES, [MESHES[each] for each in LIVELY_MESHES])
    author = _Chronicler(dice, mesh or drawn, f"# Ordinary life, seed {seed}")
    author.declare(clients)
    author.write(minutes * 60)
    return author.history


class _Chronicler(Author):
    def _traits(self, kind: str) -> str:
        traits = super()._traits(kind)
        may_reauthenticate = self.history.layout != "sites"
        timers = draw_timers(self._dice, traits.split(), _MARGINS_S, may_reauthenticate=may_reauthenticate)
        return f"{traits} {timers}"

    def _able_to(self, verb: str) -> list[str]:
        """Every other client never leaves, so that its session lives through many rekeys and moves."""
        history, able = self.history, super()._able_to(verb)
        if verb == "connect":
            return [name for name in able if history.states[name] != AWAKE]
        if verb == "sleep":
            return [name for name in able if name not in list(history.clients)[::4]]
        return [name for name in able if verb not in _ENDS or name in list(history.clients)[1::2]]

    def write(self, left_s: int) -> None:
        dice, history = self._dice, self.history
        faults = [each for each in _FAULTS if each in playable_cells(history.layout)]
        maintenance = itertools.cycle(dice.sample(_MAINTENANCE, len(_MAINTENANCE)))
        nuisances = itertools.cycle(dice.sample(list(NUISANCES), len(NUISANCES)))
        events = itertools.cycle(("maintenance", "failback", "fault", "maintenance"))
        while left_s := left_s - self._write_quiet_time(min(left_s, dice.randint(*_QUIET_S))):
            history.add("")
            self._write_edits()
            event = next(events)
            if event != "maintenance" and history.layout == "pair":
                history.add(f"nuisance {next(nuisances)}")
            if event == "failback" and history.layout != "sites":
                history.add(event)
            else:
                for cell in [dice.choice(faults)] if event == "fault" else next(maintenance):
                    self._write_cell(cell)
            self._renew_keys()

    def _write_edits(self) -> None:
        """Each edit starts from the client's first timers. An IKE_SA or its CHILD_SA is always rekeyed."""
        dice, history = self._dice, self.history
        able = {name: each for name, each in history.timers.items() if not each.reauth}
        for name in dice.sample(sorted(able), len(able) // 3):
            timers, margin_s = able[name], able[name].life - able[name].rekey
            changes = ["", f"ike-rekey={timers.ike_rekey // 2}", f"ike-rekey={2 * timers.ike_rekey}"]
            if timers.rekey and "refuses-rekeys" not in history.clients[name]:
                changes += ("ike-rekey=0", "rekey=0 life=0")
                changes += (
                    f"rekey={each} life={each + margin_s}" for each in (timers.rekey // 2, 2 * timers.rekey)
                )
            history.add(f"{dice.choice(('load', 'load', 'save'))} {name} {dice.choice(changes)}".rstrip())
        if dice.random() < 0.4:
            history.add(f"retransmit {dice.choice(_RETRANSMISSIONS)}")

    def _write_cell(self, cell: str) -> None:
        if self.history.layout == "sites":
            # A redirect needs the client's response.
            self._all(ASLEEP, "wake")
            if vanished := self.history.vanished_with_timers():
                self.history.add("time-out")
                self.history.add(f"connect {' '.join(vanished)}")
        self.history.add(f"fault {cell}")
        self.history.add("repair")

    def _write_quiet_time(self, seconds: int) -> int:
        self.history.add("")
        left_s = seconds
        while left_s:
            self.history.add(self._action(_VERBS))
            pause_s = min(left_s, self._dice.randint(*_PAUSE_S))
            self.history.add(f"wait {pause_s}")
            left_s -= pause_s
        return seconds
