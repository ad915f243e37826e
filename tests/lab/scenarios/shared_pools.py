"""Two gateways have the same ordinary pool."""

import json
import os
import re
import socket
import stat
import subprocess
import time
from contextlib import chdir, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gossipsa_node import filter_mesh
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.strongswan import CHILD
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until
from tests.releases.earlier_release import LATEST, ROOT

_RESERVES = "reserve_leases = true\n"
_DHCP_RELEASE = bytes([99, 130, 83, 99, 53, 1, 7])


def _edit(file, pattern, new):
    text, count = re.subn(pattern, new, file.read_text(), count=1)
    assert count, f"{file} lacks {pattern}"
    file.write_text(text)


class _Pair:
    def __init__(self, lab, addresses=""):
        self.lab, self.steps, self._waiting = lab, {}, iter(lab.newcomers)
        for name in "ab" if addresses else ():
            _edit(self.swanctl(name), r"leases \{ addrs = \S+", f"leases {{ addrs = {addresses}")
            _edit(self.settings(name), r"marks = .*", "")

    def swanctl(self, name):
        return self.lab.gateways[name].swanctl_directory / "swanctl.conf"

    def settings(self, name):
        return self.lab.gateways[name].directory / "strongswan.conf"

    def start(self, ike=_RESERVES):
        self.lab.start_gateways()
        self.lab.gateways["c"].kill()
        self.lab.start_gossipsa(replicas=1, without=["c"], ike=ike)

    def cli(self, name, *words):
        return self.lab.nodes[name].command(*words, timeout_s=60).stdout

    def leases(self):
        return {name: each.virtual_address for name, each in self.lab.client_statuses().items()}

    def drain(self, name):
        self.cli(name, "drain", "--wait")
        self.cli(name, "undrain")

    def step(self, what, newcomers=0, *, via=""):
        new = [self.lab.connect_newcomer(next(self._waiting).name) for _ in range(newcomers)]
        found = {"new": new, "leases": self.leases()}
        if via:
            hop = f"via {topology.GATEWAY[via].inner_address} dev {topology.towards(via)}"
            topology.change_server([f"route replace 10.99.1.0/24 {hop} src {topology.SERVER_ADDRESS}"])
            ping = ["ip", "netns", "exec", "server", "busybox", "ping", "-c1", "-W1"]
            found["silent"] = [
                name
                for name, address in found["leases"].items()
                if all(
                    subprocess.run([*ping, address], capture_output=True, check=False).returncode
                    for _ in range(5)
                )
            ]
        self.steps[what] = found
        print(what, new, flush=True)

    def restart(self, name, release=ROOT):
        """A crash leaves the next daemon less than a stop does."""
        time.sleep(3)
        self.lab.nodes[name].kill()
        with chdir(release):
            self.lab.nodes[name].start()
        wait_until(lambda: self.lab.nodes[name].sees_all_members(["c"]), timeout_s=60, what="the mesh")
        self.lab.wait_replicated(copies=1)
        time.sleep(3)

    def move(self, old, new):
        """Move both addresses. A drain would wait for the disk."""
        for name in "ab":
            request = {
                "op": "address",
                "action": "move",
                "to": new,
                "address": str(topology.GATEWAY[name].service(4)),
            }
            ask_daemon(admin_socket(self.lab.nodes[old].configuration), request)
            self.lab.wait_until_held(name, by=new, timeout_s=20)
        time.sleep(3)

    def disconnect_all(self):
        with self.lab.client_host.vici() as vici:
            for name in self.leases():
                vici.request("terminate", {"ike": name})
        time.sleep(8)

    def fill(self):
        """Connect new clients until one is refused. Returns the addresses in use."""
        while self.lab.connect_newcomer(next(self._waiting).name):
            time.sleep(1)
        return sorted(self.leases().values())

    def findings(self, **more):
        logs = {name: self.lab.gateways[name].log.read_text() for name in "ab"}
        reports = [each for node in self.lab.nodes.values() for each in node.reports()]
        return {
            "steps": self.steps,
            "handshakes": {
                name: len(re.findall(r"gossipsa-leases\[\d+\] established", it)) for name, it in logs.items()
            },
            "failures": [
                str(each) for each in reports if each.event in ("addresses-not-kept", "request-failed")
            ],
            **more,
        }


