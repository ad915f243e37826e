"""Plays one history, and records what the clients and the operator see. It judges nothing."""

import contextlib
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from gossipsa.errors import GossipsaError
from tests.lab.acceptance.chaos import inventory
from tests.lab.acceptance.chaos.actions import Actions
from tests.lab.acceptance.chaos.aging import SLACK_S
from tests.lab.acceptance.chaos.answers import Trial
from tests.lab.acceptance.chaos.evidence import note_events, note_packets
from tests.lab.acceptance.chaos.history import EDITS, EXCHANGES, History, Step
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.mistakes import VRRP
from tests.lab.acceptance.chaos.monitor import Monitor
from tests.lab.acceptance.chaos.nuisances import NUISANCES
from tests.lab.acceptance.chaos.predictions import Forecast
from tests.lab.acceptance.chaos.probes import Probes
from tests.lab.acceptance.chaos.record import Check, ClientView, Played, Record, Served, Session
from tests.lab.acceptance.chaos.timers import GIVE_UP_S, edited
from tests.lab.acceptance.clients import ACCESS
from tests.lab.acceptance.console import say
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.between_sites import gateways_beside
from tests.lab.acceptance.matrix.faults import ALL, CELLS, FAILURE
from tests.lab.acceptance.matrix.mesh import PING_INTERVAL_S, RECOVERY_S, comes_true
from tests.lab.acceptance.network import OUTSIDE
from tests.lab.capture import Capture
from tests.lab.clear_text import ClearTextWatch
from tests.lab.vici_client import ViciError

_INTERVAL_PER_CLIENT_S = 0.01
"""Limits the probes' share of the lab's one processor."""
_MEETING_S = 0.4
"""The time between two clients whose actions meet a fault. The first one begins with the fault."""
_SETTLE_S = 15.0
"""How long the mesh may take to be healthy after actions without a fault."""
_EXAMINED_AGAIN_S = 30.0
"""A gateway that examines itself between the reloads of two gateways reports their difference for so long."""
_CLEAN_UP_S = 20.0
_RESERVATION_S = 165.0
"""A charon that is killed during a rekey leaves an SPI without keys, which the kernel frees in this time."""
_HISTORY_S = 2.0
"""How long a healthy mesh may take to complete its failover history."""
_ERRORS = (RuntimeError, OSError, subprocess.SubprocessError, GossipsaError, ViciError)
_OF_HEALTHY_MESH = ("fault", "mistake", "nuisance", "failback", "upgrade", "roll-back")
_PAUSE_S, _RESUMED_S = 35.0, 5.0
"""During a nuisance. Probes need less than the pause to move an address."""
_OF_TWO_GATEWAYS = ("rolling-reboot", "drain-target-cut", "drain-target-kill", "maintenance-night")


class _OpenFault(NamedTuple):
    played: Played
    injection: Iterator[None]
    lasts_until_s: float
    victim: Gateway
    forecast: Forecast | None


