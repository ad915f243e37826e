"""gossipsa and charon are killed or stalled at each step of an installation, on a pair of gateways."""

import itertools
import os
import signal
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from gossipsa.backends.kernel.xfrm.hot_standby.buffers import XfrmBuffers
from gossipsa.backends.reconciler import imports
from gossipsa.backends.reconciler.reconciler import Reconciler
from gossipsa.cli.common.asking import admin_socket
from gossipsa.core.failover.ownership.own_clients import _ADOPTION_GRACE_NS
from gossipsa.core.model.effects import InstallClient
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.number_watch import NumberWatch
from tests.lab.tripwire import Tripwire
from tests.lab.vici_client import ViciClient, ViciError
from tests.lab.waiting import wait_until

CRITICAL_STEPS = ("CHILD_ADD", "DELSA+NEWSA", "DELPOLICY", "SEGMENT_TAKE")
_PAIR = ("a", "b")
_CLIENTS = 2
_NEVER_MS = 3_600_000
_TIMEOUT_S = 60.0
_STALL_S = 2.0
"""Long enough for gossipsa to give up on charon."""
_EXPOSED_S = 0.3
"""How long packets meet what a killed daemon has left."""
_REPLICATED_S = 1.0
"""Enough to replicate a rekey. charon keeps the replaced CHILD_SA for longer."""


class _Fault(NamedTuple):
    victim: str
    signal: signal.Signals
    also_kills_gossipsa: bool = False


_FAULTS = {
    "gossipsa killed": _Fault("gossipsa", signal.SIGKILL),
    "gossipsa stalled": _Fault("gossipsa", signal.SIGSTOP),
    "charon killed": _Fault("charon", signal.SIGKILL),
    "charon stalled": _Fault("charon", signal.SIGSTOP),
    "charon stalled, gossipsa killed": _Fault("charon", signal.SIGSTOP, also_kills_gossipsa=True),
}


def late_imports(results: Path) -> dict[str, Any]:
    """charon stalls with an import in its queue, and carries it out after gossipsa has given up or died."""
    with Laboratory(results, clients=_CLIENTS, bystanders=0) as lab:
        pair = _Pair(lab, is_kernel_first=False)
        pair.interrupt("restore", "charon stalled", having="CHILD_ADD")
        pair.interrupt("move", "charon stalled, gossipsa killed", having="CHILD_ADD", deletes_blocks=True)
        pair.interrupt("move", "gossipsa stalled", having="DELSA+NEWSA")
        return pair.findings()


def interrupted_restores(results: Path) -> dict[str, Any]:
    """Each fault at each step of a restore into a restarted charon."""
    return _at_each_step(results, "restore")


def interrupted_moves(results: Path) -> dict[str, Any]:
    """Each fault at each step of a new owner that imports its clients at once."""
    return _at_each_step(results, "move")


def interrupted_deferred_imports(results: Path) -> dict[str, Any]:
    """Each fault at each step of a new owner that installs its clients directly, and imports them later."""
    return _at_each_step(results, "move", is_kernel_first=True)


def _at_each_step(results: Path, procedure: str, *, is_kernel_first: bool = False) -> dict[str, Any]:
    with Laboratory(results, clients=_CLIENTS, bystanders=0) as lab:
        pair = _Pair(lab, is_kernel_first=is_kernel_first)
        for fault in _FAULTS:
            for step in itertools.count(1):
                if not pair.interrupt(procedure, fault, step=step):
                    break
            # Other work, such as closing replay windows, shifts the steps' numbers from case to case.
            for message in CRITICAL_STEPS:
                if not pair.has_interrupted(fault, message):
                    pair.interrupt(procedure, fault, having=message)
        return pair.findings()