def shared_pool(results: Path) -> dict[str, Any]:
    """A range of 20 fills up through a move, restarts of both daemons, a power cut and a reboot."""
    with Laboratory(results, clients=4, bystanders=0, newcomers=18, kind=ClientKind(service="lan")) as lab:
        pair = _Pair(lab, "10.99.1.10-10.99.1.29")
        pair.start()
        pair.drain("b")
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        pair.step("start", via="a")
        with lab.client_host.vici() as vici:
            vici.request("rekey", {"ike": "c000", "reauth": "yes"})
        time.sleep(3)
        pair.step("reauthenticated")
        pair.drain("a")
        pair.step("moved", 2, via="b")
        time.sleep(2)
        lab.nodes["b"].kill()
        pair.step("without gossipsa", 2)
        lab.nodes["b"].start()
        time.sleep(6)
        lab.gateways["b"].load_all()
        pair.step("gossipsa restarted", 1, via="b")
        lab.gateways["a"].kill()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        time.sleep(5)
        lab.power_cut("b")
        lab.wait_until_held("a", by="a", timeout_s=20)
        pair.step("power cut", 3, via="a")
        lab.power_on("b", without_power=["c"])
        time.sleep(4)
        pair.drain("a")
        for number in range(8):
            time.sleep(1)
            pair.step(f"filling {number}", 1)
        pair.step("full", 1, via="b")
        status = json.loads(pair.cli("b", "status", "--json"))
        for name in "ab":
            _edit(pair.swanctl(name), "pools = leases", "pools = leases, more")
            _edit(pair.swanctl(name), r"\npools \{", "\npools {\nmore { addrs = 10.99.1.64/26 }")
            lab.gateways[name].load_all()
        pair.step("pool added", 1, via="b")
        return pair.findings(pools=status["pools"])


def partitioned_pool(results: Path) -> dict[str, Any]:
    """Both gateways accept clients. A partition outlasts a share, and then one reboots."""
    with Laboratory(results, clients=2, bystanders=4, newcomers=12) as lab:
        pair = _Pair(lab, "10.99.1.10-10.99.1.21")
        pair.start()
        lab.connect_clients()
        time.sleep(4)
        filter_mesh(topology.GATEWAY["b"])
        # To a, the other gateway has then failed.
        topology.in_namespace(
            "b", f"iptables-legacy -A INPUT -s {topology.GATEWAY['a'].address} -j DROP".split()
        )
        time.sleep(3)
        lab.bystander_host.wait_ready()
        wait_until(lambda: len(lab.bystander_statuses()) == 4, timeout_s=30, what="the clients of b")

        def at_b():
            return {name: each.virtual_address for name, each in lab.bystander_statuses().items()}

        older = at_b()
        while set(older.values()).isdisjoint(pair.leases().values()):
            time.sleep(1)
            pair.step("partition", 1)
        younger = [name for name, address in pair.leases().items() if address in older.values()]
        topology.in_namespace("b", ["iptables-legacy", "-F"])
        wait_until(
            lambda: pair.leases().get(younger[0]) not in older.values(), timeout_s=60, what="the clash to end"
        )
        with lab.client_host.vici() as vici:
            for name in ("c001", "n000", "n001"):
                vici.request("terminate", {"ike": name})
        time.sleep(8)
        again = lab.connect_newcomer(younger[0])
        pair.step("healed")
        time.sleep(2)

        lab.power_cut("a")
        lab.wait_until_moved(pair.leases(), away_from="a", timeout_s=30)
        home = topology.GATEWAY["a"]
        topology.empty_kernel(home)
        topology.drop_unsealed(home)
        topology.mend(home)
        # As strongSwan's unit does.
        topology.in_namespace(
            "a", ["nft", "-f", str(lab.nodes["a"].configuration.parent / "state/lease-gate.nft")]
        )
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        with lab.client_host.vici() as vici, suppress(ViciError):
            vici.request("initiate", {"child": CHILD, "ike": "n000", "timeout": "1000"})
        was_delayed = "n000" not in pair.leases()
        lab.nodes["a"].start()
        wait_until(lambda: "n000" in pair.leases(), timeout_s=40, what="the early client")
        pair.step("rebooted")
        return pair.findings(older=older, older_after=at_b(), again=again, was_delayed=was_delayed)


