"""Three gateways on one public address, behind a router that hashes ports too.

::

    nine clients -- isp ==20 ms== router -- LAN -- a, b, c -- inner LAN -- server

Each client has a host of its own, and every second one is behind a NAT. Without a public address, the same
clients connect to the service addresses, as a control.
"""

import itertools
import os
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections import Counter
from contextlib import suppress
from types import SimpleNamespace

from tests.lab import topology
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.laboratory import statuses
from tests.lab.namespaces import socket_in
from tests.lab.scenarios.active_pools import _one_pool_for_each_address
from tests.lab.strongswan import CHILD, client_charon
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until

PUBLIC = "198.51.100.100"
STRANGER = "10.0.8.2"
"""The provider's own address, which floods come from."""
CLIENTS = 9
SERVICE = {name: topology.GATEWAY[name].service(4) for name in "abc"}
TABLE = "ip gossipsa-steering"
_NEXT_HOP = {name: f"192.168.7.10{number}" for number, name in enumerate("abc", start=1)}
_INTERVAL_S = 0.05
_NOTABLE = re.compile("astray|reclaim|unserved|(?<!check-)failed|lost|held|steering|track-|unreachable")


def shell(namespace, script):
    done = subprocess.run(
        ["ip", "netns", "exec", namespace, "sh", "-ec", script], capture_output=True, text=True, check=False
    )
    assert not done.returncode, (namespace, script, done.stderr)
    return done.stdout


def hashed_to(address):
    """The home of the service address that gets a handshake: the kernel's jhash, with seed 1."""
    mask = 0xFFFF_FFFF
    state = [(0xDEADBEEF + 4 + 1) & mask] * 3
    state[0] = (state[0] + int.from_bytes(socket.inet_aton(address), "little")) & mask
    for to, other, bits in (
        (2, 1, 14),
        (0, 2, 11),
        (1, 0, 25),
        (2, 1, 16),
        (0, 2, 4),
        (1, 0, 14),
        (2, 1, 24),
    ):
        rotated = (state[other] << bits | state[other] >> (32 - bits)) & mask
        state[to] = ((state[to] ^ state[other]) - rotated) & mask
    return "abc"[state[2] * 3 >> 32]


def _edit(file, pattern, new):
    text, count = re.subn(pattern, new, file.read_text())
    assert count, (file, pattern)
    file.write_text(text)


class Client:
    """A host with one connection. Its first address hashes to its `home`."""

    def __init__(self, lab, number, *, is_public):
        connection = lab.newcomers[number]
        self.name, self.number, self.home = connection.name, number, "abc"[number % 3]
        self.has_nat, self.has_mobike = number % 2 == 1, number < 6
        self.network, self.ports = f"10.1.{number}", "20000-20999"
        self.host = 1
        self.choose_address(at_home=True)
        host = SimpleNamespace(name=self.name)
        self.charon = client_charon(
            host, lab.scratch, clients=[connection], kind=lab.kind, authority=lab.authority
        )
        settings, swanctl = (
            self.charon.directory / "strongswan.conf",
            self.charon.swanctl_directory / "swanctl.conf",
        )
        _edit(settings, "install_routes = no", "install_routes = yes")
        _edit(swanctl, r"remote_addrs = \S+", f"remote_addrs = {PUBLIC if is_public else SERVICE[self.home]}")
        _edit(swanctl, "mobike = yes", f"mobike = {'yes' if self.has_mobike else 'no'}")

    @property
    def outside(self):
        """The address that the gateways see."""
        return f"203.0.{self.number}.{self.host}" if self.has_nat else f"{self.network}.{self.host}"

    def choose_address(self, *, at_home):
        self.host += 1
        while (hashed_to(self.outside) == self.home) != at_home:
            self.host += 1

    def request(self, command, **arguments):
        with self.charon.vici() as vici, suppress(ViciError):
            vici.request(command, {"ike": self.name, **arguments})

    def status(self):
        return statuses(self.charon).get(self.name)

    def logins(self):
        return self.charon.log.read_text().count(" established between ")


