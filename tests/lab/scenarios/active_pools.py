"""Pools of gateways that all accept clients."""

import json
import re
import time
from contextlib import suppress
from functools import partial
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from gossipsa.daemon.state.state_files import read_stopped
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gossipsa_node import filter_mesh
from tests.lab.laboratory import Laboratory
from tests.lab.scenarios.shared_pools import _RESERVES, _edit, _Pair
from tests.lab.strongswan import CHILD, CONNECTION
from tests.lab.vici_client import ViciError
from tests.lab.waiting import wait_until


def _addresses(lab):
    return {
        name: each.virtual_address
        for name, each in (lab.client_statuses() | lab.bystander_statuses()).items()
    }


def _twice(lab):
    addresses = list(_addresses(lab).values())
    return len(addresses) - len(set(addresses))


def _status(lab, name):
    return json.loads(lab.nodes[name].command("status", "--json", timeout_s=60).stdout)


def _fill_until_one_waits(lab, newcomers):
    """Return the client that is still waiting."""
    for each in newcomers:
        time.sleep(1.5)
        with lab.client_host.vici() as vici, suppress(ViciError):
            vici.request("initiate", {"child": CHILD, "ike": each.name, "timeout": "6000"})
        if each.name not in lab.client_statuses():
            return each.name
    return None


def silent_gateway(results: Path) -> dict[str, Any]:
    """A share runs out while gossipsa is stopped on b, and restarts on a. Later, b leaves for good."""
    with Laboratory(results, clients=1, bystanders=1, newcomers=16) as lab:
        pair, newcomers = _Pair(lab, "10.99.1.10-10.99.1.21"), iter(lab.newcomers)
        pair.start()
        # Until gossipsa has run for the first time, charon leases like any other.
        wait_until(
            lambda: all("reserved.gossipsa" in lab.gateways[name].log.read_text() for name in "ab"),
            timeout_s=30,
            what="the first reservations",
        )
        lab.connect_clients()
        lab.bystander_host.wait_ready()
        wait_until(lab.bystander_statuses, timeout_s=30, what="the client of b")
        time.sleep(4)
        lab.nodes["b"].stop()
        time.sleep(3)
        lab.nodes["a"].stop()
        lab.nodes["a"].start()
        time.sleep(6)
        waiting = _fill_until_one_waits(lab, newcomers)
        found = {"own_share": len(pair.leases()), "status": _status(lab, "a")}
        lab.nodes["b"].start()
        wait_until(lambda: waiting in pair.leases(), timeout_s=60, what="the waiting client")
        found["afterwards"] = _status(lab, "a")["pools"][0]["waiting_for"]
        pair.cli("b", "leave")
        time.sleep(3)
        stopped = read_stopped(lab.nodes["a"].configuration.parent / "state")
        _fill_until_one_waits(lab, newcomers)
        return pair.findings(**found, stopped=len(stopped), addresses=sorted(_addresses(lab).values()))


def _lease_twice(lab, *, replicas):
    """Without reservations, both charons begin at the pool's first address."""
    pair = _Pair(lab, "10.99.1.10-10.99.1.29")
    lab.start_gateways()
    lab.gateways["c"].kill()
    lab.start_gossipsa(replicas=replicas, without=["c"])
    lab.connect_clients()
    lab.bystander_host.wait_ready()
    wait_until(lambda: len(lab.bystander_statuses()) == 4, timeout_s=30, what="the clients of b")
    time.sleep(3)
    return pair, _twice(lab)


def _reserve_leases(lab, names):
    for node in map(lab.nodes.get, names):
        _edit(node.configuration, r"\[ike\]\n", f"[ike]\n{_RESERVES}")
        node.stop()
        node.start()
        wait_until(partial(node.sees_all_members, ["c"]), timeout_s=60, what="the mesh")


def duplicates_without_copies(results: Path) -> dict[str, Any]:
    """Neither gateway has a record of the other's clients."""
    with Laboratory(results, clients=4, bystanders=4) as lab:
        pair, twice = _lease_twice(lab, replicas=0)
        _reserve_leases(lab, "ab")
        met_s = time.monotonic()
        wait_until(lambda: not _twice(lab), timeout_s=60, what="the duplicates to end")
        took_s = time.monotonic() - met_s
        time.sleep(8)
        clashes = sum(len(each.reports("address-clash")) for each in lab.nodes.values())
        return pair.findings(twice=twice, took_s=took_s, left=len(_addresses(lab)), clashes=clashes)


def duplicates_in_takeover(results: Path) -> dict[str, Any]:
    """A gateway loses power before its duplicates are resolved."""
    with Laboratory(results, clients=4, bystanders=4) as lab:
        pair, _ = _lease_twice(lab, replicas=1)
        _reserve_leases(lab, "b")
        wait_until(lambda: lab.nodes["b"].records_held() >= 4, timeout_s=60, what="the copies")
        twice, before = _twice(lab), {name: each.ike_spis for name, each in lab.client_statuses().items()}
        lab.power_cut("a")
        cut_s = time.monotonic()
        has_moved = lab.wait_until_moved(before, away_from="a", timeout_s=60)
        wait_until(lambda: lab.gateways["b"].established_children() == 4, timeout_s=60, what="the imports")
        wait_until(
            lambda: len(lab.nodes["b"].reports("client-moved")) == 4, timeout_s=60, what="the takeovers"
        )
        return pair.findings(
            twice=twice,
            took_s=time.monotonic() - cut_s,
            has_moved=has_moved,
            kept=before == {name: each.ike_spis for name, each in lab.client_statuses().items()},
            twice_after=_twice(lab),
        )


