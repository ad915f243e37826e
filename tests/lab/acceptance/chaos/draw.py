"""Writes a random history for a seed."""

import random
from collections.abc import Collection, Sequence

from tests.lab.acceptance.chaos.history import (
    ACTIONS,
    ASLEEP,
    AWAKE,
    EXCHANGES,
    EXPULSIONS,
    GATEWAY_REKEYS,
    MEETING,
    VANISHED,
    History,
    playable_cells,
)
from tests.lab.acceptance.chaos.lifetimes import with_lifetimes
from tests.lab.acceptance.chaos.mistakes import ON_A_LAN, mistake_of, playable_mistakes
from tests.lab.acceptance.matrix.faults import ALL, CELLS, NO_LOSS, STANDBY

MESHES = {
    "pair": 4,
    "active": 2,
    "sites": 2,
    "routed": 3,
    "mixed": 1,
    "mixed-sites": 1,
    "previous": 0,
    "one-pool": 1,
    "one-address": 0,
}
"""With weights. A mixed one has the previous release on one gateway, and `previous` on both of a pair."""
_KINDS = {
    "laptop": "make-before-break",
    "phone": "initiator-only",
    "desk": "public",
    "tablet": "no-mobike initiator-only",
    "branch": "site public no-mobike dpd",
    "six": "ipv6",
    "libre": "libreswan",
    "android": "android",
    "apple": "apple",
    "windows": "windows",
    "router": "public dpd make-before-break",
    "shop": "site",
    "depot": "site public policed make-before-break",
    "kiosk": "public no-mobike",
    "host": "transport",
    "refuser": "no-mobike refuses-rekeys",
}
NOT_DRAWN_ACTIONS = ("set-back",)
"""It repeats sequence numbers, and could hide a fault that does the same."""
_VERBS = (
    *(each for each in ACTIONS if each not in NOT_DRAWN_ACTIONS),
    *("sleep", "wake", "roam", "rekey-ike", "connect", "add-user") * 2,
    "connect",
    "talk",
    "lose",
)
_NOT_DRAWN = (
    "maintenance-night",
    "terminate",
    "stop-without-standby",
    "cut-and-roam",
    "charon-kill-in-rekey",
)
"""The first takes minutes. The others act on a client without its twin, or end sessions."""
_FAILED_BY_PREVIOUS = ("reboot-then-send", "networkd-after-setup")
_MISTAKE_SHARE = 0.25
"""Of the rounds."""
_UNTIMED_EVERY = 4
"""A faster guest narrows races, so seeds that are multiples of this run without the slowdown."""


def draw(seed: int, *, clients: int, faults: int, mesh: str = "") -> History:
    history = draw_faults(seed, clients=clients, faults=faults, mesh=mesh)
    # Earlier releases lose the ages of keys, and never give up on a client that has vanished after a move.
    has_lifetimes = not history.previous and history.layout != "one-address"
    return with_lifetimes(history, random.Random(f"lifetimes {seed}")) if has_lifetimes else history


def draw_faults(seed: int, *, clients: int, faults: int, mesh: str = "") -> History:
    """Return a seed's history with charon's default lifetimes."""
    dice = random.Random(seed)
    (drawn,) = dice.choices(list(MESHES), list(MESHES.values()))
    author = Author(dice, mesh or drawn, f"# Seed {seed}")
    if seed % _UNTIMED_EVERY == 0:
        author.history.add("no-slowdown")
    author.declare(clients)
    for number in range(faults):
        author.history.add("")
        if author.is_mixed and number > faults // 2:
            author.upgrade()
        author.write_round()
    return author.history


