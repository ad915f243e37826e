"""The playground on the simulator, paced to real time. It answers the web page's requests like a daemon."""

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

import msgspec

from examples.playground.history import SimulatedHistory, inspection_of
from gossipsa.daemon.admin.admin_client import DaemonRefusedError, DaemonUnreachableError
from gossipsa.daemon.features.history.entries import with_last_entries
from gossipsa.errors import GossipsaError
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.host import Host
from sim.world.network import MESH_TRAFFIC, Cut, Traffic

_STEP_S = 0.05
_EVENTS_MAX = 512
_FOUND_MAX = 16
_PACKET_INTERVAL_NS = SECOND_NS
_SETTLING_NS = 5 * SECOND_NS


class SimulatedPlayground:
    """A mesh in this process.

    Args:
        gateways, clients: how many.
    """

    def __init__(self, *, gateways: int, clients: int) -> None:
        settings = ClusterSettings(gateways=gateways, clients=clients, packet_interval_ns=_PACKET_INTERVAL_NS)
        self._cluster = Cluster(settings, seed=time.time_ns())
        self._faults = Faults(self._cluster)
        self._history = SimulatedHistory(self._cluster, unix_s=time.time)
        self._cuts: dict[str, list[Cut]] = {}
        self._island: set[str] = set()
        self._shores: list[Cut] = []
        # The web server calls `ask` and `act` from its own threads.
        self._lock = threading.Lock()

    def prepare(self) -> None:
        """Nothing to do."""

    def run(self, ready: Callable[[], None] = lambda: None) -> None:
        """Run until interrupted. On a slow machine, simulated time runs slower than real time."""
        self._cluster.start()
        self._cluster.run_for(_SETTLING_NS)
        ready()
        while True:
            begun_s = time.monotonic()
            with self._lock:
                self._cluster.run_for(int(_STEP_S * SECOND_NS))
                self._history.step()
            time.sleep(max(0.001, _STEP_S - (time.monotonic() - begun_s)))

    def ask(self, op: str, **arguments: Any) -> dict[str, Any]:
        """Answer like the admin socket of the first running gateway. Raises GossipsaError."""
        about, since = arguments.get("about", ""), arguments.get("since", {})
        with self._lock:
            running = self._cluster.running()
            if not running:
                raise DaemonUnreachableError("no simulated gateway is running: start one")
            own, *others = sorted(running, key=lambda host: (host.name in self._cuts, host.name))
            if op == "status":
                assert own.process is not None
                answer: object = msgspec.structs.replace(
                    own.process.status(), clients=own.process.client_statuses()
                )
            elif op == "history":
                answer = {"entries": self._history.entries(own.name)}
            else:
                passes = partial(self._cluster.network.passes, own.name, traffic=Traffic.MESH)
                answers = {
                    host.name: self._answer(host, op, about, since.get(host.name, 0))
                    for host in (own, *(other for other in others if passes(other.name)))
                }
                answer = {"answers": answers}
            told: dict[str, Any] = msgspec.to_builtins(answer)
            return told

    def _answer(self, host: Host, op: str, about: str, since: int) -> object:
        assert host.process is not None
        inspection = inspection_of(host)
        now_ns = host.host_clock.now_ns
        match op:
            case "members":
                inspection.keep_rehearsal(_first(inspection.rehearse(inspection.name)))
                return with_last_entries(host.process.status(), self._history.entries(host.name))
            case "unserved":
                return _first(inspection.unserved())
            case "takeovers":
                return {"takeovers": inspection.takeovers(now_ns=now_ns)}
            case "explain":
                found = [each for each in inspection.explain(about, now_ns=now_ns) if each is not None]
                return {"clients": found[:_FOUND_MAX]}
            case "events":
                events = inspection.events(since=since, most=_EVENTS_MAX, now_ns=now_ns)
                return {"boot": inspection.boot, "events": events}
            case _:
                raise DaemonRefusedError(f"the simulator does not support the request {op}")

    def actions(self) -> Mapping[str, tuple[str, ...]]:
        return {name: tuple(self._acts_of(name)) for name in self._cluster.hosts}

    def act(self, action: str, gateway: str) -> None:
        with self._lock:
            acts = self._acts_of(gateway) if gateway in self._cluster.hosts else {}
            if action not in acts:
                raise GossipsaError(f"{action} is not possible for {gateway} in its current state")
            acts[action]()

    def _acts_of(self, name: str) -> dict[str, Callable[[], None]]:
        host = self._cluster.hosts[name]
        if not host.is_up:
            return {"Start": partial(self._faults.restart_host, name)}
        acts: dict[str, Callable[[], None]] = {"Kill": partial(self._faults.crash_host, name)}
        acts |= {"Resume": host.resume} if host.is_paused else {"Pause": host.pause}
        acts |= (
            {"Reconnect": lambda: self._faults.repair(self._cuts.pop(name))}
            if name in self._cuts
            else {"Cut off": partial(self._cut_off, name)}
        )
        acts["Rejoin" if name in self._island else "Partition"] = partial(self._part, name)
        return acts

    def _cut_off(self, name: str) -> None:
        everybody = {*self._cluster.hosts, *self._cluster.clients}
        self._cuts[name] = self._faults.partition([name], everybody - {name})

    def _part(self, name: str) -> None:
        """Move a gateway to the other side of a partition between gateways, or back. Clients reach both."""
        self._island ^= {name}
        self._faults.repair(self._shores)
        mainland = set(self._cluster.hosts) - self._island
        traffic = MESH_TRAFFIC | {Traffic.IKE}
        self._shores = [
            *self._faults.partition_one_way(self._island, mainland, traffic),
            *self._faults.partition_one_way(mainland, self._island, traffic),
        ]


def _first[T](found: Iterator[T | None]) -> T:
    """The result of a search that yields None until it has finished."""
    return next(each for each in found if each is not None)