def converted_pool(results: Path) -> dict[str, Any]:
    """A restored definition beside an ha pool, and then the conversion of docs/pools.md."""
    kind = ClientKind(service="lan")
    with Laboratory(results, clients=3, bystanders=0, newcomers=6, has_ha_pools=True, kind=kind) as lab:
        pair = _Pair(lab)
        pair.start(ike="")
        lab.wait_for_ha_pools()
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        pair.step("start")
        problems = []
        for name in "ba":
            pair.cli(name, "drain", "--wait")
            _edit(pair.swanctl(name), r"leases \{ addrs = \S+", "marks { addrs = 10.99.1.1-10.99.2.254")
            lab.gateways[name].load_all()
            time.sleep(7)
            problems.append(pair.cli(name, "status"))
            _edit(pair.settings(name), r"marks = .*", "")
            _edit(lab.nodes[name].configuration, r"address_pools = .*", _RESERVES)
            lab.nodes[name].stop()
            lab.nodes[name].start()
            lab.gateways[name].stop()
            lab.gateways[name].start()
            lab.gateways[name].wait_ready()
            time.sleep(8)
            pair.cli(name, "undrain")
            pair.step(f"{name} converted", 2)
        pair.drain("b")
        pair.step("moved back", 2)
        return pair.findings(problems=problems, status=pair.cli("a", "status"))


def pool_edges(results: Path) -> dict[str, Any]:
    """A fixed address inside a pool, a gateway without pools, and a charon whose VICI socket is elsewhere."""

    def is_closed(name):
        listing = ["ip", "netns", "exec", name, "nft", "list", "set", "inet", "gossipsa_leases", "closed"]
        return b"expires" in subprocess.run(listing, capture_output=True, check=False).stdout

    with Laboratory(results, clients=1, bystanders=0) as lab:
        pair, found = _Pair(lab, "10.99.1.10-10.99.1.29"), {}
        for name in "ab":
            _edit(pair.swanctl(name), "pools = leases", "pools = fixed")
            _edit(pair.swanctl(name), r"\npools \{", "\npools {\nfixed { addrs = 10.99.1.12 }")
        complete = pair.swanctl("b").read_text()
        pair.swanctl("b").write_text("")
        pair.start()
        found["closed_without_pools"] = any(time.sleep(0.5) or is_closed("b") for _ in range(10))
        pair.swanctl("b").write_text(complete)
        lab.gateways["b"].load_all()
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        pair.drain("a")
        with lab.gateways["a"].vici() as vici:
            found["fixed_leases"] = int(vici.request("get-pools")["fixed"]["online"])
        for name in "ab":
            lab.gateways[name].kill()
        _edit(pair.settings("a"), r"ha \{", "vici { socket = unix:///run/elsewhere }\nha {")
        lab.gateways["a"].start()
        time.sleep(25)
        return {**found, "closed_while_serving": is_closed("a"), "closed_while_down": is_closed("b")}


def renamed_pool(results: Path) -> dict[str, Any]:
    """A reload renames a pool that has both moved and local clients."""
    with Laboratory(results, clients=2, bystanders=0, newcomers=8, kind=ClientKind(service="lan")) as lab:
        pair = _Pair(lab, "10.99.1.10-10.99.1.29")
        pair.start()
        pair.drain("b")
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        pair.drain("a")
        pair.step("moved", 2)
        for name in "ab":
            _edit(pair.swanctl(name), "pools = leases", "pools = office")
            _edit(pair.swanctl(name), r"leases \{ addrs", "office { addrs")
            lab.gateways[name].load_all()
        time.sleep(3)
        pair.step("renamed", 6, via="b")
        return pair.findings()


@contextmanager
def _small_pool(results, release=ROOT):
    """Gateway a serves three clients from a pool of eight, and b has no address."""
    with Laboratory(results, clients=3, bystanders=0, newcomers=36, kind=ClientKind(service="lan")) as lab:
        pair = _Pair(lab, "10.99.1.10-10.99.1.17")
        with chdir(release):
            pair.start()
        pair.drain("b")
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        yield pair


def mixed_pool(results: Path) -> dict[str, Any]:
    """A gateway goes from the previous release to this one and back, with the leases of moved clients."""
    with _small_pool(results, LATEST.source()) as pair:
        filled = []
        for release in (ROOT, LATEST.source()):
            pair.move("a", "b")
            pair.restart("a", release)
            pair.disconnect_all()
            pair.move("b", "a")
            filled.append(pair.fill())
        return pair.findings(filled=filled)


mixed_pool.roots = (SimpleNamespace(path=LATEST.directory, make=LATEST.source),)  # type: ignore[attr-defined]