class _Pair:
    """Two gateways whose clients must keep their sessions through one interruption after another."""

    def __init__(self, lab: Laboratory, *, is_kernel_first: bool) -> None:
        self._lab = lab
        self._cases: list[dict[str, Any]] = []
        self._tripwire = Tripwire()
        # The daemons are forks of this process. A stall must not shrink groups, and so renumber the steps.
        imports._PAUSE_S = _TIMEOUT_S
        if is_kernel_first:
            _bypass_charon_in_switchovers()
        else:
            XfrmBuffers.covers = lambda *_: False
        lab.start_gateways()
        lab.start_gossipsa(replicas=1, rekey_delay_ms=_NEVER_MS, ike_daemon_absence_ms=20_000)
        lab.nodes["c"].command("leave", timeout_s=_TIMEOUT_S).check_returncode()
        lab.connect_clients()
        self._clients = lab.client_statuses()
        self._addresses = [status.virtual_address for status in self._clients.values()]
        self._watch = NumberWatch([topology.GATEWAY[name] for name in _PAIR], self._addresses)
        self._pings = lab.ping_clients_backwards()

    def interrupt(
        self, procedure: str, name: str, *, step: int = 1, having: str = "", deletes_blocks: bool = False
    ) -> bool:
        """Run one case, until the clients have traffic and have rekeyed. False if there is no such step."""
        lab, wire, fault = self._lab, self._tripwire, _FAULTS[name]
        owner, standby = self._prepare()
        target = owner if procedure == "restore" else standby
        node, charon = lab.nodes[target], lab.gateways[target]
        if procedure == "restore":
            charon.kill()
            charon.start()
            _wait(charon.answers, "charon")
            # The fault must not strike while swanctl is still talking to charon.
            os.kill(node.pid, signal.SIGSTOP)
            charon.load_all()
        victim = charon.pid if fault.victim == "charon" else node.pid
        wire.set(daemon=node.pid, step=step, having=having, victim=victim, signal=fault.signal)
        if procedure == "restore":
            os.kill(node.pid, signal.SIGCONT)
        else:
            self._set_draining(owner, draining=True)
        _wait(lambda: wire.tripped_by or self._has_all(target), f"step {step} of the {procedure}")
        wire.clear()
        print(
            f"{time.time():.2f} {procedure} at {target}: {name} before step {step}",
            wire.tripped_by,
            flush=True,
        )
        if wire.tripped_by:
            self._cases.append({"procedure": procedure, "fault": name, "before": wire.tripped_by})
            self._end(fault, target, victim, deletes_blocks=deletes_blocks)
        self._set_draining(owner, draining=False)
        _wait(self._is_served, "traffic")
        self._watch.note_keys()
        if adoptions := node.reports("client-adopted"):
            # An earlier key would get no lanes until gossipsa's own rekey, which is turned off here.
            time.sleep(max(0, adoptions[-1].wall_ns + _ADOPTION_GRACE_NS - time.time_ns()) / 1e9)
        rekeyed = lab.rekey_children(list(self._clients), timeout_s=_TIMEOUT_S)
        assert len(rekeyed) == _CLIENTS, "a client cannot rekey"
        time.sleep(_REPLICATED_S)
        return bool(wire.tripped_by)

    def has_interrupted(self, fault: str, message: str) -> bool:
        return any(case["fault"] == fault and message in case["before"] for case in self._cases)

    def findings(self) -> dict[str, Any]:
        self._pings.stop()
        children = sum(self._lab.gateways[name].established_children() for name in _PAIR)
        return {"cases": self._cases, "children_per_client": children / _CLIENTS, **self._watch.stop()}

    def _end(self, fault: _Fault, target: str, victim: int, *, deletes_blocks: bool) -> None:
        """Let the fault last for a while, then bring both daemons back."""
        node, charon = self._lab.nodes[target], self._lab.gateways[target]
        if fault.signal is signal.SIGSTOP:
            time.sleep(_EXPOSED_S if fault.also_kills_gossipsa else _STALL_S)
            if fault.also_kills_gossipsa:
                node.kill()
            os.kill(victim, signal.SIGCONT)
        time.sleep(_EXPOSED_S)
        if deletes_blocks:
            topology.in_namespace(
                target, ["ip", "xfrm", "policy", "deleteall", "action", "block", "priority", "0"]
            )
            time.sleep(_STALL_S)
        if fault == _FAULTS["charon killed"]:
            charon.kill()
            charon.start()
            charon.wait_ready()
        elif fault.signal is signal.SIGKILL or fault.also_kills_gossipsa:
            node.kill()
            node.start()
        _wait(lambda: node.sees_all_members(["c"]), "the mesh")

    def _prepare(self) -> tuple[str, str]:
        """Gather the clients on one gateway, with copies on the other. Return owner and standby."""
        while True:
            self._lab.wait_replicated(copies=1, without=["c"])
            self._watch.note_keys()
            owner, standby = _PAIR if self._has_all("a") else _PAIR[::-1]
            if self._has_all(owner):
                return owner, standby
            self._set_draining(owner, draining=True)
            _wait(partial(self._has_all, standby), "a move without faults")
            self._set_draining(owner, draining=False)

    def _set_draining(self, name: str, *, draining: bool) -> None:
        ask_daemon(
            admin_socket(self._lab.nodes[name].configuration), {"op": "drain" if draining else "undrain"}
        )

    def _has_all(self, name: str) -> bool:
        return self._established(name) == _CLIENTS

    def _established(self, name: str) -> int:
        """Count a charon's active clients. The tripwire may stall or kill it during the request."""
        try:
            with ViciClient(self._lab.gateways[name].vici_path, timeout_s=0.5) as vici:
                return sum(sa["state"] == "ESTABLISHED" for _, sa in vici.list_sas())
        except OSError, ViciError:
            return 0

    def _is_served(self) -> bool:
        ping = f"ip netns exec {topology.SERVER} ping -qc1 -W0.5".split()
        return sum(map(self._established, _PAIR)) == _CLIENTS and not any(
            subprocess.run([*ping, each], capture_output=True, check=False).returncode
            for each in self._addresses
        )


def _bypass_charon_in_switchovers() -> None:
    """Make each move take the steps of a large failover."""
    submit, XfrmBuffers.worthwhile_from = Reconciler.submit, 0
    Reconciler.submit = lambda self, effect: submit(
        self, replace(effect, imports_first=False) if isinstance(effect, InstallClient) else effect
    )


def _wait(condition: Callable[[], Any], what: str) -> None:
    wait_until(condition, timeout_s=_TIMEOUT_S, what=what)
