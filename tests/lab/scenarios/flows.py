"""A client's connections pass a strict firewall and source NAT with random ports, and follow the client."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from gossipsa.cli.inspect.explain import find
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.traffic.sessions import Session
from tests.lab.waiting import wait_until

NAT_ADDRESSES = {4: "10.0.10.101", 6: "2001:db8:10::101"}
_TIMEOUT_S = 20.0
_A = topology.GATEWAY["a"]
_run = topology.in_namespace


def flows_iptables(results: Path) -> dict[str, Any]:
    """Connections through NAT by iptables survive two power cuts, a failback and a drain."""
    return _through_nat(results, _iptables)


def flows_nftables(results: Path) -> dict[str, Any]:
    """Connections through NAT by nftables survive two power cuts, a failback and a drain."""
    return _through_nat(results, _nftables)


flows_nftables.needs_full_kernel = True


def flows_redirected(results: Path) -> dict[str, Any]:
    """Connections through a strict firewall survive a drain and two power cuts of a redirected client."""
    with Laboratory(results, clients=1, bystanders=0) as lab:
        for name in lab.gateways:
            _iptables(name, 4, has_nat=False)
        lab.start_gateways()
        lab.start_gossipsa()
        watch = _Watch(lab)
        watch.step("drain", lambda: lab.nodes["a"].command("drain", timeout_s=_TIMEOUT_S))
        lab.nodes["a"].command("undrain", timeout_s=_TIMEOUT_S)
        for step in ("power cut", "second power cut"):
            watch.step(step, lambda: watch.cut(lab.gateways_serving()["c000"]))
        return watch.findings()


def _through_nat(results: Path, set_up_firewall: Callable[..., None]) -> dict[str, Any]:
    kind = ClientKind(service="lan", is_masqueraded=True, inside=(4, 6))
    with Laboratory(results, clients=1, bystanders=0, kind=kind) as lab:
        _move_server_outside()
        for name in lab.gateways:
            for version in (4, 6):
                set_up_firewall(name, version, has_nat=True)
        lab.start_gateways()
        nat = json.dumps(list(NAT_ADDRESSES.values()))
        lab.start_gossipsa(more=f'[addresses.nat]\n"{_A.service(4)}" = {nat}\n')
        watch = _Watch(lab)
        explained = lab.nodes["b"].command("explain", "c000", timeout_s=_TIMEOUT_S).stdout
        print(explained)

        def holder() -> str:
            (name,) = lab.address_holders("a")
            return name

        watch.step("power cut", lambda: watch.cut("a"))
        for address in (_A.service(4), *NAT_ADDRESSES.values()):
            topology.remove_address(_A, address)
        lab.power_on("a")
        _route_to_server("a")
        watch.dead.clear()
        move = ("addresses", "move", _A.service(4), "--to", "a")
        watch.step("failback", lambda: lab.nodes[holder()].command(*move, timeout_s=_TIMEOUT_S))
        watch.step("drain", lambda: lab.nodes["a"].command("drain", timeout_s=_TIMEOUT_S))
        watch.step("second power cut", lambda: watch.cut(holder()))
        doctor = json.loads(lab.nodes[holder()].command("doctor", "--json", timeout_s=60).stdout)
        return {
            **watch.findings(),
            # Translated packets cross the router unencrypted, on their way to the server.
            "leaks_on_purpose": True,
            "explained": explained,
            "firewall_findings": [each for each in doctor["findings"] if each["check"] == "firewall"],
            "left_on_drained": _entries("a") if holder() != "a" else [],
            "nat_holders": {
                address: [each.name for each in topology.GATEWAYS if topology.has_address(each, address)]
                for address in NAT_ADDRESSES.values()
            },
            "holder": holder(),
        }


class _Watch:
    """Opens the sessions of the one client, and measures them across each step."""

    def __init__(self, lab: Laboratory) -> None:
        self._lab = lab
        self.dead: list[str] = []
        lab.connect_clients()
        self._sessions: dict[str, Session] = {}
        self._sources = lab.client_statuses()["c000"].virtual_addresses
        for source in self._sources:
            version = ip_network(source).version
            self._sessions |= {
                f"upload {version}": Session(source, is_down=False),
                f"download {version}": Session(source, is_down=True),
                f"idle {version}": Session(source, is_down=True, is_idle=True),
                f"udp {version}": Session(source, is_down=True, is_udp=True),
            }
        self._pings = lab.ping_clients()
        self._steps: dict[str, tuple[int, int]] = {}
        self._resumed: dict[str, list[str]] = {}
        self._wait_replicated()

    def cut(self, name: str) -> None:
        self._lab.power_cut(name)
        self.dead.append(name)

    def step(self, name: str, action: Callable[[], object]) -> None:
        self._wait_replicated()
        began_ns, activations = time.time_ns(), self._activations()
        action()
        wait_until(lambda: self._activations() > activations, timeout_s=_TIMEOUT_S, what="a new owner")
        self._lab.wait_until_receiving(["c000"], timeout_s=_TIMEOUT_S)
        moved_ns = time.time_ns()
        for kind, session in self._sessions.items():
            if kind.startswith("idle"):
                session.speak()

        def resumed() -> list[str]:
            return [kind for kind, session in self._sessions.items() if session.has_data_since(moved_ns)]

        with contextlib.suppress(TimeoutError):
            wait_until(lambda: len(resumed()) == len(self._sessions), timeout_s=10, what="data")
        self._steps[name], self._resumed[name] = (began_ns, time.time_ns()), resumed()
        self._lab.timeline.note("lab", f"after the {name}, data flows in: {', '.join(resumed())}")

    def findings(self) -> dict[str, Any]:
        pings = self._pings.stop()
        stalls = {
            step: {
                "tunnel": round(max(log.silence_s(*times) for log in pings.values()), 3),
                **{kind: each.stall_s(*times) for kind, each in self._sessions.items() if "idle" not in kind},
            }
            for step, times in self._steps.items()
        }
        found = {
            "figures": f"stalls in seconds: {stalls}",
            "stalls_s": stalls,
            "sessions": list(self._sessions),
            "resumed": self._resumed,
            "errors": {kind: each.error for kind, each in self._sessions.items() if each.error},
            "seen_as": sorted({each.seen_as[0] for each in self._sessions.values()}),
            "losses": [
                f"{name}: {report.event}"
                for name, node in self._lab.nodes.items()
                for report in node.reports()
                if report.event.startswith(("connections-", "connection-tracking"))
            ],
        }
        print(found)
        for session in self._sessions.values():
            session.close()
        return found

    def _activations(self) -> int:
        return sum(node.count_logged("client-activated") for node in self._lab.nodes.values())

    def _wait_replicated(self) -> None:
        """Wait until a replica has all sessions and pings, and is ready."""
        node = next(node for name, node in self._lab.nodes.items() if name not in self.dead)
        wanted = len(self._sessions) + len(self._sources)

        def is_ready() -> bool:
            # Under QEMU, a process for each question would take most of the scenario's time.
            (client,), _ = find(node.configuration, "c000")
            counts = {name: each.count for name, each in client.connections.items()}
            ready = [copy.gateway for copy in client.copies if copy.usable]
            return bool(client.taker) and all(counts.get(name, 0) >= wanted for name in ready)

        wait_until(
            is_ready, timeout_s=_TIMEOUT_S, what="the replicas to have the connections", interval_s=0.5
        )


def _entries(name: str) -> list[str]:
    """The entries of a gateway's kernel that have a NAT address."""
    listed = _run(name, ["cat", "/proc/net/nf_conntrack"]).splitlines()
    return [line for line in listed if NAT_ADDRESSES[4] in line and " src=10.99." in line]