class Pinger:
    """One process that pings the server from every client, and logs each request and reply."""

    def __init__(self, clients, log):
        self._log, self._read = log, 0
        self._sent, self._replies = {}, Counter()
        log.touch()
        kind = (socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP)
        sockets = [socket_in(each.name, lambda: socket.socket(*kind)) for each in clients]
        sys.stdout.flush()
        self.pid = os.fork()
        if not self.pid:
            try:
                self._ping(sockets)
            finally:
                os._exit(1)

    def _ping(self, sockets):
        output, due_s = self._log.open("ab", buffering=0), time.monotonic()
        for number in itertools.count(1):
            lines = []
            for each in select.select(sockets, [], [], 0)[0]:
                with suppress(OSError):
                    while reply := each.recv(99):
                        lines.append(f"r {sockets.index(each)} {struct.unpack_from('!H', reply, 6)[0]}\n")
            for each in sockets:
                with suppress(OSError):
                    each.sendto(struct.pack("!BBHHH", 8, 0, 0, 0, number), (topology.SERVER_ADDRESS, 0))
            output.write(("".join(lines) + f"s {number} {time.time()}\n").encode())
            due_s = max(due_s + _INTERVAL_S, time.monotonic())
            time.sleep(max(due_s - time.monotonic(), 0))

    def between(self, start_s, end_s):
        """Return each client's longest outage, and the number of pings that were answered twice."""
        with self._log.open("rb") as file:
            file.seek(self._read)
            text = file.read().rpartition(b"\n")[0]
        self._read += len(text) + 1
        for kind, first, second in map(bytes.split, text.splitlines()):
            if kind == b"s":
                self._sent[int(first)] = float(second)
            else:
                self._replies[int(first), int(second)] += 1
        numbers = [number for number, at_s in self._sent.items() if start_s <= at_s < end_s]
        assert numbers
        replies = [[self._replies[client, number] for number in numbers] for client in range(CLIENTS)]
        lost = [[len([*run]) for count, run in itertools.groupby(each) if not count] for each in replies]
        outages_s = [round(max(each, default=0) * _INTERVAL_S, 2) for each in lost]
        return outages_s, sum(count > 1 for each in replies for count in each)