def pool_on_bad_disk(results: Path) -> dict[str, Any]:
    """gossipsa restarts while its state directory is read-only, full or frozen, then without its ledger."""
    with _small_pool(results) as pair:
        directory, filled = pair.lab.nodes["a"].configuration.parent, []

        def shell(script):
            subprocess.run(["sh", "-ec", script], cwd=directory, check=True)

        def refill():
            pair.disconnect_all()
            pair.move("b", "a")
            return pair.fill()

        # Opening the device loads its module.
        os.mknod(directory / "loop-control", stat.S_IFCHR, os.makedev(10, 237))
        shell(": < loop-control; mkfs.ext4 -q -d state image 8M; mount -o loop image state")
        for damage, repair in (
            ("mount -o remount,ro state", "mount -o remount,rw state"),
            ("! cat /dev/zero > state/filler", "rm state/filler"),
        ):
            shell(damage)
            pair.move("a", "b")
            pair.restart("a")
            filled.append(refill())
            shell(repair)
        pair.move("a", "b")
        # A process that waits for a frozen disk cannot be killed.
        time.sleep(3)
        pair.lab.nodes["a"].stop()
        shell("rm state/lease*; fsfreeze -f state")
        try:
            pair.restart("a")
            filled.append(refill())
        finally:
            shell("fsfreeze -u state")
        when_full = pair.cli("a", "status")
        pair.move("a", "b")
        pair.lab.nodes["a"].stop()
        shell("rm admin.sock.leases")
        pair.restart("a")
        refill()
        time.sleep(5)
        shell("umount -l state")
        return pair.findings(filled=filled, when_full=when_full, without_ledger=pair.cli("a", "status"))


def pool_reports(results: Path) -> dict[str, Any]:
    """What the status and the log say while a pool loses addresses, is reused, fills up and is extended."""
    with _small_pool(results) as pair:
        lab, said = pair.lab, {}

        def note(what, *names):
            reasons = (json.loads(pair.cli(name, "status", "--json"))["health"]["reasons"] for name in names)
            said[what] = [each["cause"] for some in reasons for each in some if each["check"] == "pools"]

        pair.move("a", "b")
        note("moved", "a", "b")
        lab.nodes["a"].stop()
        (lab.nodes["a"].configuration.parent / "admin.sock.leases").unlink()
        pair.restart("a")
        pair.disconnect_all()
        pair.move("b", "a")
        pair.fill()
        time.sleep(12)
        note("addresses lost", "a")
        pair.move("a", "b")
        lab.gateways["a"].stop()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        time.sleep(15)
        note("restarted", "a", "b")
        early = pair.leases()
        lab.power_cut("b")
        lab.wait_until_held("a", by="a", timeout_s=20)
        time.sleep(8)
        log = [each.detail for each in lab.nodes["a"].reports("client-moved")][-len(early) :]
        pair.disconnect_all()
        filled = pair.fill()
        note("full", "a")
        _edit(pair.swanctl("a"), "pools = leases", "pools = leases, more")
        _edit(pair.swanctl("a"), r"\npools \{", "\npools {\nmore { addrs = 10.99.1.64/26 }")
        lab.gateways["a"].load_all()
        time.sleep(5)
        note("extended", "a")
        return pair.findings(
            said=said,
            filled=filled,
            early=early,
            log=log,
            was_armed=bool(lab.nodes["a"].reports("clients-forwarding")),
            clashes=[each.about for node in lab.nodes.values() for each in node.reports("address-clash")],
        )


def dhcp_pool(results: Path) -> dict[str, Any]:
    """The virtual IPs come from a DHCP server, and the gateway is drained."""
    with Laboratory(results, clients=2, bystanders=0) as lab:
        pair, settings = _Pair(lab), lab.scratch / "udhcpd.conf"
        topology.change_server([f"address add {topology.SERVER_ADDRESS}/32 dev to-a"])
        settings.write_text(
            f"interface to-a\nstart 10.99.1.1\nend 10.99.1.2\nlease_file {lab.scratch}/leases\n"
        )
        for name in "ab":
            _edit(pair.settings(name), "socket-default", "socket-default dhcp")
            _edit(pair.settings(name), r"ha \{", "dhcp {\ninterface = lan\nidentity_lease = yes\n}\nha {")
            _edit(pair.swanctl(name), "pools = leases", "pools = dhcp")
        tap = socket_in("server", lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP))
        tap.settimeout(2)

        def releases():
            found = 0
            with suppress(TimeoutError):
                while True:
                    found += _DHCP_RELEASE in tap.recv(2_048)
            return found

        server = subprocess.Popen(
            ["ip", "netns", "exec", "server", "busybox", "udhcpd", "-f", "-a", "100", settings]
        )
        try:
            pair.start(ike="")
            lab.connect_clients()
            lab.wait_replicated(copies=1)
            with lab.client_host.vici() as vici:
                vici.request("terminate", {"ike": "c001"})
            at_disconnection = releases()
            pair.drain("a")
            return {
                "at_disconnection": at_disconnection,
                "at_drain": releases(),
                "serving": lab.gateways_serving(),
            }
        finally:
            server.kill()