class Author:
    def __init__(self, dice: random.Random, mesh: str, title: str) -> None:
        self._dice, self.is_mixed = dice, mesh.startswith("mixed")
        layout = {"mixed": "pair", "previous": "pair", "mixed-sites": "sites", "one-pool": "sites"}.get(
            mesh, mesh
        )
        history = self.history = History(f"{title}\nlayout {layout}")
        if mesh == "one-pool":
            history.add(mesh)
        elif mesh != layout:
            history.add(
                f"previous {dice.choice(history.gateways) if self.is_mixed else ' '.join(history.gateways)}"
            )

    def declare(self, clients: int) -> None:
        kinds = [kind for kind, traits in _KINDS.items() if self.history.admits(traits.split())]
        self._dice.shuffle(kinds)
        for index in range(clients):
            kind = kinds[index % len(kinds)]
            second = (
                " second"
                if self.history.layout not in ("pair", "one-address") and self._dice.random() < 0.4
                else ""
            )
            self.history.add(f"client {kind}{1 + index // len(kinds)} {self._traits(kind)}{second}")

    def _traits(self, kind: str) -> str:
        return _KINDS[kind]

    def upgrade(self) -> None:
        self.history.add(f"upgrade {self.history.previous[0]}")
        self.is_mixed = False

    def write_round(self) -> None:
        """Clients and the operator act, a fault strikes, clients act again, and the fault is repaired."""
        dice, history = self._dice, self.history
        # Earlier releases lose a pending DELETE, and lack `gossipsa disconnect`.
        has_previous = self.is_mixed or len(history.previous) > 1
        verbs = _without(_VERBS, (*EXPULSIONS, "corrupt") if has_previous else ())
        in_fault = _without(verbs, ("remove-user", "add-user", "corrupt", *GATEWAY_REKEYS))
        if history.layout == "sites":
            # A redirect needs the client's response, and a client knows only its own gateway's address.
            verbs = _without(verbs, ["vanish"])
            in_fault = _without(in_fault, ("vanish", "sleep", "connect", "reauth"))
        elif dice.random() < (0.1 if history.layout == "pair" else 0.5):
            history.add("failback")
        if dice.random() < 0.15:
            history.add("reload")
        for _ in range(dice.randint(3, 6)):
            history.add(self._action(verbs))
        if not history.previous and playable_mistakes(history.layout) and dice.random() < _MISTAKE_SHARE:
            self._write_mistake()
        cell = self._cell(_FAILED_BY_PREVIOUS if has_previous else ())
        if history.layout == "sites" and (cell.startswith("drain") or CELLS[cell].fault.strikes_new_owner):
            # `drain --wait` waits for every client's response.
            self._all(ASLEEP, "wake")
        meeting = [each for each in (*MEETING, *EXCHANGES) if each in in_fault]
        # While gossipsa is stopped, it reports no client as protected.
        if cell.startswith("leave-then-cut") or dice.random() < 0.4:
            meeting = []
        met = self._action(_without(meeting, ["roam"] if history.layout == "sites" else []))
        history.add(f"fault {cell} while {met}" if met else f"fault {cell}")
        history.add(f"wait {dice.choice((6, 6, 6, 6, 20, 40))}")
        for _ in range(dice.randint(0, 2)):
            history.add(self._action(in_fault))
        if cell == "gossipsa-restart.all":
            # No replica is left, so a client is unprotected until it can answer a rekey.
            self._all(VANISHED, "connect")
            self._all(ASLEEP, "wake")
            self._all(AWAKE, "talk")
        elif history.layout == "sites":
            self._all(ASLEEP, "wake")
        history.add("repair")
        self._renew_keys()

    def _write_mistake(self) -> None:
        history = self.history
        if history.layout == "sites":
            self._all(ASLEEP, "wake")
        name = self._dice.choice(playable_mistakes(history.layout))
        is_forced = (
            mistake_of(name).can_be_forced and history.layout in ON_A_LAN and self._dice.random() < 0.5
        )
        history.add(f"mistake {name}{' anyway' * is_forced}")
        self._renew_keys()

    def _renew_keys(self) -> None:
        """Clients that refuse the rekey after a move get new keys only by their own exchange."""
        history = self.history
        if refusers := [
            each for each in history.able_to("reauth") if "refuses-rekeys" in history.clients[each]
        ]:
            history.add(f"reauth {' '.join(refusers)}")

    def _all(self, state: str, verb: str) -> None:
        if names := [name for name, each in self.history.states.items() if each == state]:
            self.history.add(f"{verb} {' '.join(names)}")

    def _able_to(self, verb: str) -> list[str]:
        """A redirect cannot find a client that has roamed in its sleep, and an unanswered rekey times out."""
        history = self.history
        must_be_awake = verb in GATEWAY_REKEYS or (verb == "roam" and history.layout == "sites")
        if verb == "corrupt":
            # gossipsa repairs one client only twice in five minutes.
            done = {name for step in history.steps if step.verb == verb for name in step.arguments}
            return [name for name in history.able_to(verb) if name not in done]
        return [name for name in history.able_to(verb) if history.states[name] == AWAKE or not must_be_awake]

    def _cell(self, left_out: Collection[str]) -> str:
        playable = playable_cells(self.history.layout)
        cells = [name for name in playable if CELLS[name].fault.name not in (*_NOT_DRAWN, *left_out)]
        return self._dice.choices(cells, list(map(_weight, cells)))[0]

    def _action(self, verbs: Sequence[str]) -> str:
        """Return a line with one of the verbs, or an empty one if no client can do any."""
        dice, history = self._dice, self.history
        if not (verbs := [each for each in verbs if self._able_to(each)]):
            return ""
        verb = dice.choice(verbs)
        able = self._able_to(verb)
        dice.shuffle(able)
        if verb == "connect":
            able.sort(key=history.able_to("talk").__contains__)
        is_end = verb in ("disconnect", "vanish", "terminate", "remove-user", *EXPULSIONS)
        return (
            f"{verb} {' '.join(able[: dice.randint(1, 1 + len(history.clients) // (10 if is_end else 3))])}"
        )


def _without(verbs: Sequence[str], left_out: Collection[str]) -> list[str]:
    return [each for each in verbs if each not in left_out]


def _weight(name: str) -> int:
    """Prefer faults that are shared or move clients. Most cells of the matrix do neither."""
    cell = CELLS[name]
    is_routing = {"pair", "sites"}.isdisjoint(cell.fault.layouts) and cell.role != STANDBY
    if cell.role == ALL or name == "power-cut.owner" or name.startswith("drain-target") or is_routing:
        return 10
    return 1 if cell.role == STANDBY or cell.fault.outage_max_s == NO_LOSS else 4
