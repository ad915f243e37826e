"""The promises of health tracking."""

from collections.abc import Callable
from functools import partial
from itertools import permutations

from sim.checkers import Checker, Patience
from sim.engine.observations import ClientMoved, Observation
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.schedule import Schedule
from sim.tracking.checks import CHECKS
from sim.world.cluster import Cluster
from sim.world.host import Host
from sim.world.network import Weather

_PLANNED_KINDS = frozenset({"break", "flap", "drain", "return", "service", "share", "defer", "arm", "timers"})
"""With no other faults, every move is planned, and must have a reason."""
_REASON_NS = 12 * SECOND_NS
"""How long a move may follow its reason. It may have to wait for a target to recover."""
_FAILBACK_NS = 3 * SECOND_NS
"""How long a failback takes at most, during which its target may fail again."""
_SEARCH_NS = 1_200 * MILLISECOND_NS
"""An owner looks at the home gateways of its clients once a second."""
_GOSSIP_NS = 200 * MILLISECOND_NS
_LONG_AGO_NS = -3_600 * SECOND_NS


def watchers_for(schedule: Schedule) -> list[Callable[[Cluster], Checker]]:
    """The checkers for a schedule that makes checks fail."""
    is_planned = all(fault.kind in _PLANNED_KINDS for fault in schedule.faults)
    patience = Patience(settled_ns=(10 if is_planned else 24) * SECOND_NS)
    kinds = [ClientsEndHealthy, DrainsAreKept, *([ClientsDoNotBounce] if is_planned else [])]
    return [partial(kind, patience=patience) for kind in kinds]


def _broken(host: Host) -> list[str]:
    return host.checks.broken if host.checks else []


class ClientsEndHealthy(Checker):
    """When all is quiet, no client is at a gateway with more broken checks than another one in service."""

    def sample(self) -> None:
        network = self.cluster.network
        if not self.undisturbed_for(self.patience.settled_ns) or network.cuts or network.weather != Weather():
            return
        able = [host for host in self.cluster.running() if host.ike_daemon and not host.refusals]
        fewest = min((len(_broken(host)) for host in self.cluster.running()), default=0)
        best = [host.name for host in able if len(_broken(host)) == fewest and not host.is_drained]
        for client in self.cluster.clients.values() if best else ():
            host = self.cluster.gateway_of(client)
            owned = self.cluster.records()[client.name].get(host.name)
            if owned and not owned.children and owned.unprotected_because.startswith("unknown-keys"):
                # No other gateway could carry its traffic, and the operator is told so.
                continue
            is_served = self.now_ns - min(client.received_ns, client.heard_ns) < SECOND_NS
            if is_served and owned and owned.role == "owner" and len(_broken(host)) > fewest:
                raise self.violated(
                    f"{client.name} stays at {host.name} with a broken {' and '.join(_broken(host))}, "
                    f"although {best[0]} is healthier"
                )


class DrainsAreKept(Checker):
    """A gateway that the operator has drained stays drained, whatever its checks do."""

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._kept_ns: dict[str, int] = {}

    def sample(self) -> None:
        running = self.cluster.running()
        for name, host in self.cluster.hosts.items():
            process = host.process if host.is_drained and host in running else None
            # A slow process may still have the request in its queue.
            if process is None or process.handling_ns or process.status().draining:
                self._kept_ns[name] = self.now_ns
            elif self.now_ns - self._kept_ns[name] > SECOND_NS:
                raise self.violated(f"{name} is in service, although the operator has drained it")


class ClientsDoNotBounce(Checker):
    """A client moves only to a healthier gateway, for an operator's drain, or home after the full delay.

    So a fault that all gateways share moves no client, and a flapping check moves a client once.
    """

    observes = (ClientMoved,)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._reason_ns: dict[tuple[str, str], int] = {}
        """When there last was a reason to move from one gateway to another."""
        self._passed_ns: dict[tuple[str, str], int] = {}
        """By gateway and check: when it last was not broken."""
        self._recovers_ns: dict[str, int] = {}
        """By gateway: the earliest time at which all its checks can have recovered."""
        self._fit_ns: dict[str, int] = {}
        """By gateway: when it last had been healthy for long enough to get its clients back."""

    def sample(self) -> None:
        hosts, return_ns = self.cluster.hosts.values(), self.cluster.settings.takeover.return_after_ns
        for source, target in permutations(hosts, 2):
            # A fast check of the source can fail before a slow one of the target has had a result.
            failed = sum(self._broken_ns(source, it) > CHECKS[it].down_delay_ns for it in _broken(source))
            known = sum(
                it in _broken(source) or self._broken_ns(target, it) > CHECKS[it].notice_max_ns + _GOSSIP_NS
                for it in _broken(target)
            )
            if source.is_drained or len(_broken(source)) > len(_broken(target)) or failed > known:
                self._reason_ns[source.name, target.name] = self.now_ns
        for host in hosts:
            for name, timing in CHECKS.items():
                if name not in _broken(host):
                    self._passed_ns[host.name, name] = self.now_ns
                elif self._broken_ns(host, name) > _surely_failed_ns(name):
                    before_ns = self._recovers_ns.get(host.name, _LONG_AGO_NS)
                    self._recovers_ns[host.name] = max(before_ns, self.now_ns + timing.up_delay_ns)
            well_ns = self.now_ns - self._recovers_ns.get(host.name, _LONG_AGO_NS)
            if return_ns and well_ns >= return_ns - _SEARCH_NS:
                self._fit_ns[host.name] = self.now_ns

    def _broken_ns(self, host: Host, check: str) -> int:
        return self.now_ns - self._passed_ns[host.name, check]

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, ClientMoved)
        self.sample()
        source, target = observation.source, observation.destination
        is_home = self.cluster.started_at[observation.client] == target
        if is_home and self.now_ns - self._fit_ns.get(target, _LONG_AGO_NS) <= _FAILBACK_NS:
            return
        if self.now_ns - self._reason_ns.get((source, target), _LONG_AGO_NS) > _REASON_NS:
            raise self.violated(
                f"{observation.client} was moved from {source} to {target}, which is no healthier"
            )


def _surely_failed_ns(name: str) -> int:
    return CHECKS[name].notice_max_ns + CHECKS[name].down_delay_ns + _GOSSIP_NS
