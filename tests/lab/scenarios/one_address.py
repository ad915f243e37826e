"""All gateways are active on one public address."""

import json
import os
import random
import re
import signal
import socket
import time
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import Authentication, ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.one_address import CLIENTS, PUBLIC, SERVICE, STRANGER, TABLE, OneAddress, shell
from tests.lab.strongswan import CHILD

_FLOOD_S, _FLOOD_A_SECOND = 3, 5_000


@contextmanager
def _mesh(results, authentication=Authentication.SHARED_KEY, *, is_public=True):
    kind = ClientKind(service="lan", authentication=authentication)
    with Laboratory(results, clients=0, bystanders=0, newcomers=CLIENTS + 1, kind=kind) as lab:
        yield OneAddress(lab, is_public=is_public)


def _causes(mesh, name="a"):
    reasons = json.loads(mesh.lab.nodes[name].command("status", "--json", timeout_s=60).stdout)["health"][
        "reasons"
    ]
    return [f"{','.join(each['gateways'])}: {each['cause']}" for each in reasons]


def _limited(mesh):
    return {
        name: len(each.status()["steering"]["limited"])
        for name, each in mesh.lab.nodes.items()
        if each.running()
    }


def _moves(mesh):
    def connect():
        mesh.spare.request("initiate", child=CHILD, timeout="8000")
        return mesh.ping(mesh.spare.name, topology.SERVER_ADDRESS)

    mesh.step("power cut", lambda: bool(mesh.lab.power_cut("a")), 8)
    mesh.step("new client", connect, 0)
    mesh.step("boot", lambda: mesh.boot("a"), 8)
    mesh.step("failback", mesh.fail_back, 4)
    mesh.step("drain", lambda: mesh.command("b", "drain", "--wait"), 3)
    mesh.step("undrain", lambda: mesh.command("b", "undrain"), 5)
    mesh.step("failback after the drain", mesh.fail_back, 4)


def _rekeys(mesh, when=""):
    mesh.step(f"CHILD_SA rekey{when}", mesh.rekey, 0.5)
    mesh.step(f"IKE_SA rekey{when}", lambda: mesh.rekey(ike=True), 0.5)


def one_address(results: Path) -> dict[str, Any]:
    """Clients with certificates rekey, roam, fragment and sleep, through failovers and planned moves."""
    with _mesh(results, Authentication.CERTIFICATE) as mesh:

        def flap():
            for names in ("ab", "c", "cba", "bc", "abc"):
                mesh.route(names)
                time.sleep(0.5)

        def large_pings():
            return [
                mesh.ping(each.name, topology.SERVER_ADDRESS, "-s 3000 -M dont") for each in mesh.clients[:6]
            ]

        def narrow_path():
            networks = ("10.1.0.0/16", "203.0.0.0/16")
            topology._ip("router", [f"route replace {each} via 10.0.8.2 mtu lock 1300" for each in networks])
            script = "ping -n -c4 -i0.1 -W0.2 -s 1350 -M do {0} >/dev/null 2>&1 || ip route get {0}"
            addresses = [each.status().virtual_address for each in mesh.clients]
            return sum("mtu" in shell("server", script.format(each)) for each in addresses)

        mesh.step("steady", lambda: [_limited(mesh), _causes(mesh)], 1)
        _rekeys(mesh)
        mesh.step("CHILD_SA rekey by gateways", lambda: mesh.rekey(by_gateways=True), 0.5)
        mesh.step("IKE_SA rekey by gateways", lambda: mesh.rekey(ike=True, by_gateways=True), 0.5)
        mesh.step("roaming", lambda: mesh.roam(mesh.clients[:6]), 4)
        mesh.step("NAT rebinding", mesh.rebind, 3)
        mesh.step("changes of next hops", flap, 1)
        mesh.step("fragments", large_pings, 0)
        mesh.step("path MTU", narrow_path, 0)
        _moves(mesh)
        shown = {each: mesh.command("a", each) for each in ("status", "addresses", "doctor")}
        shown["verify"] = mesh.command("a", "verify", topology.SERVER_ADDRESS)
        print(*shown.values())
        addresses = [each.status().virtual_address for each in mesh.clients]
        os.kill(mesh.pinger.pid, signal.SIGSTOP)
        time.sleep(3)
        mesh.lab.power_cut("c")
        time.sleep(25)
        idle = [mesh.ping("server", each) for each in addresses]
        return {**mesh.findings(), "shown": shown, "reached_after_idle_cut": idle}


