"""Injects and repairs faults. A node is a gateway or a client, identified by its name."""

import errno
from collections import deque
from collections.abc import Iterable
from functools import partial

from gossipsa.backends.memory.sad import Operation
from gossipsa.core.model import inputs
from gossipsa.core.model.inputs import EndsOrdered
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from sim.engine.observations import FaultInjected
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.install.step_faults import Interruption
from sim.world.cluster import Cluster
from sim.world.habits import Lull
from sim.world.host import Host
from sim.world.negotiation import client_name
from sim.world.network import ALL_TRAFFIC, CLIENT_TRAFFIC, MESH_TRAFFIC, Cut, Traffic, Weather
from sim.world.restart_store import StoreFault

_LEAVING_NS = 300 * MILLISECOND_NS
"""From the request to leave the mesh to the end of the process."""
_REFUSALS_MAX = 64
_EXTRA_SERIALS = 1 << 32
"""Packets sent between steps are numbered from here, apart from a client's regular traffic."""


class Faults:
    """Injects and repairs faults in a cluster, and notifies the checkers."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._extra_packets = 0

    # Hosts and processes.

    def crash_host(self, name: str) -> None:
        """Power off: kernel, IKE daemon and gossipsa are gone."""
        if self._host(name).is_up:
            self._host(name).power_off()
            self._cluster.network.break_streams(name)
            self._changed()

    def restart_host(self, name: str) -> None:
        """Power on, with an empty kernel and new daemons."""
        if not self._host(name).is_up:
            self._host(name).power_on()
            self._changed()

    def kill_gossipsa(self, name: str) -> None:
        """Kill gossipsa. The kernel and the IKE daemon keep their state."""
        self._host(name).kill_process()
        self._changed()

    def spoil_store(self, name: str, how: StoreFault) -> None:
        """Make the gateway's next gossipsa start without the restart store."""
        self._host(name).restart_store.next_fault = how

    def start_gossipsa(self, name: str) -> None:
        """Restart gossipsa, with a new instance ID."""
        self._host(name).start_process()
        self._changed()

    def kill_ike_daemon(self, name: str) -> None:
        """The IKE daemon dies; the kernel forwards ESP as before."""
        self._host(name).kill_ike_daemon()
        self._changed()

    def start_ike_daemon(self, name: str) -> None:
        """The supervisor starts the IKE daemon again, without clients."""
        self._host(name).start_ike_daemon()
        self._changed()

    def stall_ike_daemon(self, name: str, duration_ns: int) -> None:
        """The IKE daemon reads nothing for that long, and then works off its sockets."""
        daemon = self._host(name).ike_daemon
        if daemon is None:
            return
        self._host(name).stall_ike_daemon(daemon)
        self._tell("ike-daemon-stalled", name)

        def resume() -> None:
            self._tell("ike-daemon-resumed", name)
            self._host(name).resume_ike_daemon(daemon)

        self._cluster.clock.after(duration_ns, resume)

    def pause_host(self, name: str, duration_ns: int, *, clock_stands: bool = False) -> None:
        """Stall the whole host for that long.

        Args:
            clock_stands: stop its clock too, so that it cannot notice the stall.
        """
        host = self._host(name)
        if not host.is_up or host.is_paused:
            return
        host.pause(clock_stands=clock_stands)
        self._changed()

        def resume() -> None:
            host.resume()
            self._changed()

        self._cluster.clock.after(duration_ns, resume)

    def pause_gossipsa(self, name: str, duration_ns: int) -> None:
        """Stall only the gossipsa process."""
        process = self._host(name).process
        if process is None or not process.is_running:
            return
        process.pause()
        self._tell("gossipsa-paused", name)

        def resume() -> None:
            if process.is_alive and not self._host(name).is_paused:
                self._tell("gossipsa-resumed", name)
                process.resume()

        self._cluster.clock.after(duration_ns, resume)

    def slow_gossipsa(self, name: str, handling_ns: int, duration_ns: int) -> None:
        """Make gossipsa take `handling_ns` for every input. Later inputs queue up."""
        process = self._host(name).process
        if process is None:
            return
        process.handling_ns = handling_ns
        self._tell("gossipsa-slow", name)

        def be_quick() -> None:
            process.handling_ns = 0
            self._tell("gossipsa-quick", name)

        self._cluster.clock.after(duration_ns, be_quick)

    def leave(self, name: str, duration_ns: int) -> None:
        """Stop gossipsa cleanly, and restart it after that time. The host keeps running."""
        host = self._host(name)
        if host.process is None or not host.process.is_running:
            return
        host.leave()
        self._changed()
        clock = self._cluster.clock
        clock.after(min(_LEAVING_NS, duration_ns), lambda: self.kill_gossipsa(name))
        clock.after(duration_ns, lambda: self.start_gossipsa(name))

    def jump_clock(self, name: str, forward_ns: int) -> None:
        """Make the host's clock jump forward."""
        if self._host(name).is_up:
            self._host(name).clock_jumps(forward_ns)
            self._changed()

    def drift_clock(self, name: str, ppm: int) -> None:
        """The host's clock runs too fast or too slow, until it is healed or restarted."""
        if self._host(name).is_up:
            self._host(name).clock_drifts(ppm)
            self._changed()

    def refuse(self, name: str, operation: Operation, error: int, requests: int) -> None:
        """The kernel refuses the next requests of gossipsa for an operation."""
        refusals = self._host(name).refusals.setdefault(operation, deque(maxlen=_REFUSALS_MAX))
        refusals.extend([error] * requests)
        self._tell("kernel-refuses", f"{name} {operation.value} {errno.errorcode[error]} {requests} times")

    def flush_sas(self, name: str, which: str) -> None:
        """Another program deletes `all` SAs of a gateway, or only the `in` or `out` ones."""
        host = self._host(name)
        clients = {client.endpoint.address for client in self._cluster.clients.values()}
        directions = {"all": (False, True), "in": (False,), "out": (True,)}[which]
        ids = [each for each in host.kernel.sa_ids() if (each.destination in clients) in directions]
        host.kernel.delete_sas(ids)
        host.note_deleted_sas(None if which == "all" else ids)
        self._tell("sas-flushed", name)

    def interrupt(self, names: Iterable[str], interruption: Interruption) -> None:
        """Arm a fault for the first of these gateways on which a procedure reaches the step."""
        for name in names:
            self._host(name).step_faults.interruptions.append(interruption)
        self._changed()

    def slow_steps(self, step_max_ns: int, duration_ns: int) -> None:
        """On all gateways, let each step of a procedure take time, and send traffic before each."""
        hosts = self._cluster.hosts.values()
        for host in hosts:
            host.step_faults.step_max_ns = step_max_ns
            host.step_faults.send_traffic = partial(self._send_traffic, host)
        self._changed()

        def end() -> None:
            for host in hosts:
                host.step_faults.step_max_ns = 0
                host.step_faults.send_traffic = None

        self._cluster.clock.after(duration_ns, end)

    def _send_traffic(self, host: Host, state: ClientState) -> None:
        client = self._cluster.clients.get(client_name(state))
        if client is not None and not client.is_dismissed:
            host.send_inner(client.name, client.inner_address)
            self._extra_packets += 1
            client.send_data(_EXTRA_SERIALS + self._extra_packets)

    def roam(self, client: str, *, behind_nat: bool | None = None) -> None:
        """Change the client's outer address."""
        if client in self._cluster.clients:
            self._cluster.roam(client, behind_nat=behind_nat)
            self._tell("roamed", client)

    def lull(self, name: str, lull: Lull, duration_ns: int) -> None:
        """Let a client's current connection sleep, idle or only receive for that long."""
        client = self._cluster.clients[name]
        client.begin_lull(lull)
        self._tell(f"{lull}-begins", name)

        def end() -> None:
            self._tell(f"{lull}-ends", name)
            client.end_lull(lull)

        self._cluster.clock.after(duration_ns, end)

    def rebind(self, client: str) -> None:
        """The client's NAT forgets its mapping, and uses another port from now on."""
        self._cluster.clients[client].rebind()
        self._tell("rebound", client)

    def ask(self, name: str, what: str = "dpd") -> None:
        """The IKE daemon of the client's gateway sends a request: `dpd`, `esp`, `ike` or `close`."""
        known = self._cluster.gateway_side(self._cluster.clients[name])
        if known is None or known.session.is_passive:
            return
        self._tell("asked", name)
        if what == "ike":
            known.session.rekey_ike()
        elif what in ("esp", "close"):
            for child in known.state.children[-1:]:
                (known.session.rekey_child if what == "esp" else known.session.delete_child)(
                    child.outbound_spi
                )
        else:
            known.session.check_peer()

    def quit(self, name: str) -> None:
        """The client deletes its IKE_SA, and retransmits that request like any other."""
        client = self._cluster.clients[name]
        if not client.is_dismissed and not client.is_terminated:
            self._tell("quit", name)
            client.is_terminated = client.has_quit = True
            client.session.dismiss()

    def terminate(self, name: str, how: str = "", *, is_everywhere: bool = False) -> None:
        """The operator ends a client's session at its gateway, if the IKE daemon there has it.

        With `force` or `gently`, the client uses its session until it gets the DELETE. Otherwise it leaves.

        Args:
            is_everywhere: ask every gateway, as a RADIUS server does with a Disconnect-Request.
        """
        client = self._cluster.clients[name]
        spis = client.session.state.ike_sa.spis
        for host in self._cluster.hosts.values() if is_everywhere else (self._cluster.gateway_of(client),):
            if (daemon := host.ike_daemon) is None or daemon.is_stalled or host.is_paused:
                continue
            known = next((each for each in daemon if each.state.ike_sa.spis == spis), None)
            if known is None:
                continue
            self._tell("terminated", name)
            client.is_terminated = True
            if not how:
                client.leave()
            if how == "gently":
                known.session.dismiss()
            else:
                daemon.terminate(known)

    def disconnect(self, name: str, gateway: str) -> None:
        """The operator runs `gossipsa disconnect` on a gateway, which asks the others for the session."""
        cluster = self._cluster
        host = cluster.hosts.get(gateway)
        if host is None or host.process is None or host not in cluster.running():
            return
        ids = {
            ClientId(bytes.fromhex(record.client))
            for other, record in cluster.records()[name].items()
            if cluster.network.passes(gateway, other, Traffic.STREAM)
        }
        if ids:
            self._tell("terminated", name)
            cluster.clients[name].is_terminated = True
            host.process.feed(EndsOrdered(clients=tuple(sorted(ids))))

    def rekey(self, client: str, *, ike: bool) -> None:
        """The client rekeys its IKE_SA, or its newest CHILD_SA."""
        known = self._cluster.clients.get(client)
        if known is None or known.is_dismissed or not known.session.state.children:
            return
        if ike:
            known.session.rekey_ike()
        else:
            known.session.rekey_child(known.session.state.children[-1].outbound_spi)
        self._tell("rekeys", f"{client} {'IKE' if ike else 'ESP'}")

    def replay_traffic(self, client: str) -> None:
        """An attacker sends a client's last packets to its gateway again."""
        if client in self._cluster.clients:
            self._cluster.replay_traffic(client)

    def drain(self, name: str) -> None:
        """Drain a gateway until `undrain`. Does nothing while its gossipsa is down."""
        host = self._host(name)
        if host.process is not None:
            host.is_drained = True
            self._tell("draining", name)
            host.process.feed(inputs.DrainRequested(draining=True))

    def undrain(self, name: str) -> None:
        """End a drain, also for a gossipsa that is down and starts later."""
        host = self._host(name)
        if host.is_drained:
            host.is_drained = False
            self._tell("undrained", name)
            if host.process is not None:
                host.process.feed(inputs.DrainRequested(draining=False))

    def break_check(self, name: str, check: str, duration_ns: int) -> None:
        """What one of a gateway's checks tests is broken for that time. Clients' traffic is unaffected."""
        checks = self._host(name).checks
        assert checks is not None

        def change(*, is_broken: bool) -> None:
            checks.change(check, is_broken=is_broken)
            self._tell(f"{check}-{'broken' if is_broken else 'repaired'}", name)

        change(is_broken=True)
        self._cluster.clock.after(duration_ns, partial(change, is_broken=False))

    def burst(self, client: str, packets: int) -> None:
        """Every gateway that has an SA for the client uses up so many sequence numbers at once."""
        known = self._cluster.clients.get(client)
        if known is None:
            return
        for host in self._cluster.hosts.values():
            host.burst(client, known.endpoint.address, known.inner_address, packets)

    def reconnect(self, client: str, gateway: str) -> None:
        """Make the client drop its SAs and connect to a gateway, if that is up and reachable."""
        host = self._host(gateway)
        is_reached = self._cluster.network.passes(client, gateway, Traffic.IKE)
        if is_reached and host.is_up and not host.is_paused and host.ike_daemon is not None:
            self._tell("reconnected", f"{client} {gateway}")
            self._cluster.connect(client, int(client[1:]), host)

    # The network.

    def partition(self, *groups: Iterable[str]) -> list[Cut]:
        """Cut all traffic between the groups, in both directions."""
        sides = [frozenset(group) for group in groups]
        cuts = [self._cluster.network.cut(one, other) for one in sides for other in sides if one is not other]
        self._tell("partitioned", " | ".join(",".join(sorted(side)) for side in sides))
        return cuts

    def partition_one_way(
        self,
        sources: Iterable[str],
        destinations: Iterable[str],
        traffic: frozenset[Traffic] = ALL_TRAFFIC,
    ) -> list[Cut]:
        """Cut traffic from `sources` to `destinations`. The other direction keeps working."""
        sources, destinations = frozenset(sources), frozenset(destinations)
        self._tell("cut-one-way", f"{','.join(sorted(sources))} > {','.join(sorted(destinations))}")
        return [self._cluster.network.cut(sources, destinations, traffic)]

    def filter_mesh(self, name: str, traffic: frozenset[Traffic] = MESH_TRAFFIC) -> list[Cut]:
        """A firewall drops the mesh's port at one gateway, or one transport of it; IKE and ESP pass."""
        others = frozenset(self._cluster.hosts) - {name}
        network = self._cluster.network
        kinds = ",".join(kind.value for kind in Traffic if kind in traffic)
        self._tell("mesh-filtered", name if traffic == MESH_TRAFFIC else f"{name} {kinds}")
        return [network.cut([name], others, traffic), network.cut(others, [name], traffic)]

    def cut_clients(self, gateway: str, clients: Iterable[str]) -> list[Cut]:
        """Cut IKE and ESP between a gateway and these clients."""
        clients = frozenset(clients)
        network = self._cluster.network
        self._tell("clients-cut", f"{gateway} {','.join(sorted(clients))}")
        return [
            network.cut([gateway], clients, CLIENT_TRAFFIC),
            network.cut(clients, [gateway], CLIENT_TRAFFIC),
        ]

    def repair(self, cuts: Iterable[Cut]) -> None:
        """Repair cuts. Those that are already repaired are ignored."""
        network = self._cluster.network
        standing = [cut for cut in cuts if cut in network.cuts]
        for cut in standing:
            network.repair(cut)
        if standing:
            self._tell("mended", "")

    def weather(self, weather: Weather) -> None:
        """Set loss, duplication, delay and corruption for the whole network."""
        self._cluster.network.weather = weather
        self._tell("weather", f"loss {weather.loss:.0%}")

    def heal(self) -> None:
        """Repair the network and all hosts and daemons, and end all drains."""
        self._cluster.network.cuts.clear()
        self._cluster.network.weather = Weather()
        for host in self._cluster.hosts.values():
            host.resume()
            if not host.is_up:
                host.power_on()
            host.refusals.clear()
            host.step_faults.clear()
            host.host_clock.drift(0)
            if host.process is not None:
                host.process.handling_ns = 0
                host.process.clock_changed()
            host.start_ike_daemon()
            host.start_process()
            self.undrain(host.name)
        self._tell("healed", "")

    def _host(self, name: str) -> Host:
        return self._cluster.hosts[name]

    def _tell(self, fault: str, node: str) -> None:
        self._cluster.trace.note("net", f"{fault} {node}".strip())
        self._changed()
        self._cluster.observe(FaultInjected(fault=fault, node=node))

    def _changed(self) -> None:
        self._cluster.disturbed_ns = self._cluster.clock.now_ns