class Player:
    def __init__(self, lab: Lab, history: History, directory: Path) -> None:
        """The captures go to the directory."""
        self._lab, self._history, self._directory = lab, history, directory
        self._clients = lab.add_clients(history.clients)
        interval_s = max(PING_INTERVAL_S, _INTERVAL_PER_CLIENT_S * len(self._clients))
        hosts = (*lab.gateways, lab.control)
        self._probes = Probes(self._clients, lab.layout.server, hosts, interval_s=interval_s)
        self._actions = Actions(lab, self._clients, self._probes)
        self._faults: list[_OpenFault] = []
        self._record = Record(
            is_timed=history.is_timed,
            is_redirected=not lab.layout.service_address,
            is_routed=history.layout == "routed",
            has_ha_pools=inventory.has_ha_pools(lab.gateways[0]),
            timers=history.timers,
            edited={each.arguments[0] for each in history.steps if each.verb in EDITS},
        )
        self._monitor = Monitor(lab, self._clients, self._record, self._probes)
        self._vanished: set[str] = set()
        """The clients with timers that have vanished since they last connected."""
        self._last_victim = lab.gateways[0]
        self._position = 0
        self._is_stuck = False

    def play(self) -> Record:
        record = self._record
        control = [each.address for each in self._lab.layout.control_entrances]
        watch = ClearTextWatch(self._directory / "clear-text.pcap", namespace=OUTSIDE)
        capture = Capture(ACCESS, "uplink", self._directory / "clients.pcap", without=control)
        try:
            try:
                self._take_all()
            finally:
                self._probes.stop()
                self._monitor.stop()
            record.uncompared = self._probes.uncompared()
            self._leave()
        except _ERRORS as error:
            record.error = f"{type(error).__name__}: {error}"
            for played in (record.steps[-1], *(each.played for each in self._faults)):
                played.ended_s = time.time()
            self._keep_state()
            for fault in reversed(self._faults):
                with contextlib.suppress(*_ERRORS):
                    next(fault.injection, None)
        if any(each.verb == "retransmit" for each in self._history.steps):
            with contextlib.suppress(*_ERRORS):
                self._lab.tune_retransmission()
        record.incidents = [each for gateway in self._lab.gateways for each in gateway.incidents()]
        record.alarms = [it for each in self._lab.gateways for it in each.logged("event=client-not-served")]
        if record.timers:
            note_events(record, sorted(it for each in self._lab.gateways for it in each.logged("event=")))
        record.lags = list(self._probes.lags())
        record.broken_downloads = sorted(self._probes.broken_downloads)
        for packet in (each for each in watch.stop() if each.protocol != VRRP):
            record.clear_text.setdefault(str(packet), []).append(packet.wall_ns / 1e9)
        note_packets(record, capture.stop(), {name: each.client for name, each in self._clients.items()})
        self._probes.close()
        return record

    def _take_all(self) -> None:
        """A fault strikes only a healthy mesh, so the history ends early if the mesh does not recover."""
        self._monitor.start()
        self._take(Step("connect", tuple(self._clients)))
        if self._record.timers:
            # The gateways have only just loaded the clients' connections, one after the other.
            self._check(_SETTLE_S)
            self._record.ill_health.clear()
        for step in self._history.steps:
            if step.verb in _OF_HEALTHY_MESH and not self._faults:
                self._check(_SETTLE_S)
            if self._is_stuck:
                break
            self._position += 1
            self._take(step)
        for step in self._history.excerpt(self._position).ending():
            self._take(step)

    def _take(self, step: Step) -> None:
        if step.verb != "wait":
            self._note_result()
        if step.verb == "repair":
            time.sleep(max(0.0, self._faults[-1].lasts_until_s - time.time()))
            self._check()
        say(step.text)
        played = Played(step, time.time(), position=self._position)
        self._record.steps.append(played)
        action = step.meets or step
        timed = [name for name in action.arguments if name in self._record.timers and step.verb not in EDITS]
        if step.verb in ("corrupt", "set-back", "mistake"):
            self._note_names()
        match step.verb:
            case "wait":
                time.sleep(float(step.arguments[0]))
                if self._probes.is_any_behind():
                    self._keep_state()
            case "check":
                self._check(_SETTLE_S)
            case "predict":
                pass
            case "time-out":
                self._wait_for_timers()
            case "newcomer":
                struck = [each.victim for each in self._faults]
                entrance = min((self._last_victim, *self._lab.gateways), key=struck.count)
                played.is_turned_away = not self._lab.admits_newcomer(entrance)
            case "reload":
                self._lab.reload()
            case "load" | "save":
                name, *changes = step.arguments
                traits = edited(self._history.clients[name], changes)
                self._lab.edit(self._clients[name], traits, loads=step.verb == "load")
            case "retransmit":
                timeout_s, base, tries = step.arguments
                self._lab.tune_retransmission(float(timeout_s), float(base), int(tries))
            case "failback":
                self._lab.fail_back()
                self._check()
            case "upgrade" | "roll-back":
                gateway = next(each for each in self._lab.gateways if each.name in step.arguments)
                (self._lab.upgrade if step.verb == "upgrade" else self._lab.roll_back)(gateway)
                self._check()
            case "fault":
                self._strike(played)
            case "mistake":
                Trial(self._lab, self._probes, self._clients, played).play()
                self._check()
                time.sleep(max(0.0, played.answers.returns_s - time.time()) * self._probes.is_any_behind())
            case "nuisance":
                self._endure(played)
                self._check()
            case "repair":
                self._repair()
            case _:
                self._actions.take(played)
        played.ended_s = time.time()
        self._vanished = self._vanished - set(timed) | set(timed if action.verb == "vanish" else ())
        self._reconnect_failed(played.meets or played)
        if action.verb == "wake" and timed:
            # A timed request reaches a woken client with its next retransmission, unless none is left.
            time.sleep(SLACK_S)
            comes_true(lambda: not any(map(self._monitor.is_busy, timed)), GIVE_UP_S, interval_s=1)
        self._reconnect_timed_out()

    def _endure(self, played: Played) -> None:
        """The clients pause, since their packets would prove that the address works."""
        habits = {device: device.habit for twins in self._clients.values() for device in twins}
        for device in habits:
            device.habit = "idle"
        begin, report = NUISANCES[played.step.arguments[0]]

        def is_reported() -> bool:
            return any(report in each.text for each in self._lab.statuses().values())

        with begin(self._lab):
            time.sleep(_PAUSE_S)
            if not comes_true(is_reported, _EXAMINED_AGAIN_S, interval_s=1):
                played.missing_report = report
                self._keep_state()
            for device, habit in habits.items():
                device.habit = habit
            time.sleep(_RESUMED_S)

    def _wait_for_timers(self) -> None:
        """Wait until the control has given up on the vanished twins, and the mesh has had its time too."""
        intervals_s = {name: self._record.interval_s(name) for name in self._vanished}
        longest_s = max(intervals_s.values(), default=0) + 2 * SLACK_S

        def have_gone(side: int) -> bool:
            return not any(self._monitor.sessions(name)[side] for name in intervals_s)

        if not comes_true(lambda: have_gone(1), longest_s + 2 * GIVE_UP_S, interval_s=1):
            raise RuntimeError(f"the control keeps a twin of {', '.join(intervals_s)}")
        if not comes_true(lambda: have_gone(0), longest_s, interval_s=1):
            self._keep_state()

    def _reconnect_timed_out(self) -> None:
        """A user connects again if timers have ended the session, or that of the twin."""
        monitor, awake = (
            self._monitor,
            [name for name in self._record.timers if not self._clients[name].client.is_asleep],
        )
        settled = [name for name in awake if not monitor.is_busy(name)]
        connected = [name for name in settled if name in self._probes.connected]
        of_control = inventory.ike_sas([self._lab.control]) if connected else {}
        if names := [
            name
            for name in connected
            if not of_control[self._clients[name].twin.name]
            or (monitor.has_timed_out(name) and not monitor.sessions(name)[0])
        ]:
            self._reconnect(names)
        for name in settled:
            monitor.note_recovery(name)

    def _strike(self, played: Played) -> None:
        cell = CELLS[played.step.arguments[0]]
        lab, owners = self._lab, self._lab.owners()
        victim = self._last_victim = cell.victim(lab)
        # Behind a public address, every gateway is in every client's path.
        if not (cell.role == ALL or cell.fault.strikes_new_owner or lab.layout.public_address):
            struck = [victim, lab.others(victim)[0]] if cell.fault.name in _OF_TWO_GATEWAYS else [victim]
            if cell.fault.strikes_site:
                struck = gateways_beside(lab, victim)
            played.spared = [
                name
                for name, each in self._clients.items()
                if owners.get(each.client.name, victim) not in struck
            ]
        if cell.fault.is_unsafe:
            for gateway in lab.others(victim):
                lab.type(gateway, "gossipsa drain")
            comes_true(lambda: all(each.draining for each in lab.report(victim).members), 5)
        forecast = None
        if self._record.steps[-2].step.verb == "predict":
            forecast = Forecast(lab, victim, cell.fault.predicted_as)
            played.prediction = forecast.prediction
        if played.step.meets:
            played.meets = Played(played.step.meets, time.time())
            self._actions.prepare(played.meets)
        injection = cell.fault.injection(self._lab, victim)
        with ThreadPoolExecutor() as threads:
            played.began_s = time.time()
            meeting = threads.submit(self._meet, played.step.meets, victim)
            next(injection)
            played.struck_s = time.time()
            self._faults.append(
                _OpenFault(played, injection, time.time() + cell.fault.lasts_s, victim, forecast)
            )
            meeting.result()
        if played.meets:
            self._actions.finish(played.meets)
        if cell.fault.is_unsafe:
            self._note_result()
            self._act("terminate", list(self._clients))

    def _note_result(self) -> None:
        """Read what a predicted fault has cost, once it has lasted its time and before clients act."""
        for fault in self._faults:
            if fault.forecast and not fault.played.result:
                time.sleep(max(0.0, fault.lasts_until_s - time.time()))
                silent = sum(
                    self._may_wait(fault.played) and (client.is_asleep or client.habit != "talk")
                    for name, (client, _) in self._clients.items()
                    if name not in fault.played.spared
                )
                fault.played.result = fault.forecast.result(
                    lost=self._count_lost(fault.played), silent=silent
                )

    def _count_lost(self, fault: Played) -> int:
        kept = [client for client, twin in self._clients.values() if twin.tunnel()]
        lost = {client.name for client in kept if not client.tunnel()}
        if CELLS[fault.step.arguments[0]].fault.is_unsafe:
            # A stopping charon sends its DELETE once, so a client may not know that its session has ended.
            ike_sas = inventory.ike_sas(filter(inventory.has_charon, self._lab.gateways))
            lost.update(client.name for client in kept if not ike_sas[client.name])
        return len(lost)

    def _may_wait(self, fault: Played) -> bool:
        return self._record.is_routed and CELLS[fault.step.arguments[0]].fault.predicted_as == FAILURE

    def _repair(self) -> None:
        next(self._faults[-1].injection, None)
        lab, fault = self._lab, self._faults.pop()
        cell = CELLS[fault.played.step.arguments[0]]
        for gateway in lab.others(fault.victim) if cell.fault.is_unsafe else ():
            lab.type(gateway, "gossipsa undrain")
        if lab.owes_reload:
            lab.reload()
        if cell.name == "drain-target-kill.owner":
            fault.played.restarted_s = max(map(inventory.started_s, lab.gateways))
        refusers = [
            name for name in self._probes.connected if "refuses-rekeys" in self._history.clients[name]
        ]
        self._check(without_keys=refusers if cell.name == "gossipsa-restart.all" else ())
        fault.played.ended_s = time.time()
        if fault.forecast:
            time.sleep(_HISTORY_S)
            fault.played.result.history = fault.forecast.history_entry(fault.played.began_s)

    def _meet(self, action: Step | None, victim: Gateway) -> None:
        if action and action.verb == "expel":
            self._actions.expel_in_drain(victim, action.arguments)
            return
        for name in action.arguments if action else ():
            self._actions.begin(action.verb, [name])
            time.sleep(_MEETING_S)

    def _reconnect_failed(self, played: Played) -> None:
        """A user whose client is stuck connects again, so that the history can go on."""
        names = (*played.failed, *played.failed_for_twin, *played.failed_for_both)
        if names and played.step.verb in EXCHANGES:
            self._keep_state()
            self._reconnect(names)

    def _reconnect(self, names: Sequence[str]) -> None:
        self._act("vanish", names)
        self._act("connect", names)
        if missing := set(names) - self._probes.connected:
            raise RuntimeError(f"{', '.join(sorted(missing))} or their twins cannot connect")

    def _act(self, verb: str, names: Sequence[str]) -> None:
        played = Played(Step(verb, tuple(names)), time.time(), position=self._position)
        say(played.step.text)
        self._record.steps.append(played)
        self._actions.take(played)

    def _check(self, patience_s: float = RECOVERY_S, *, without_keys: Sequence[str] = ()) -> None:
        """Outside a fault, wait until the mesh is healthy and agrees with the control."""
        from_s = max(time.time(), self._lab.reloaded_s + _EXAMINED_AGAIN_S)
        until_s = time.time() if self._faults or self._is_stuck else from_s + patience_s
        while True:
            is_ready = not self._faults and comes_true(
                lambda: self._lab.is_ready(without_keys_max=len(without_keys)),
                until_s - time.time(),
                interval_s=1,
            )
            views = self._views(without_keys)
            is_settled = is_ready and all(each.agrees for each in views.values())
            if is_settled or time.time() > until_s:
                break
            time.sleep(1)
        faults = [each.played.step.arguments[0] for each in self._faults]
        if not faults:
            self._note_names()
        self._record.checks.append(
            Check(
                is_ready=is_ready, at_s=time.time(), faults=faults, status=self._lab.statuses(), clients=views
            )
        )
        if not (faults or is_settled):
            self._is_stuck = True
            self._keep_state()

    def _note_names(self) -> None:
        names = {each.client.name: name for name, each in self._clients.items()}
        known = inventory.identities(each for each in self._lab.gateways if each.is_up)
        self._record.names |= {client: names[it] for client, it in known.items() if it in names}

    def _views(self, without_keys: Sequence[str]) -> dict[str, ClientView]:
        hosts = [] if self._faults else [*self._lab.gateways, self._lab.control]
        ike_sas, peers, protected = (
            inventory.ike_sas(hosts),
            inventory.esp_peers(hosts),
            inventory.protected(hosts),
        )
        views = {}
        for name, twins in self._clients.items():
            client, tunnel = twins.client, None if twins.client.is_expelled else twins.client.tunnel()
            if name in self._probes.connected and name in self._record.timers and not tunnel:
                # It may be reauthenticating.
                comes_true(client.tunnel, SLACK_S)
                tunnel = client.tunnel()
            has_lost_twin = name in self._record.timers and bool(hosts) and not ike_sas[twins.twin.name]
            gateway = tunnel.gateway if tunnel and self._record.is_redirected else client.user.server
            served = (
                Served(len(ike_sas[each.name]), bool(peers & each.public_addresses())) for each in twins
            )
            views[name] = ClientView(
                expected=Session(gateway, client.address) if name in self._probes.connected else None,
                actual=tunnel and Session(tunnel.gateway, tunnel.inner_address),
                twin_has_session=bool(twins.twin.tunnel()) and not client.is_expelled,
                served=tuple(served) if hosts else None,
                is_protected=client.name in protected,
                keeps_unknown_keys=name in without_keys,
                is_left_to_timers=name in self._vanished
                or has_lost_twin
                or self._monitor.has_timed_out(name),
                lacks_virtual_ip=client.user.has_virtual_ip
                and client.address not in protected.get(client.name, [client.address]),
            )
        return views

    def _leave(self) -> None:
        """All clients disconnect, and the operator ends the sessions that the control still has."""

        def is_clean() -> bool:
            found = map(inventory.leftovers, self._lab.gateways)
            self._record.leftovers = {what: count for each in found for what, count in each.items()}
            return not self._record.leftovers

        self._act("disconnect", list(self._clients))
        time.sleep(1)
        left = inventory.ike_sas([self._lab.control])
        if names := [name for name, each in self._clients.items() if left[each.twin.name]]:
            self._act("terminate", names)
        if not comes_true(is_clean, _CLEAN_UP_S, interval_s=1):
            self._keep_state()
            if all(each.startswith(inventory.RESERVED_SPIS) for each in self._record.leftovers):
                comes_true(is_clean, _RESERVATION_S, interval_s=5)

    def _keep_state(self) -> None:
        running = [each for each in (*self._lab.gateways, self._lab.control) if each.is_up]
        inventory.keep(running, self._directory / f"state-{time.strftime('%H%M%S')}.txt")