def one_address_control(results: Path) -> dict[str, Any]:
    """The same moves, and three partitions, with an address for each gateway."""
    with _mesh(results, Authentication.CERTIFICATE, is_public=False) as mesh:
        _moves(mesh)
        _partitions(mesh, 3)
        return mesh.findings()


def _flood(mesh):
    """Send unknown SPIs to the public address, and return how many copies each gateway has sent a second."""
    counter = f"OUTPUT -p udp -s {STRANGER} -j ACCEPT"
    for name in SERVICE:
        shell(name, f"iptables-legacy -I {counter}")
    senders = [socket_in("isp", lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) for _ in range(50)]
    began_s = time.monotonic()
    for number in range(_FLOOD_S * _FLOOD_A_SECOND // len(senders)):
        for each in senders:
            each.sendto(random.randbytes(40), (PUBLIC, 4500))
        time.sleep(max(0, began_s + (number + 1) * len(senders) / _FLOOD_A_SECOND - time.monotonic()))
    took_s = time.monotonic() - began_s
    listed = [shell(name, f"iptables-legacy -nvxL OUTPUT; iptables-legacy -D {counter}") for name in SERVICE]
    return [round(int(re.search(r"(\d+) +\d+ ACCEPT", each)[1]) / took_s) for each in listed]


def one_address_stopped(results: Path) -> dict[str, Any]:
    """Clients with EAP rekey and roam while gossipsa is stopped, and a stranger floods the address."""
    with _mesh(results, Authentication.EAP_MSCHAPV2) as mesh:
        nodes = mesh.lab.nodes
        mesh.step("flood", lambda: _flood(mesh), 1)
        mesh.step("gossipsa stops on c", nodes["c"].stop, 3)
        mesh.step("limits with c stopped", lambda: _limited(mesh), 0.2)
        _rekeys(mesh, " with c stopped")
        mesh.step("roaming with c stopped", lambda: mesh.roam(mesh.clients[:6]), 5)
        mesh.step("gossipsa starts on c", nodes["c"].start, 15)
        mesh.step("gossipsa is killed on b", lambda: (nodes["b"].kill(), nodes["b"].start()), 10)
        mesh.step("all stop", lambda: [each.stop() for each in nodes.values()], 3)
        _rekeys(mesh, " with all stopped")
        mesh.step("flood with all stopped", lambda: _flood(mesh), 1)
        mesh.step("all start", lambda: [each.start() for each in nodes.values()], 25)
        mesh.step("limits at the end", lambda: _limited(mesh), 0.2)
        return mesh.findings()


def one_address_faults(results: Path) -> dict[str, Any]:
    """Gateways lose their rules, or stop forwarding."""
    with _mesh(results) as mesh:

        def fault(title, names, strike, repair):
            def strike_and_ask():
                for name in names:
                    shell(name, strike)
                time.sleep(6)
                return _causes(mesh, names[0])

            mesh.step(title, strike_and_ask, 1)
            for name in names if repair else ():
                shell(name, repair)
            if repair:
                mesh.step(f"{title}: repaired", lambda: None, 14)
                mesh.step(f"{title}: failback", mesh.fail_back, 4)

        rule = "iptables-legacy {} FORWARD -i wan -o wan -j DROP"
        forwarding = "echo {} > /proc/sys/net/ipv4/conf/wan/forwarding"
        fault("deleted rules", "b", "nft flush ruleset", "")
        fault("emptied chain", "c", f"nft flush chain {TABLE} leaving", "")
        fault("emptied set", "a", f"nft flush set {TABLE} esp-{SERVICE['b']}", "")
        fault("filtered forwarding", "b", rule.format("-I"), rule.format("-D"))
        fault("forwarding off", "c", forwarding.format(0), forwarding.format(1))
        output = "iptables-legacy {} OUTPUT -o wan -p udp -m addrtype ! --src-type LOCAL -j DROP"
        fault("filtered copies", "a", output.format("-I"), output.format("-D"))
        fault("all filter", "abc", rule.format("-I"), rule.format("-D"))
        return mesh.findings()


def one_address_settings(results: Path) -> dict[str, Any]:
    """An operator gives one gateway a wrong public address, then none, and then turns the feature off."""
    with _mesh(results) as mesh:
        nodes, line = mesh.lab.nodes, f'public = "{PUBLIC}"\n'
        texts = {name: each.configuration.read_text() for name, each in nodes.items()}

        def restart(name, setting, wait_s=12):
            nodes[name].configuration.write_text(texts[name].replace(line, setting))
            nodes[name].stop()
            nodes[name].start()
            time.sleep(wait_s)
            return _causes(mesh, name)

        def with_rules():
            return [name for name in nodes if "steering" in shell(name, "nft list tables")]

        for title, setting in (("typo", 'public = "198.51.100.10"\n'), ("missing", "")):
            mesh.step(title, lambda setting=setting: restart("b", setting), 1)
            mesh.step(f"{title}: rekey", mesh.rekey, 1)
            mesh.step(f"{title}: repaired", lambda: restart("b", line, 20), 1)
            mesh.step(f"{title}: failback", mesh.fail_back, 4)
        mesh.step("off on two", lambda: (restart("a", ""), restart("b", ""), with_rules())[2], 1)
        found = mesh.findings()
        restart("c", "", 15)
        found["off"] = [with_rules(), [each.status()["tracked"] for each in nodes.values()]]
        restart("a", line)
        found["on at one"] = [with_rules(), _causes(mesh)]
        restart("b", line, 3)
        restart("c", line, 20)
        found["on"] = [with_rules(), _causes(mesh)]
        return found


def _partitions(mesh, count, *, is_split=False):
    hardware = {name: shell(name, "cat /sys/class/net/wan/address").strip() for name in SERVICE}

    def filter_between(name, action):
        # The mesh passes the router. The switch drops the frames that go directly.
        (topology.part if action == "-A" else topology.join)(topology.GATEWAY[name])
        pairs = [pair for other in SERVICE.keys() - {name} for pair in ((name, other), (other, name))]
        rules = [
            f"filter add dev {topology.towards(to)} egress u32 match ether src {hardware[by]} action drop"
            for by, to in pairs
        ]
        change = "add" if action == "-A" else "delete"
        ports = [f"qdisc {change} dev {topology.towards(each)} clsact" for each in SERVICE]
        topology._batch("tc -n router", [*ports, *(rules if action == "-A" else ())])
        if is_split and action == "-A":
            # Both sides announce the isolated gateway's address during their takeovers.
            entry = f"{SERVICE[name]} dev {topology._LAN}"
            for side in (name, min(SERVICE.keys() - {name})) * 35:
                topology._ip("router", [f"neighbour replace {entry} lladdr {hardware[side]} nud stale"])
                time.sleep(0.04)

    def next_hops():
        """The gateways to which the router and the server send, by service address."""
        inner = {shell(name, "cat /sys/class/net/lan/address").strip(): name for name in SERVICE}
        names = inner | {address: name for name, address in hardware.items()}
        listed = shell("router", "ip -4 neighbour") + shell("server", "ip -4 neighbour")
        found = sorted(re.findall(r"(\S+\.10[1-3]) dev \S+ lladdr (\S+)", listed))
        return "".join(names[each] for _, each in found)

    for number in range(count):
        name = "cab"[number % 3]
        mesh.step(f"partition {number}", lambda name=name: filter_between(name, "-A"), 12)
        mesh.step(f"end {number}", lambda name=name: (next_hops(), filter_between(name, "-D"))[0], 12)
        mesh.step(f"failback {number}", mesh.fail_back, 6)


def one_address_partitions(results: Path) -> dict[str, Any]:
    """Ten times, one gateway and the other two do not reach each other. The router reaches all."""
    with _mesh(results) as mesh:
        _partitions(mesh, 10)
        return mesh.findings()


def one_address_split_router(results: Path) -> dict[str, Any]:
    """In three partitions, a next hop keeps changing sides, so responses reach the wrong one."""
    with _mesh(results) as mesh:
        _partitions(mesh, 3, is_split=True)
        return mesh.findings()