def large_pools(results: Path) -> dict[str, Any]:
    """Three gateways share a /16 and an IPv6 pool, and one of them restarts its charon."""
    with Laboratory(results, clients=2, bystanders=1, newcomers=1, kind=ClientKind(inside=(4, 6))) as lab:
        pair = _Pair(lab)
        for name in lab.gateways:
            _edit(pair.swanctl(name), r"leases \{ addrs = \S+", "leases { addrs = 10.99.0.0/16")
            _edit(pair.swanctl(name), r"leases-6 \{ addrs = \S+", "leases-6 { addrs = fd99::/97")
            _edit(pair.settings(name), r"marks = .*", "")
        lab.start_gateways()
        lab.start_gossipsa(ike=_RESERVES)
        time.sleep(10)
        lab.connect_clients()
        lab.connect_bystanders()
        lab.wait_replicated(copies=2)
        lab.gateways["a"].kill()
        # As strongSwan's unit does.
        gate = lab.nodes["a"].configuration.parent / "state/lease-gate.nft"
        topology.in_namespace("a", ["nft", "-f", str(gate)])
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        began_s = time.monotonic()
        with lab.client_host.vici() as vici:
            vici.request("initiate", {"child": CHILD, "ike": "n000", "timeout": "60000"})
        waited_s, leases = time.monotonic() - began_s, []
        for charon in lab.gateways.values():
            charon.load_all()
            with charon.vici() as vici:
                leases += [int(vici.request("get-pools")[it]["online"]) for it in ("leases", "leases-6")]
        statuses = (lab.client_statuses() | lab.bystander_statuses()).values()
        addresses = [address for each in statuses for address in each.virtual_addresses]
        return pair.findings(waited_s=waited_s, leases=leases, addresses=addresses)


def _one_pool_for_each_address(text):
    """As in examples/pool-per-address.conf."""
    body = re.search(rf"(?s){CONNECTION} \{{.*?pools = \S+(.*?)\n    \}}\n\}}\npools \{{.*?\n\}}", text)
    connections = "".join(
        f"at-{it.name} : common {{\nlocal_addrs = {it.service(4)}\npools = of-{it.name}\n}}\n"
        for it in topology.GATEWAYS
    )
    pools = "".join(f"of-{it.name} {{ addrs = {it.pool} }}\n" for it in topology.GATEWAYS)
    return f"common {{{body[1]}\n}}\nconnections {{\n{connections}}}\npools {{\n{pools}}}{text[body.end() :]}"


def pool_per_address(results: Path) -> dict[str, Any]:
    """Identical files, through a power cut, a failback, a restart of charon and silent neighbours."""
    with Laboratory(results, clients=3, bystanders=2, newcomers=48, kind=ClientKind(service="lan")) as lab:
        pair = _Pair(lab)
        text = _one_pool_for_each_address(pair.swanctl("a").read_text())
        for name in lab.gateways:
            pair.swanctl(name).write_text(text)
            _edit(pair.settings(name), r"marks = .*", "")
        lab.start_gateways()
        lab.start_gossipsa(ike=_RESERVES)
        lab.connect_clients()
        lab.connect_bystanders()
        lab.wait_replicated(copies=2)
        time.sleep(5)
        sessions = {
            name: it.ike_spis for name, it in (lab.client_statuses() | lab.bystander_statuses()).items()
        }
        reasons = [each["cause"] for name in lab.nodes for each in _status(lab, name)["health"]["reasons"]]
        lab.power_cut("a")
        wait_until(lambda: {*lab.address_holders("a")} - {"a"}, timeout_s=30, what="the failover")
        time.sleep(3)
        pair.step("failed over", 3)
        topology.in_namespace("a", f"ip address flush to {topology.GATEWAY['a'].service(4)}/32".split())
        lab.power_on("a")
        time.sleep(8)
        pair.step("rebooted", 2)
        time.sleep(3)
        (holder,) = lab.address_holders("a")
        pair.cli(holder, "addresses", "move", topology.GATEWAY["a"].service(4), "--to", "a")
        lab.wait_until_held("a", by="a", timeout_s=60)
        time.sleep(3)
        pair.step("failed back", 3)
        time.sleep(3)
        lab.gateways["a"].kill()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        time.sleep(10)
        for charon in lab.gateways.values():
            charon.load_all()
        pair.step("charon restarted", 3)
        time.sleep(3)
        (holder,) = lab.address_holders("a")
        filter_mesh(topology.GATEWAY[holder])
        time.sleep(3)
        pair.step("cut off", 35)
        after = {name: it.ike_spis for name, it in (lab.client_statuses() | lab.bystander_statuses()).items()}
        homes = {each.name: each.gateway for each in (*lab.clients, *lab.bystanders, *lab.newcomers)}
        return pair.findings(
            reasons=reasons,
            lost=sorted(sessions.items() - after.items()),
            twice=_twice(lab),
            strays=[
                name
                for name, address in _addresses(lab).items()
                if ip_address(address) not in ip_network(topology.GATEWAY[homes[name]].pool)
            ],
        )