def _move_server_outside() -> None:
    """Have gateways reach the server through the router, and give their LAN a subnet for NAT addresses."""
    topology.change_server(
        [
            f"link add wan type veth peer name to-server netns {topology.ROUTER}",
            "link set wan up",
            "address add 10.0.8.2/24 dev wan",
            "address add 2001:db8:8::2/64 dev wan nodad",
        ]
    )
    commands = (
        "address add 10.0.10.1/24 dev lan",
        "address add 2001:db8:10::1/64 dev lan nodad",
        "link set to-server up",
        "address add 10.0.8.1/24 dev to-server",
        "address add 2001:db8:8::1/64 dev to-server nodad",
        f"route add {topology.SERVER_ADDRESS} via 10.0.8.2",
        f"route add {topology.SERVER_ADDRESS_6} via 2001:db8:8::2",
    )
    _run(topology.ROUTER, ["sh", "-ec", "\n".join(f"ip {each}" for each in commands)])
    topology.change_server(
        [f"route add {NAT_ADDRESSES[4]} via 10.0.8.1", f"route add {NAT_ADDRESSES[6]} via 2001:db8:8::1"]
    )
    for number, gateway in enumerate(topology.GATEWAYS, start=11):
        _run(gateway.name, ["ip", "address", "add", f"10.0.10.{number}/24", "dev", gateway.wan])
        _run(gateway.name, ["ip", "address", "add", f"2001:db8:10::{number}/64", "dev", gateway.wan, "nodad"])
        _route_to_server(gateway.name)


def _route_to_server(name: str) -> None:
    gateway = topology.GATEWAY[name]
    for server, router in (
        (topology.SERVER_ADDRESS, gateway.router_address),
        (topology.SERVER_ADDRESS_6, gateway.router_address_6),
    ):
        _run(name, ["ip", "route", "replace", server, "via", router])


def _iptables(name: str, version: int, *, has_nat: bool) -> None:
    program = "iptables-legacy-restore" if version == 4 else "ip6tables-legacy-restore"
    pool = _A.pool if version == 4 else _A.pool_6
    rules = """*filter
:FORWARD DROP
-A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
-A FORWARD -m policy --dir in --pol ipsec -m conntrack --ctstate NEW -j ACCEPT
COMMIT
"""
    if has_nat:
        rules += f"""*nat
-A POSTROUTING -s {pool} -o wan -j SNAT --to-source {NAT_ADDRESSES[version]} --random-fully
COMMIT
"""
    _load(name, [program], rules)


def _nftables(name: str, version: int, *, has_nat: bool) -> None:
    family, pool = ("ip", _A.pool) if version == 4 else ("ip6", _A.pool_6)
    nat = (
        f"{family} saddr {pool} oifname wan snat to {NAT_ADDRESSES[version]} fully-random" if has_nat else ""
    )
    rules = f"""table {family} vpn {{
    chain forward {{
        type filter hook forward priority filter; policy drop;
        ct state established,related accept
        meta ipsec exists ct state new accept
    }}
    chain postrouting {{
        type nat hook postrouting priority srcnat;
        {nat}
    }}
}}
"""
    _load(name, ["nft", "-f", "-"], rules)


def _load(name: str, command: list[str], rules: str) -> None:
    """Load rules, and stop the kernel from picking up TCP connections in the middle."""
    subprocess.run(["ip", "netns", "exec", name, *command], input=rules, text=True, check=True)
    _run(name, ["sh", "-c", "echo 0 > /proc/sys/net/netfilter/nf_conntrack_tcp_loose"])
