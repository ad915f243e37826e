"""Makes a mistake, acts on the gateways' answers as an operator would, and compares them with the traffic."""

import time
from collections.abc import Iterator, Mapping, Sequence

from tests.lab.acceptance.chaos.devices import Twins
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.mistakes import mistake_of
from tests.lab.acceptance.chaos.probes import UP, Probes
from tests.lab.acceptance.chaos.record import Answers, Lag, Played, Watch
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.faults import PLANNED_S, STANDBY
from tests.lab.acceptance.matrix.mesh import HEALTHY, comes_true

REPORT_S = 30.0
"""How soon every gateway must report that all clients of one of them are without traffic."""
_OUTAGE_S = 3.0


class Trial:
    """One `mistake` step."""

    def __init__(self, lab: Lab, probes: Probes, clients: Mapping[str, Twins], played: Played) -> None:
        self._lab, self._probes, self._clients, self._played = lab, probes, clients, played
        self._answers = played.answers = Answers()

    def play(self) -> None:
        lab, answers, (name, *anyway) = self._lab, self._answers, self._played.step.arguments
        mistake, owner = mistake_of(name), lab.owner()
        victim = lab.others(owner)[0] if name.endswith(STANDBY) else owner
        struck = self._clients_of(victim) if mistake.cuts_traffic else []
        answers.struck = list(self._clients) if mistake.cuts_all else struck
        injection = mistake.injection(lab, victim)
        next(injection)
        try:
            self._watch(owner if mistake.cuts_all else victim, self._played.began_s)
            owner = lab.owner()
            done = lab.ask(owner, "gossipsa status --safe-to-stop")
            answers.is_safe, answers.text = not done.returncode, (done.stdout + done.stderr).strip()
            answers.is_healthy = any(each.state == HEALTHY for each in self._statuses_once_spread())
            if answers.is_safe or anyway:
                self._stop(owner, victim)
        finally:
            next(injection, None)
            answers.returns_s = time.time() + mistake.returns_s

    def _stop(self, owner: Gateway, victim: Gateway) -> None:
        lab, answers, leaving = self._lab, self._answers, self._clients_of(owner)
        answers.stop_began_s = time.time()
        lab.type(owner, f"systemctl restart {lab.layout.ike_unit}")
        answers.stop_ended_s = time.time()
        if answers.is_safe:
            time.sleep(_OUTAGE_S)
            answers.rescued = leaving
            answers.is_turned_away = not lab.admits_newcomer(lab.others(owner)[0])
        else:
            answers.struck = list(self._clients)
            self._watch(lab.others(owner)[0] if victim is owner else victim, answers.stop_ended_s)

    def _watch(self, gateway: Gateway, since_s: float) -> None:
        """If clients have lost their traffic, wait for all gateways to say that something is wrong."""
        time.sleep(_OUTAGE_S)
        if self._probes.is_any_behind():
            talking = (name for name in self._clients_of(gateway) if self._is_talking(name))
            watch = Watch(senders=list(talking), began_s=since_s)
            self._answers.watches.append(watch)
            left_s = since_s + REPORT_S - time.time() if watch.senders else 0
            watch.is_reported = comes_true(self._is_reported, left_s, interval_s=1)
            watch.ended_s, watch.text = time.time(), self._lab.statuses()[gateway.name].text

    def _is_reported(self) -> bool:
        return all(each.state != HEALTHY for each in self._lab.statuses().values())

    def _statuses_once_spread(self) -> list:
        if not self._answers.is_safe:
            comes_true(self._is_reported, _OUTAGE_S, interval_s=1)
        return list(self._lab.statuses().values())

    def _clients_of(self, gateway: Gateway) -> list[str]:
        owners = self._lab.owners()
        return [name for name, each in self._clients.items() if owners.get(each.client.name) is gateway]

    def _is_talking(self, name: str) -> bool:
        client = self._clients[name].client
        return name in self._probes.connected and client.habit == "talk" and not client.is_asleep


def outage_limit_s(answers: Answers, lag: Lag) -> float:
    """How long an outage that begins during a mistake may last."""
    if lag.client in answers.rescued:
        is_earlier = lag.client in answers.struck and lag.began_s < answers.stop_began_s
        return answers.stop_ended_s + PLANNED_S - lag.began_s if is_earlier else PLANNED_S
    return answers.returns_s - lag.began_s if lag.client in answers.struck else 0.0


def violations(answers: Answers, lags: Sequence[Lag]) -> Iterator[str]:
    """The false answers. The judge itself finds what a stop that was called safe has cost in traffic."""
    for watch in answers.watches:
        down = {
            each.client
            for each in lags
            if each.direction == UP
            and each.began_s < watch.began_s + _OUTAGE_S
            and each.ended_s > watch.ended_s
        }
        if watch.senders and down >= set(watch.senders) and not watch.is_reported:
            yield f"all clients of a gateway had no traffic for {REPORT_S:g} s, and it said: {watch.text}"
    if answers.is_turned_away:
        yield f"a new client has no service after the answer: {answers.text}"
    if answers.is_healthy and "NOT SAFE" in answers.text and "redirect" not in answers.text:
        yield f"a gateway reports health after the answer: {answers.text}"
