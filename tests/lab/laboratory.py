"""The whole lab in one place: network, charons, daemons under test, traffic, and what is asked of them."""

import contextlib
import dataclasses
import functools
import json
import os
import shutil
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from tests.lab import topology
from tests.lab.bird import Routing
from tests.lab.capture import Capture
from tests.lab.certificates import CertificateAuthority
from tests.lab.clear_text import ClearTextWatch
from tests.lab.client_kind import PLAIN, Authentication, ClientKind
from tests.lab.floating_ips import FloatingIps
from tests.lab.gossipsa_configuration import write_configurations
from tests.lab.gossipsa_node import FAILED_EVENT, GossipsaNode, Report
from tests.lab.inner_routes import InnerRoutes
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.strongswan import (
    CHILD,
    Charon,
    client_charon,
    client_connections,
    gateway_charon,
)
from tests.lab.timeline import Timeline
from tests.lab.traffic.programs import Pings, Stream
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until

PING_INTERVAL_MS = 50
_PINGS_A_SECOND_MAX = 500
"""More would take half of the one processor."""
_LOOK_INTERVAL_S = 0.5
_LOOK_INTERVAL_A_CLIENT_S = 0.06
"""Between two looks at all clients. For fifty their IKE daemon asks the kernel hundreds of times, on the one
processor that moves them: they are left alone for as long as that should take."""
_DAD_S = 3.5
_START_TIMEOUT_S = 120.0
"""Three daemons start on one emulated CPU, of which a busy machine may leave a tenth."""
CLEAR_TEXT_FILE = "clear-text.json"
"""What passed the public links in the clear, in the results: it fails the scenario."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ClientStatus:
    """A client as its own charon sees it.

    Attributes:
        gateway_address: where its IKE_SA points.
        ike_spis: initiator's and responder's SPI of the IKE_SA, hexadecimal.
        virtual_addresses: leased by the gateway it first connected to.
        esp_spi_in: SPI of ESP from the gateway to it.
        packets_in: how many packets its kernel took under that SPI.
        child_spis: SPIs of every CHILD_SA that is installed, inbound first.
    """

    name: str
    gateway_address: str
    ike_spis: tuple[str, str]
    virtual_addresses: tuple[str, ...]
    esp_spi_in: int
    packets_in: int
    child_spis: tuple[tuple[str, str], ...]

    @property
    def virtual_address(self) -> str:
        """The first, or only one."""
        return self.virtual_addresses[0]


class Laboratory:
    """Everything that runs inside the kernel for one scenario.

    Args:
        results: directory that outlives the kernel.
        clients: how many clients connect to gateway a.
        bystanders: how many connect to b, and how many to c, from a host of their own.
        newcomers: how many connect to gateway a when they are told to, from the clients' host.
        has_ha_pools: gateways lease virtual addresses from pools of charon's plugin ha.
        kind: how all of them connect.
    """

    def __init__(
        self,
        results: Path,
        *,
        clients: int,
        bystanders: int = 2,
        newcomers: int = 0,
        has_ha_pools: bool = False,
        kind: ClientKind = PLAIN,
    ) -> None:
        self.results = results
        self.scratch = Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
        self.timeline = Timeline()
        self.clients = client_connections("c", "a", clients)
        self.bystanders = client_connections("y", "b", bystanders) + client_connections("z", "c", bystanders)
        self.newcomers = client_connections("n", "a", newcomers, wait=True)
        self._has_ha_pools = has_ha_pools
        self.kind = kind
        everyone = self.clients + self.bystanders + self.newcomers
        topology.build(has_ipv6=kind.has_ipv6)
        if not kind.has_ipv4:
            topology.remove_ipv4()
        if kind.service == "lan":
            topology.join_lan(has_ipv6=kind.has_ipv6)
        self._routing = Routing(self.scratch) if kind.service == "route" else None
        self.floating_ips = FloatingIps(self.scratch) if kind.service == "command" else None
        if kind.is_masqueraded:
            if kind.outside == 4:
                topology.masquerade(topology.CLIENT, has_port_each=kind.has_port_each)
            else:
                topology.keep_strangers_out(topology.CLIENT)
        if kind.is_half_masqueraded:
            topology.masquerade_some()
        self._clear_text = ClearTextWatch(self.scratch / "clear-text.pcap")
        needs_certificates = kind.authentication is not Authentication.SHARED_KEY
        self.authority = authority = CertificateAuthority() if needs_certificates else None
        self.gateways = {
            gateway.name: gateway_charon(
                gateway,
                self.scratch,
                clients=everyone,
                kind=kind,
                authority=authority,
                has_ha_pool=has_ha_pools,
            )
            for gateway in topology.GATEWAYS
        }
        self.client_host, self.bystander_host = (
            client_charon(host, self.scratch, clients=clients, kind=kind, authority=authority)
            for host, clients in (
                (topology.CLIENT, self.clients + self.newcomers),
                (topology.BYSTANDER, self.bystanders),
            )
        )
        self.inner_routes = InnerRoutes(topology.GATEWAYS)
        self.nodes: dict[str, GossipsaNode] = {}

    def __enter__(self) -> Laboratory:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self._keep_clear_text()
        finally:
            for node in self.nodes.values():
                node.close()
            if self._routing is not None:
                self._routing.close()
            if self.floating_ips is not None:
                self.floating_ips.api.close()
            self.inner_routes.close()
            self._keep_logs()

    @property
    def charons(self) -> tuple[Charon, ...]:
        return (*self.gateways.values(), self.client_host, self.bystander_host)

    def start_gateways(self) -> None:
        """Start every charon, and wait until the gateways accept clients."""
        # The end of IPv6 duplicate address detection would make each charon send MOBIKE updates.
        time.sleep(_DAD_S)
        for charon in self.charons:
            charon.start()
        if self._routing is not None:
            self._routing.start()
        for charon in self.gateways.values():
            charon.wait_ready()
        self.timeline.note("lab", "gateways accept clients")

    def start_gossipsa(
        self,
        *,
        replicas: int = 2,
        more: str = "",
        ike: str = "",
        kernel: str = "",
        addresses: str = "",
        without: Sequence[str] = (),
        **takeover: int,
    ) -> None:
        """Start the daemon on every gateway and wait until each sees all others.

        Args:
            replicas: copies of each client.
            more: further tables of the configuration.
            ike, kernel, addresses: further lines of those tables.
            without: gateways that never join.
            takeover: settings of that table of the configuration that are not to have their defaults.
        """
        configurations = write_configurations(
            self.scratch,
            takeover=takeover,
            has_ha_pools=self._has_ha_pools,
            versions=self.kind.versions,
            service=self.kind.service,
            floating_ips=self.floating_ips,
        )
        if replicas != 2:
            more += f"\n[replication]\nreplicas = {replicas}\n"
        for path in configurations.values():
            text = path.read_text().replace("[kernel]\n", f"[kernel]\n{kernel}")
            text = text.replace("[addresses]\n", f"[addresses]\n{addresses}")
            path.write_text(text.replace("[ike]\n", f"[ike]\n{ike}") + f"\n{more}")
        self.nodes = {
            name: GossipsaNode(
                topology.GATEWAY[name],
                path,
                charon_settings=self.gateways[name].directory / "strongswan.conf",
            )
            for name, path in configurations.items()
            if name not in without
        }
        for node in self.nodes.values():
            node.start()
        for name, node in self.nodes.items():
            wait_until(
                functools.partial(node.sees_all_members, without),
                timeout_s=_START_TIMEOUT_S,
                what=f"gossipsa of {name} to see the mesh",
            )
        self.timeline.note("lab", "every gossipsa sees the others")
        if self.kind.service is not None:
            for name in self.nodes:
                self.wait_until_held(name, by=name, timeout_s=_START_TIMEOUT_S)

    def wait_for_ha_pools(self) -> None:
        """A client that connects before gossipsa has opened the pools gets no virtual IP."""
        wait_until(
            lambda: all(
                "HA segment 16 activated" in self.gateways[name].log.read_text() for name in self.nodes
            ),
            timeout_s=60,
            what="all pools to open",
        )

    def address_holders(self, name: str) -> list[str]:
        """Return the gateways that have the service address of one of them."""
        address = topology.GATEWAY[name].service(self.kind.outside)
        return [gateway.name for gateway in topology.GATEWAYS if topology.has_address(gateway, address)]

    def wait_until_held(self, name: str, *, by: str, timeout_s: float) -> None:
        """Wait until one gateway alone has the service address of another, or its own."""
        wait_until(
            lambda: self.address_holders(name) == [by],
            timeout_s=timeout_s,
            what=f"the service address of {name} to be at {by}",
        )
        self.timeline.note(by, f"has the service address of {name}")

    def wait_until_held_by_two(self, name: str, *, timeout_s: float) -> None:
        """Wait until another gateway has the service address of one that has it still."""
        wait_until(
            lambda: len(self.address_holders(name)) > 1,
            timeout_s=timeout_s,
            what=f"another gateway to take the service address of {name}",
        )
        self.timeline.note(
            "lab", f"{' and '.join(self.address_holders(name))} have the service address of {name}"
        )

    def wait_replicated(self, *, copies: int, without: Sequence[str] = ()) -> None:
        """Wait until each client has so many acknowledged copies, whoever owns it, but for dead gateways."""
        wanted = len(self.clients) + len(self.bystanders)
        alive = [node for name, node in self.nodes.items() if name not in without]

        def replicated() -> bool:
            return sum(node.clients_with_copies(copies) for node in alive) >= wanted

        wait_until(replicated, timeout_s=60, what=f"{wanted} clients with {copies} copies", interval_s=0.5)
        self.timeline.note("lab", f"{wanted} clients have {copies} copies or more")

    def add_daemon_events(self, timeline: Timeline, start_ns: int, end_ns: int) -> None:
        """Note what the daemons reported in [start, end): first and last of each kind of event."""
        for name, node in self.nodes.items():
            by_event: dict[str, list[Report]] = {}
            for report in node.reports():
                if start_ns <= report.wall_ns < end_ns:
                    by_event.setdefault(report.event, []).append(report)
            for event, reports in by_event.items():
                times = f" (1 of {len(reports)})" if len(reports) > 1 else ""
                timeline.add(reports[0].wall_ns, name, f"gossipsa: {event}{times} {reports[0].about}")
                if len(reports) > 1:
                    timeline.add(reports[-1].wall_ns, name, f"gossipsa: {event} (last of {len(reports)})")

    def takers_of(self, owner: str, since_ns: int) -> list[str]:
        """Return the gateways that took clients of another one over since then, one for each client."""
        return [
            name
            for name, node in self.nodes.items()
            for report in node.reports()
            if (report.event, report.gateway) == ("client-moved", owner) and report.wall_ns >= since_ns
        ]

    def detection_s(self, dead: str, fault_ns: int) -> float | None:
        """Return when the first daemon reported the gateway failed, in seconds after the fault."""
        times = [
            report.wall_ns
            for node in self.nodes.values()
            for report in node.reports()
            if report.event == FAILED_EVENT and report.gateway == dead and report.wall_ns >= fault_ns
        ]
        return round((min(times) - fault_ns) / 1e9, 4) if times else None

    def connect_bystanders(self) -> None:
        self.bystander_host.wait_ready()
        _wait_for_children(self.bystander_host, len(self.bystanders))
        self.timeline.note("bystander", f"{len(self.bystanders)} bystanders connected")

    def connect_clients(self) -> float:
        """Connect all clients at once; return the seconds until the last CHILD_SA stood."""
        wait_until(self.client_host.answers, timeout_s=30, what="the clients' charon to answer")
        started = time.monotonic()
        self.client_host.load_all()
        _wait_for_children(self.client_host, len(self.clients))
        took_s = time.monotonic() - started
        self.timeline.note("client", f"{len(self.clients)} clients connected in {took_s:.2f} s")
        return took_s

    def connect_newcomer(self, name: str) -> str | None:
        """Connect a client that waits; return its virtual address, or None if its gateway refused it."""
        with self.client_host.vici() as vici:
            try:
                vici.request("initiate", {"child": CHILD, "ike": name, "timeout": "10000"})
            except ViciError:
                with contextlib.suppress(ViciError):
                    vici.request("terminate", {"ike": name, "timeout": "2000"})
                return None
        return self.client_statuses()[name].virtual_address

    def client_statuses(self) -> dict[str, ClientStatus]:
        return statuses(self.client_host)

    def bystander_statuses(self) -> dict[str, ClientStatus]:
        return statuses(self.bystander_host)

    def power_cut(self, name: str) -> int:
        """Kill a gateway's charon and daemon and take its links down at once; return when, wall clock."""
        origin_ns = self.timeline.set_origin(name, "power cut")
        if name in self.nodes:
            self.nodes[name].kill()
        self.gateways[name].kill()
        if self._routing is None:
            self._take_links_down(name)
        else:
            self._routing.cut(name)
            self.inner_routes.lose(name)
        return origin_ns

    def stop_gateway(self, name: str) -> None:
        """Stop a gateway as an operator does: its daemons may say goodbye, then its links go down."""
        self.gateways[name].stop()
        self.nodes[name].stop()
        self._take_links_down(name)
        self.timeline.note(name, "gateway stopped")

    def _take_links_down(self, name: str) -> None:
        topology.cut(topology.GATEWAY[name])
        self.inner_routes.lose(name)

    def power_on(self, name: str, *, without_power: Sequence[str] = ()) -> None:
        """Start a gateway again whose power was cut: nothing is left in its kernel."""
        topology.empty_kernel(topology.GATEWAY[name])
        # All gateways share one kernel, so its boot ID cannot change. The stored one changes instead.
        boot_id = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        for file in self.nodes[name].configuration.parent.glob("state/client-networks"):
            file.write_text(file.read_text().replace(boot_id, "an earlier boot"))
        # The inner network sends it packets for clients that it had before, and has no SAs for.
        topology.drop_unsealed(topology.GATEWAY[name])
        self.start_gateway(name, without_power=without_power)

    def start_gateway(self, name: str, *, without_power: Sequence[str] = ()) -> None:
        """Start a stopped gateway again, and wait until its daemon sees all others that have power."""
        topology.mend(topology.GATEWAY[name])
        self.gateways[name].start()
        self.gateways[name].wait_ready()
        self.nodes[name].start()
        wait_until(
            lambda: self.nodes[name].sees_all_members(without_power),
            timeout_s=_START_TIMEOUT_S,
            what=f"gossipsa of {name} to see the mesh",
        )
        self.timeline.note(name, "gateway started again")

    def cpu_seconds(self, **others: int) -> dict[str, float]:
        """Return the CPU time that each daemon has used since its start; user and system together.

        Args:
            others: by name, further processes.
        """
        pids = {f"gossipsa of {name}": node.pid for name, node in self.nodes.items()}
        pids |= {f"charon of {charon.namespace}": charon.pid for charon in self.charons}
        pids |= others
        return {name: _cpu_seconds(pid) for name, pid in pids.items() if pid is not None}

    def gateways_serving(self) -> dict[str, str]:
        """Return the gateway's name for each client, as the clients see it."""
        return {
            name: topology.GATEWAY_AT[status.gateway_address].name
            for name, status in self.client_statuses().items()
        }

    def wait_until_moved(self, names: Iterable[str], *, away_from: str, timeout_s: float) -> bool:
        """Wait until these clients' IKE_SAs point elsewhere; tell whether they all do."""
        wanted = set(names)

        def moved() -> bool:
            serving = self.gateways_serving()
            return all(serving.get(name, away_from) != away_from for name in wanted)

        try:
            interval_s = _look_interval_s(len(wanted))
            wait_until(moved, timeout_s=timeout_s, what="the clients to move", interval_s=interval_s)
        except TimeoutError:
            return False
        return True

    def wait_until_receiving(self, names: Sequence[str], *, timeout_s: float) -> list[str]:
        """Wait until these clients, which are pinging, get packets; return those that do.

        To list hundreds of clients takes the processor away from them: ten times as long they are left alone.

        A client moves when it is told to, its new gateway serves it when it has heard the answer: on a busy
        machine seconds later.
        """
        began_s = time.monotonic()
        before = self.client_statuses()
        interval_s = max(_look_interval_s(len(before)), 10 * (time.monotonic() - began_s))
        return self._changed(
            names,
            before,
            lambda status: (status.esp_spi_in, status.packets_in),
            timeout_s,
            interval_s=interval_s,
        )

    def wait_until_served_by(self, name: str, *, timeout_s: float) -> bool:
        """Wait until the IKE_SAs of all clients point to a gateway; tell whether they do."""
        with contextlib.suppress(TimeoutError):
            wait_until(
                lambda: set(self.gateways_serving().values()) == {name},
                timeout_s=timeout_s,
                what=f"the clients to be at {name}",
                interval_s=0.5,
            )
        return set(self.gateways_serving().values()) == {name}

    def wait_rekeyed(self, before: dict[str, ClientStatus], *, timeout_s: float) -> list[str]:
        """Wait until these clients have other CHILD_SAs, as they do some time after a takeover; name them."""

        def rekeyed() -> list[str]:
            now = self.client_statuses()
            return [
                name for name, old in before.items() if name in now and now[name].esp_spi_in != old.esp_spi_in
            ]

        with contextlib.suppress(TimeoutError):
            wait_until(
                lambda: len(rekeyed()) == len(before), timeout_s=timeout_s, what="rekeys", interval_s=0.5
            )
        return rekeyed()

    def rekey_ike(self, names: Sequence[str], *, timeout_s: float = 10.0) -> list[str]:
        """Have clients rekey their IKE_SAs; return the names of those that now have a new one."""
        before = self.client_statuses()
        with self.client_host.vici() as vici:
            for name in names:
                vici.request("rekey", {"ike": name})
        return self._changed(names, before, lambda status: status.ike_spis, timeout_s)

    def rekey_children(self, names: Sequence[str], *, timeout_s: float = 10.0) -> list[str]:
        """Have clients rekey their CHILD_SAs; return the names of those that now have a new one."""
        before = self.client_statuses()
        with self.client_host.vici() as vici:
            for name in names:
                vici.request("rekey", {"child": CHILD, "ike": name})
        return self._changed(names, before, lambda status: status.child_spis, timeout_s)

    @contextlib.contextmanager
    def capturing(self, host: topology.ClientHost) -> Iterator[Capture]:
        """Capture a client host's link; the caller stops it, or leaving does."""
        yield Capture(host.name, host.wan, self.scratch / f"{host.name}.pcap")

    def ping_clients(self, *, interval_ms: int | None = None) -> Pings:
        return self._ping(
            topology.CLIENT, self.client_statuses().values(), interval_ms or self._ping_interval_ms
        )

    def ping_clients_backwards(self, *, interval_ms: int | None = None) -> Pings:
        """Ping the clients from the server."""
        return Pings(
            topology.SERVER,
            _virtual_addresses(self.client_statuses().values()),
            interval_ms=interval_ms or self._ping_interval_ms,
            output=self.scratch / "pings-backwards.json",
            backwards=True,
        )

    def ping_bystanders(self, *, interval_ms: int = PING_INTERVAL_MS) -> Pings:
        return self._ping(topology.BYSTANDER, self.bystander_statuses().values(), interval_ms)

    def stream(self, source: str, *, interval_ms: int = PING_INTERVAL_MS) -> Stream:
        return Stream(
            topology.CLIENT.name, source, interval_ms=interval_ms, output=self.scratch / "stream.json"
        )

    @property
    def _ping_interval_ms(self) -> int:
        return max(PING_INTERVAL_MS, 1000 * len(self.clients) // _PINGS_A_SECOND_MAX)

    def _ping(self, host: topology.ClientHost, clients: Iterable[ClientStatus], interval_ms: int) -> Pings:
        output = self.scratch / f"pings-{host.name}.json"
        return Pings(host.name, _virtual_addresses(clients), interval_ms=interval_ms, output=output)

    def _changed(
        self,
        names: Sequence[str],
        before: dict[str, ClientStatus],
        what: Any,
        timeout_s: float,
        *,
        interval_s: float = _LOOK_INTERVAL_S,
    ) -> list[str]:
        found: set[str] = set()

        def have_changed() -> bool:
            # A client may be missing for a moment, while one of its SAs takes another's place.
            for name, after in self.client_statuses().items():
                if name not in before or what(after) != what(before[name]):
                    found.add(name)
            return found >= set(names)

        with contextlib.suppress(TimeoutError):
            wait_until(have_changed, timeout_s=timeout_s, what="a change", interval_s=interval_s)
        return [name for name in names if name in found]

    def _keep_clear_text(self) -> None:
        packets = self._clear_text.stop()
        said = [f"{self.timeline.seconds_after_origin(packet.wall_ns):.3f} s {packet}" for packet in packets]
        (self.results / CLEAR_TEXT_FILE).write_text(json.dumps(said, indent=1))
        if packets:
            shutil.copyfile(self._clear_text.path, self.results / "clear-text.pcap")

    def _keep_logs(self) -> None:
        logs = self.results / "logs"
        logs.mkdir(exist_ok=True)
        for charon in self.charons:
            if charon.log.exists():
                shutil.copyfile(charon.log, logs / f"charon-{charon.namespace}.log")
        for name, node in self.nodes.items():
            for kept in (node.log, node.profile):
                if kept.exists():
                    shutil.copyfile(kept, logs / f"gossipsa-{name}{kept.suffix}")
            if node.earlier_log.exists():
                shutil.copyfile(node.earlier_log, logs / f"earlier-gossipsa-{name}.log")


def statuses(host: Charon) -> dict[str, ClientStatus]:
    """Return every client of a host that has an IKE_SA and a CHILD_SA up, by name."""
    found = {}
    for name, fields in host.sas():
        children = [child for child in fields.get("child-sas", {}).values() if child["state"] == "INSTALLED"]
        if fields["state"] != "ESTABLISHED" or not children:
            continue
        found[name] = ClientStatus(
            name=name,
            gateway_address=fields["remote-host"],
            ike_spis=(fields["initiator-spi"], fields["responder-spi"]),
            virtual_addresses=tuple(fields["local-vips"]),
            esp_spi_in=int(children[-1]["spi-in"], 16),
            packets_in=int(children[-1]["packets-in"]),
            child_spis=tuple(sorted((child["spi-in"], child["spi-out"]) for child in children)),
        )
    return found


def _look_interval_s(clients: int) -> float:
    return max(_LOOK_INTERVAL_S, _LOOK_INTERVAL_A_CLIENT_S * clients)


def _virtual_addresses(clients: Iterable[ClientStatus]) -> list[str]:
    return [address for status in clients for address in status.virtual_addresses]


def _cpu_seconds(pid: int) -> float:
    # proc(5): the fields after the command, which ends with the last parenthesis, begin with the third.
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _wait_for_children(host: Charon, count: int) -> None:
    wait_until(
        lambda: host.established_children() >= count,
        timeout_s=180,
        what=f"{count} CHILD_SAs on {host.namespace}",
        interval_s=0.2,
    )
