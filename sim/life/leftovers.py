"""Nothing stays on a gateway that no session needs."""

from collections import Counter
from collections.abc import Iterator

from sim.checkers import Checker, Patience
from sim.engine.virtual_clock import SECOND_NS
from sim.life.sessions import is_on_record
from sim.world.cluster import Cluster
from sim.world.host import Host

CLEANUP_NS = 60 * SECOND_NS
_APART_NS = 5 * SECOND_NS


class NothingIsLeft(Checker):
    """No SA, policy, block, route, record or second session outlasts its use by a minute."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, Patience())
        self._since_ns: dict[str, int] = {}
        self._sampled_ns = 0

    def sample(self) -> None:
        if self.now_ns - self._sampled_ns < _APART_NS:
            return
        self._sampled_ns = self.now_ns
        self._since_ns = {text: self._since_ns.get(text, self.now_ns) for text in self.leftovers()}
        for text, since_ns in self._since_ns.items():
            if self.now_ns - since_ns > CLEANUP_NS:
                raise self.violated(f"{text}, for {CLEANUP_NS // SECOND_NS} s")

    def leftovers(self) -> Iterator[str]:
        """Describe what the running gateways have in excess now."""
        cluster = self.cluster
        records, running = cluster.records(), cluster.running()
        sessions = Counter(known.name for host in running for known in host.ike_daemon or ())
        yield from (f"{name} has {count} sessions" for name, count in sessions.items() if count > 1)
        current = {entry.client for entries in records.values() for entry in entries.values()}
        has_all = len(running) == len(cluster.hosts)
        for gateway, entries in cluster.client_statuses().items():
            for entry in entries:
                if entry.client not in current:
                    yield f"{gateway} has a record of an earlier connection of {entry.connection}"
                elif has_all and not is_on_record(cluster, entry.connection):
                    yield f"{gateway} has a copy of {entry.connection}, which has no owner"
        for host in running:
            here = {name for name, entries in records.items() if host.name in entries}
            active = {name for name in here if records[name][host.name].role != "replica"}
            yield from (f"{host.name} has {text}" for text in self._in_kernel(host, active))

    def _in_kernel(self, host: Host, active: set[str]) -> Iterator[str]:
        """`active` are the clients that the gateway owns or is taking over."""
        sessions = tuple(host.ike_daemon or ())
        spis = {spi for it in sessions for c in it.state.children for spi in (c.inbound_spi, c.outbound_spi)}
        if active <= {known.name for known in sessions}:
            yield from (f"the SA {each.spi:08x}" for each in host.kernel.sa_ids() if each.spi not in spis)
        for name, client in self.cluster.clients.items():
            if name in active or any(known.name == name for known in sessions):
                continue
            if client.behind in host.kernel.routes():
                yield f"a route to {name}"
            if host.kernel.is_blocked(client.inner_address):
                yield f"a block of {name}"
            elif not host.kernel.lets_out_unsealed(client.inner_address):
                yield f"a policy of {name}"
