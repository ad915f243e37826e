"""Plays one history, and records what the clients and the operator see. It judges nothing."""

import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from gossipsa.errors import GossipsaError
from tests.lab.acceptance.chaos.actions import Actions
from tests.lab.acceptance.chaos.devices import Device
from tests.lab.acceptance.chaos.history import History, Step
from tests.lab.acceptance.chaos.pair import ControlledPair
from tests.lab.acceptance.chaos.probes import Probes
from tests.lab.acceptance.chaos.record import Check, ClientView, Played, Record, Session
from tests.lab.acceptance.clients import ACCESS
from tests.lab.acceptance.console import say
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.cell import victim_of
from tests.lab.acceptance.matrix.faults import CELLS
from tests.lab.acceptance.matrix.mesh import PING_INTERVAL_S, RECOVERY_S, comes_true
from tests.lab.acceptance.network import OUTSIDE, shell
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.clear_text import ClearTextWatch

_INTERVAL_PER_CLIENT_S = 0.005
"""Limits the probes' share of the lab's one processor."""
_REPLICATION_S = 1.0
"""The pause before a fault. Keys that reached no survivor are outside the promise."""
_CLEAN_UP_S = 20.0


class _OpenFault(NamedTuple):
    played: Played
    injection: Iterator[None]
    lasts_until_s: float


class Player:
    def __init__(self, pair: ControlledPair, history: History) -> None:
        self._pair, self._history = pair, history
        self._clients = pair.add_clients(history.clients)
        interval_s = max(PING_INTERVAL_S, _INTERVAL_PER_CLIENT_S * len(self._clients))
        self._probes = Probes(self._clients, pair.layout.server, interval_s=interval_s)
        self._actions = Actions(pair, self._clients, self._probes)
        self._faults: list[_OpenFault] = []
        self._record = Record()

    def play(self, directory: Path) -> Record:
        """The captures go to the directory."""
        record = self._record
        watch = ClearTextWatch(directory / "clear-text.pcap", namespace=OUTSIDE)
        capture = Capture(ACCESS, "uplink", directory / "clients.pcap")
        try:
            for step in (Step("connect *", "connect", tuple(self._clients)), *self._history.steps):
                self._take(step)
        except (RuntimeError, OSError, subprocess.SubprocessError, GossipsaError) as error:
            record.error = str(error)
            for played in (record.steps[-1], *(each.played for each in self._faults)):
                played.ended_s = time.time()
        self._probes.stop()
        record.lags = list(self._probes.lags())
        if not record.error:
            record.uncompared = self._probes.uncompared()
            record.leftovers = self._leave()
        record.clear_text = dict(Counter(map(str, watch.stop())))
        packets = capture.stop().esp
        record.esp_packets = len(packets)
        record.repeated_sequence_numbers = len(repeated_sequence_numbers(packets))
        return record

    def _take(self, step: Step) -> None:
        if step.verb == "fault" and not self._faults:
            time.sleep(_REPLICATION_S)
            self._check()
        elif step.verb == "repair":
            time.sleep(max(0.0, self._faults[-1].lasts_until_s - time.time()))
            self._check()
        say(step.text)
        played = Played(step, time.time())
        self._record.steps.append(played)
        match step.verb:
            case "wait":
                time.sleep(float(step.arguments[0]))
            case "check":
                self._check()
            case "fault":
                cell = CELLS[step.arguments[0]]
                injection = cell.fault.injection(self._pair, victim_of(self._pair, cell))
                next(injection)
                self._faults.append(_OpenFault(played, injection, time.time() + cell.fault.lasts_s))
            case "repair":
                next(self._faults[-1].injection, None)
                fault = self._faults.pop()
                self._check()
                fault.played.ended_s = time.time()
            case verb:
                played.failed = self._actions.take(verb, step.arguments)
        played.ended_s = time.time()

    def _check(self) -> None:
        # A mesh that has failed to recover once is not waited for again.
        has_failed = any(not (each.faults or each.is_ready) for each in self._record.checks)
        patience_s = 0 if self._faults or has_failed else RECOVERY_S
        check = Check(
            is_ready=comes_true(self._pair.is_ready, patience_s, interval_s=1),
            at_s=time.time(),
            faults=[each.played.step.arguments[0] for each in self._faults],
            status=self._pair.statuses(),
            clients={name: self._view(name) for name in self._clients},
        )
        self._record.checks.append(check)

    def _view(self, name: str) -> ClientView:
        client, twin = self._clients[name]
        return ClientView(
            expected=Session(client.user.server, client.address) if name in self._probes.connected else None,
            actual=_session(client),
            twin_has_session=bool(twin.session()),
        )

    def _leave(self) -> list[str]:
        """Disconnect all clients. Returns the gateways that keep SAs, unless the control does too."""
        self._actions.take("disconnect", list(self._clients))
        comes_true(lambda: not any(map(_has_sas, self._pair.gateways)), _CLEAN_UP_S, interval_s=1)
        return [
            each.name for each in self._pair.gateways if _has_sas(each) and not _has_sas(self._pair.control)
        ]


def _session(device: Device) -> Session | None:
    found = device.session()
    return Session(found["remote-host"], " ".join(found.get("local-vips", ()))) if found else None


def _has_sas(gateway: Gateway) -> bool:
    return "100.64." in shell("ip xfrm state list nokeys", namespace=gateway.name)