class OneAddress:
    """Builds the network in a `Laboratory` with `CLIENTS + 1` newcomers, and connects all but the `spare`."""

    def __init__(self, lab, *, is_public=True):
        self.lab, self._is_public, self.steps = lab, is_public, {}
        lab.inner_routes.close()
        lab.inner_routes = SimpleNamespace(lose=lambda name: None, close=lambda: None)
        self._everyone = [Client(lab, number, is_public=is_public) for number in range(CLIENTS + 1)]
        *self.clients, self.spare = self._everyone
        self._build()
        self._start()

    def _build(self):
        ip = topology._ip
        topology.put_gateways_in_one_rack(clients=())
        ip("", [f"netns add {name}" for name in ("isp", *(each.name for each in self._everyone))])
        with topology._at_once():
            topology._prepare_namespace("isp")
            topology._set("isp", {"ipv4/ip_forward": 1})
            ip("", ["link add wan netns isp type veth peer name to-isp netns router"])
            ip("isp", [f"address add {STRANGER}/24 dev wan", "link set wan up"])
            ip("isp", [f"route add {PUBLIC if self._is_public else '10.0.9.100/30'} via 10.0.8.1"])
            ip("router", ["address add 10.0.8.1/24 dev to-isp", "link set to-isp up"])
            ip("router", [f"route add {each} via 10.0.8.2" for each in ("10.1.0.0/16", "203.0.0.0/16")])
            topology._delay("isp", "wan")
            topology._delay("router", "to-isp")
            for each in self._everyone:
                name, network = each.name, each.network
                topology._prepare_namespace(name)
                topology._set(name, {"ipv4/ping_group_range": "0 0", "ipv6/conf/default/disable_ipv6": 1})
                ip("", [f"link add wan netns {name} type veth peer name to-{name} netns isp"])
                ip("isp", [f"address add {network}.1/24 dev to-{name}", f"link set to-{name} up"])
                ip(name, [f"address add {network}.{each.host}/24 dev wan", "link set wan up"])
                ip(name, [f"route add default via {network}.1"])
            ip("server", ["link add inner type bridge", "link set inner up"])
            for name in SERVICE:
                ip("server", [f"route flush dev to-{name}", f"link set to-{name} master inner"])
            ip("server", [f"address add {topology.SERVER_ADDRESS}/24 dev inner"])
            ip(
                "server",
                [f"route add {topology.GATEWAY[name].pool} via {_NEXT_HOP[name]}" for name in SERVICE],
            )
        self.translate()
        topology._set("router", {"ipv4/fib_multipath_hash_policy": 1})
        self.route("abc")
        swanctl = _one_pool_for_each_address(
            (self.lab.gateways["a"].swanctl_directory / "swanctl.conf").read_text()
        )
        for name, charon in self.lab.gateways.items():
            (charon.swanctl_directory / "swanctl.conf").write_text(swanctl)
            _edit(charon.directory / "strongswan.conf", "marks = .*", "")
            topology._set(name, {"ipv4/conf/wan/rp_filter": 1})

    def _start(self):
        time.sleep(3)
        charons = [*self.lab.gateways.values(), *(each.charon for each in self._everyone)]
        for charon in charons:
            charon.start()
        for charon in charons:
            charon.wait_ready()
        linked = "".join(f'"{SERVICE[name]}" = ["{_NEXT_HOP[name]}"]\n' for name in SERVICE)
        self.lab.start_gossipsa(
            ike="reserve_leases = true\n",
            addresses=f'public = "{PUBLIC}"\n' * self._is_public,
            more=f"[addresses.linked]\n{linked}",
        )
        time.sleep(8)
        self._capture = Capture("isp", "wan", self.lab.scratch / "isp.pcap")
        for each in self.clients:
            each.request("initiate", child=CHILD, timeout="-1")
        wait_until(
            lambda: all(each.status() for each in self.clients), timeout_s=20, what="clients", interval_s=1
        )
        self._pools = ["abc"[int(each.status().virtual_address.split(".")[2]) - 1] for each in self.clients]
        time.sleep(3)
        self.pinger = Pinger(self.clients, self.lab.scratch / "pings")
        time.sleep(1)

    def findings(self):
        os.kill(self.pinger.pid, signal.SIGKILL)
        packets = self._capture.stop()
        sources = {each.source for each in (*packets.esp, *packets.ike)} - {STRANGER}
        return {
            "steps": self.steps,
            "pools": self._pools,
            "logins": [each.logins() for each in self.clients],
            "connected": sum(bool(each.status()) for each in self.clients),
            "repeated_numbers": repeated_sequence_numbers(packets.esp),
            "gateway_sources": sorted(each for each in sources if not each.startswith(("10.1.", "203."))),
        }

    def step(self, title, action, wait_s):
        """Do something, wait, and record what the clients have lost and what the action has returned."""
        start_s = time.time()
        result = action()
        time.sleep(wait_s)
        end_s = time.time()
        time.sleep(0.4)
        outages_s, twice = self.pinger.between(start_s, end_s)
        events = Counter(
            f"{name}:{each.event}"
            for name, node in self.lab.nodes.items()
            for each in node.reports()
            if each.wall_ns >= start_s * 1e9 and _NOTABLE.search(each.event)
        )
        self.steps[title] = {"outages_s": outages_s, "twice": twice, "events": events, "result": result}
        self.steps[title]["holders"] = self.holders()
        print(f"{start_s:.1f} {title}: {self.steps[title]}", flush=True)

    def holders(self):
        """For each service address, the gateways that have it."""
        listed = {name: shell(name, "ip -o address show up") for name in SERVICE}
        return ["".join(name for name in SERVICE if f" {each}/" in listed[name]) for each in SERVICE.values()]

    def command(self, name, *words):
        done = self.lab.nodes[name].command(*words, timeout_s=90)
        return done.stdout + done.stderr

    def route(self, names):
        """The router's only configuration."""
        next_hops = " ".join(f"nexthop via {SERVICE[each]}" for each in names)
        topology._ip("router", [f"route replace {PUBLIC} {next_hops}"])

    def translate(self):
        rules = [
            f"-A POSTROUTING -s {each.network}.0/24 -o wan -p udp -j SNAT --to {each.outside}:{each.ports}\n"
            for each in self._everyone
            if each.has_nat
        ]
        shell("isp", f"iptables-legacy-restore <<END\n*nat\n{''.join(rules)}COMMIT\nEND")

    def roam(self, clients):
        """Give clients addresses that hash to other gateways."""
        for each in clients:
            each.choose_address(at_home=False)
        self.translate()
        for each in clients:
            change = [
                f"address flush to {each.network}.0/24",
                f"address add {each.network}.{each.host}/24 dev wan",
            ]
            topology._ip(each.name, [*change, f"route replace default via {each.network}.1"])

    def rebind(self):
        """The NAT forgets its bindings, and takes other ports and addresses."""
        for each in self.clients:
            if each.has_nat:
                each.ports = "30000-30999" if each.ports.startswith("2") else "20000-20999"
                each.choose_address(at_home=False)
        self.translate()
        with socket_in("isp", lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)) as link:
            # IPCTNL_MSG_CT_DELETE without attributes, with an acknowledgement.
            link.send(struct.pack("=IHHIIBBH", 20, 1 << 8 | 2, 5, 0, 0, socket.AF_INET, 0, 0))
            assert struct.unpack_from("=i", link.recv(999), 16)[0] == 0

    def rekey(self, *, ike=False, by_gateways=False):
        """Rekey all clients, and return how many have new SPIs."""
        before, child = [each.status() for each in self.clients], {} if ike else {"child": CHILD}
        for each in () if by_gateways else self.clients:
            each.request("rekey", **child)
        for charon in self.lab.gateways.values() if by_gateways else ():
            for name in {name for name, _ in charon.sas() if name.startswith("at-")}:
                with charon.vici() as vici:
                    vici.request("rekey", {"ike": name, **child})
        time.sleep(1.5)
        spis = "ike_spis" if ike else "child_spis"
        pairs = zip(before, (each.status() for each in self.clients), strict=True)
        return sum(bool(old and new and getattr(old, spis) != getattr(new, spis)) for old, new in pairs)

    def ping(self, namespace, target, options=""):
        """Return how many of five pings are answered."""
        said = shell(namespace, f"ping -n -c5 -i0.2 -W1 {options} {target} || true")
        return int(re.search(r"(\d+) received", said)[1])

    def fail_back(self):
        for (name, address), holder in zip(SERVICE.items(), self.holders(), strict=True):
            if holder != name:
                self.command(holder[0], "addresses", "move", address, "--to", name)

    def boot(self, name):
        """Return the tables that the gateway has before gossipsa starts."""
        for address in (SERVICE[name], _NEXT_HOP[name]):
            topology.remove_address(topology.GATEWAY[name], address)
        shell(name, "nft flush ruleset")
        self.command(name, "run", "--guards-only")
        tables = shell(name, "nft list tables")
        self.lab.power_on(name)
        return tables
