"""Adds short lifetimes, and clients that vanish for good, to a drawn history."""

import random
from collections.abc import Collection, Sequence

from tests.lab.acceptance.chaos.history import History

ROOMY_S = (180, 240)
"""From a rekey to the hard lifetime. As with charon's defaults, a key outlasts an unanswered request."""
_TIMED_SHARE = 0.7


def with_lifetimes(history: History, dice: random.Random) -> History:
    """Its own dice leave the rest of a seed's history as it is."""
    downloaders = {name for step in history.steps if step.verb == "download" for name in step.arguments}
    lines = history.text.splitlines()
    for number, words in enumerate(map(str.split, lines)):
        if words[:1] == ["client"] and dice.random() < _TIMED_SHARE:
            # A new virtual IP ends a download. At the sites, a client knows only its first gateway.
            may_reauthenticate = words[1] not in downloaders and history.layout != "sites"
            lines[number] += " " + draw_timers(
                dice, words[2:], ROOMY_S, may_reauthenticate=may_reauthenticate
            )
    timed = History("\n".join(lines))
    able = [name for name in timed.able_to("vanish") if name in timed.timers]
    for name in dice.sample(able, min(len(able), 1 + len(timed.clients) // 10)):
        lines.insert(dice.choice(_places_to_vanish(name, lines, history.layout)), f"vanish {name}")
    return History("\n".join(lines))


def draw_timers(
    dice: random.Random, traits: Collection[str], margins_s: Sequence[int], *, may_reauthenticate: bool
) -> str:
    """Return the traits for one client's timers."""
    ike = f"ike-rekey={dice.randint(60, 200)} ike-over={dice.choice(margins_s)}"
    if "refuses-rekeys" in traits:
        return ike
    rekey_s = dice.randint(40, 120)
    usual = f"{ike} rekey={rekey_s} life={rekey_s + dice.choice(margins_s)}"
    choices = [usual, usual, usual]
    if "policed" not in traits:
        choices.append(f"{usual} dpd-delay={dice.randint(20, 60)}")
    if "libreswan" not in traits:
        choices.append(f"{usual} own-rekey={rekey_s - 10}")
    # Between two CHILD_SAs, a host in transport mode itself sends in the clear.
    if {"libreswan", "transport"}.isdisjoint(traits):
        choices.append(f"{ike} rekey=0 life={rekey_s + 60}")
        choices += [f"{usual} reauth={dice.randint(210, 400)}"] * may_reauthenticate
    return dice.choice(choices)


def _places_to_vanish(name: str, lines: Sequence[str], layout: str) -> list[int]:
    """Return the ends of the rounds from which on the history needs no answer from a client."""
    needed = {name, "repair" if layout == "sites" else "gossipsa-restart.all"}
    last = max(number for number, line in enumerate(lines) if needed & set(line.split()))
    return [*(number for number, line in enumerate(lines) if number > last and not line), len(lines)]
