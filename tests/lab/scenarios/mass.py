"""A pair with thousands of clients, for `make bench`. `GOSSIPSA_LAB_CLIENTS` has their number."""

import gc
import json
import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, closing, contextmanager
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from gossipsa.identifiers import Endpoint
from tests.lab import topology
from tests.lab.kernel_floor import floor_s
from tests.lab.mass.client import Client
from tests.lab.mass.esp import paired_rates
from tests.lab.mass.pair import REAL_CLIENTS, Pair
from tests.lab.mass.population import Population
from tests.lab.mass.yardsticks import import_loop_s
from tests.lab.scenarios.race import CLIENTS_VARIABLE
from tests.lab.vrrp_pair import replace_in
from tests.releases.earlier_release import LATEST, ROOT

Findings = dict[str, Any]
FAULTS = (
    "unanswered",
    "repeated",
    "false_failures",
    "false_suspicions",
    "not_drained",
    "deleted_by_stop",
    "false_safe",
    "real_lost",
    "not_rekeyed",
    "not_admitted",
    "leased_twice",
    "not_served",
    "more_than_a_core",
)
"""The findings that must be zero."""
_FALSE_ALARMS = {"gateway-failed": "false_failures", "gateway-suspected": "false_suspicions"}
_NOT_SERVED = ("client-not-served", "address-unreachable")
_STEADY_S = 10.0
_DAY_S, _CLIENTS_A_DAY_S = 60.0, 150
"""With many clients, some chores come only once a minute, and a measurement must include them."""
_COMMANDS = ("status", "clients", "members", "addresses", "rehearse", "history", "metrics", "doctor")
_ONE_CORE = 1.05
"""The kernel counts CPU time in whole ticks."""


def mass_power_cut(results: Path) -> Findings:
    """The holder of a service address loses power."""
    return _failover(results, _cut_power, has_address=True)


def mass_rekeying(results: Path) -> Findings:
    """The same, and some active clients rekey while they are imported."""
    return _failover(results, _cut_power_and_rekey, has_address=True)


def mass_redirect(results: Path) -> Findings:
    """A gateway without a service address loses power."""
    return _failover(results, _cut_power, has_address=False)


def mass_reboot(results: Path) -> Findings:
    """The holder drains as its shutdown does, and goes down."""
    return _failover(results, _shut_down, has_address=True)


def mass_hasty_reboot(results: Path) -> Findings:
    """The same with a `drain_on_stop_ms` that is far too short."""
    return _failover(results, _shut_down_hastily, has_address=True)


def mass_mesh(results: Path) -> Findings:
    """Four active gateways share the clients and one pool, and one loses power."""
    with Pair(results, has_address=True, is_mesh=True) as mesh:
        mesh.start_gateways()
        mesh.start_daemons()
        with _crowd(mesh, all_follow=False) as crowd:
            for number, client in enumerate(crowd.clients):
                # Habits repeat with every tenth client.
                address = topology.GATEWAYS[number // 10 % len(mesh.nodes)].service(4)
                client.gateway = Endpoint(IPv4Address(address), 4500)
            crowd.sample = [each for each in crowd.active if str(each.gateway.address) == mesh.address][:20]
            return _lose_one(mesh, crowd) | _call_roll(mesh, crowd) | _check_cores(mesh, crowd)


def _lose_one(mesh: Pair, crowd: Population) -> Findings:
    def is_protected(*names: str) -> bool:
        statuses = [mesh.ask(name) for name in names]
        copied = sum(each["copies"].get("2", 0) for each in statuses)
        return copied >= len(crowd.clients) and not any(each.get("kernel_only") for each in statuses)

    gc.disable()
    time.sleep(_STEADY_S)
    with _costs(mesh) as connecting:
        crowd.connect(crowd.clients)
        crowd.wait(lambda: is_protected(*mesh.nodes), "the copies", interval_s=2)
    found, crowd.is_sampling = _stay(mesh, crowd), True
    false_failures = sum(each.count_logged("gateway-failed") for each in mesh.nodes.values())
    time.sleep(3)
    began_s = time.time()
    found |= _cut_power(mesh, crowd)
    crowd.wait(lambda: is_protected(*"bcd"), "the new copies", interval_s=2)
    addresses = {each.virtual_ip for each in crowd.clients}
    found |= {
        "connecting": connecting,
        "outage_s": max(crowd.silence_s(each, began_s) for each in crowd.sample),
        "protected_s": time.time() - began_s,
        **_waits(crowd, began_s),
        "leased_twice": len(crowd.clients) - len(addresses),
        "false_failures": false_failures,
    }
    crowd.is_sampling = False
    return found


def mass_floors(results: Path) -> Findings:
    """What the kernel and charon alone need for as many clients."""
    found = {"kernel_s": floor_s(_size())}
    with Pair(results, has_address=False) as pair:
        pair.start_gateways()
        return found | {"charon_s": import_loop_s(pair, _size())}


def mass_esp(results: Path) -> Findings:
    """One tunnel's throughput, with and without gossipsa."""
    return {"rates": paired_rates(results, is_in_udp=False)}


def mass_esp_in_udp(results: Path) -> Findings:
    """The same with UDP encapsulation, whose packets pass the filter of gossipsa's raw socket."""
    return {"rates": paired_rates(results, is_in_udp=True)}


def mass_day(results: Path) -> Findings:
    """Clients connect and stay, and nothing fails."""
    return _day(results, ROOT)


def mass_day_before(results: Path) -> Findings:
    """The same with the previous release, which the caller has checked out."""
    return _day(results, LATEST.source())


def mass_day_plain(results: Path) -> Findings:
    """The same without gossipsa."""
    return _day(results, None)


def _day(results: Path, release: Path | None) -> Findings:
    with Pair(results, has_address=bool(release), is_plain=not release) as pair:
        pair.start_gateways()
        if release:
            with chdir(release):
                pair.start_daemons(reserves_leases=release is ROOT)
        pair.connect_clients()
        with _crowd(pair, all_follow=False) as crowd:
            return _connect(pair, crowd) | _stay(pair, crowd) | _check_cores(pair, crowd)


def _size() -> int:
    return int(os.environ.get(CLIENTS_VARIABLE, "1000"))


@contextmanager
def _crowd(pair: Pair, *, all_follow: bool) -> Iterator[Population]:
    with closing(Population(_size(), pair.address, all_follow=all_follow)) as crowd:
        crowd.every(1, pair.watch_processors)
        yield crowd


def _check_cores(pair: Pair, _: Population) -> Findings:
    busiest = pair.processors.busiest
    return {"busiest_process": round(busiest, 2), "more_than_a_core": busiest > _ONE_CORE}


def _waits(crowd: Population, since_s: float) -> Findings:
    waits_s = crowd.waits_s(since_s)
    return {
        "requests": len(waits_s),
        "median_wait_s": waits_s[len(waits_s) // 2],
        "wait_99_s": waits_s[len(waits_s) * 99 // 100],
        "longest_wait_s": waits_s[-1],
    }


def _failover(results: Path, fault: Callable[[Pair, Population], Findings], *, has_address: bool) -> Findings:
    found = {}
    with Pair(results, has_address=has_address) as pair:
        pair.start_gateways()
        pair.start_daemons()
        pair.connect_clients()
        with _crowd(pair, all_follow=not has_address) as crowd:
            take_over = partial(_take_over, fault=fault)
            for step in (_connect, _stay, _run_commands, take_over, _call_roll, _check_cores):
                found |= step(pair, crowd)
                # A large run takes long, and may fail in a later step.
                (results / "so_far.json").write_text(json.dumps(found, indent=1))
        down = range(found.pop("down_ns"), found.pop("up_ns"))
        for event, key in _FALSE_ALARMS.items():
            found[key] = sum(
                it.wall_ns not in down for node in pair.nodes.values() for it in node.reports(event)
            )
    return found


@contextmanager
def _costs(pair: Pair) -> Iterator[dict[str, float]]:
    """Yields a dictionary that gets each process's CPU seconds in the block, and the block's duration."""
    costs, began_s, before = {}, time.time(), pair.cpu_seconds(clients=os.getpid())
    yield costs
    costs |= {
        name: round(now - before.get(name, 0), 2)
        for name, now in pair.cpu_seconds(clients=os.getpid()).items()
    }
    costs["elapsed"] = round(time.time() - began_s, 2)


def _connect(pair: Pair, crowd: Population) -> Findings:
    before, size = {name: pair.memory_bytes(name) for name in pair.nodes}, len(crowd.clients)
    # A collection would stop the clients for seconds.
    gc.disable()
    began_ns = time.time_ns()
    # A connection's cost runs until its copy is armed.
    with _costs(pair) as costs:
        crowd.connect(crowd.clients)
        found = {"connected_s": (time.time_ns() - began_ns) / 1e9}
        if pair.nodes:
            found |= _ask_while_copies_lag(pair, size + REAL_CLIENTS)
            crowd.wait(lambda: pair.ask("b")["armed"].get("a", 0) >= size + REAL_CLIENTS, "arming")
    stalls = (it for node in pair.nodes.values() for it in node.reports("stalled") if it.wall_ns > began_ns)
    return found | {
        "connecting": costs,
        "stall_s": max((int(re.search(r"(\d+) ms", each.detail)[1]) for each in stalls), default=0) / 1e3,
        "bytes": {name: (pair.memory_bytes(name) - it) // size for name, it in before.items()},
    }


def _ask_while_copies_lag(pair: Pair, connected: int) -> Findings:
    owner = pair.ask("a")
    # The standby is asked later, so it can only have more.
    lacking = connected - pair.ask("b")["roles"].get("replica", 0)
    is_safe = ((owner.get("rehearsal") or {}).get("stop") or {}).get("safe", False)
    return {
        "uncopied": lacking,
        "uncopied_in_status": owner["copies"].get("0", 0),
        "false_safe": is_safe and lacking > 0,
    }


def _stay(pair: Pair, crowd: Population) -> Findings:
    """Measure idle clients, then active ones that send every second, and then an ordinary day."""
    day_s, busy = min(_DAY_S, max(_STEADY_S, len(crowd.clients) / _CLIENTS_A_DAY_S)), crowd.active[0]
    time.sleep(3)
    with _costs(pair) as idle:
        time.sleep(day_s)
    usual_s, crowd.traffic_interval_s = crowd.traffic_interval_s, 1.0
    crowd.begin_habits()
    time.sleep(3)
    with _costs(pair) as costs:
        time.sleep(_STEADY_S)
    crowd.traffic_interval_s = usual_s
    # This client rekeys as its habits begin, and then not for an hour.
    with crowd.pinging(busy):
        time.sleep(1)
        pair.readings.watch(busy.gateways_spi)
        with _costs(pair) as ordinary:
            time.sleep(day_s)
        gap_s = pair.readings.longest_s()
    return {"idle": idle, "steady": costs, "ordinary": ordinary, "reading_gap_s": gap_s}


def _run_commands(pair: Pair, _: Population) -> Findings:
    """Ask the owner what an operator would ask."""

    def count_suspicions() -> int:
        return sum(node.count_logged("gateway-suspected") for node in pair.nodes.values())

    before, took_s = count_suspicions(), {}
    for name in _COMMANDS:
        began_s = time.time()
        pair.nodes["a"].command(name, timeout_s=120)
        took_s[name] = round(time.time() - began_s, 2)
    time.sleep(1)
    return {"commands_s": took_s, "suspicions_in_commands": count_suspicions() - before}


def _cut_power(pair: Pair, crowd: Population) -> Findings:
    cut_ns = pair.power_cut("a")
    # Replies that were in flight do not count.
    after_s = time.time() + 0.2
    crowd.wait(lambda: all(crowd.first_reply_s(each, after_s) for each in crowd.sample), "traffic")
    return {
        "down_ns": cut_ns,
        "detected_s": pair.detection_s("a", cut_ns),
        "sampled_s": max(crowd.first_reply_s(each, after_s) for each in crowd.sample) - cut_ns / 1e9,
    }


def _cut_power_and_rekey(pair: Pair, crowd: Population) -> Findings:
    found = _cut_power(pair, crowd)
    crowd.rekey_impatiently(crowd.active[::4])
    return found


def _shut_down(pair: Pair, crowd: Population) -> Findings:
    began_s = time.time()
    crowd.wait(lambda: pair.ask("a", "drain-for-stop")["done"], "the drain")
    drained_s, outcome, down_ns = time.time() - began_s, pair.ask("a", "drain-for-stop"), time.time_ns()
    pair.stop_gateway("a")
    return {
        "drained_s": drained_s,
        "down_ns": down_ns,
        "not_drained": outcome["clients"] + len(outcome["addresses"]),
        "drain_detail": outcome["detail"],
        "deleted_by_stop": pair.gateways["a"].log.read_text().count("sending DELETE for IKE_SA roadwarriors"),
        "stop_incomplete": pair.nodes["a"].count_logged("stop-incomplete"),
    }


def _shut_down_hastily(pair: Pair, crowd: Population) -> Findings:
    node = pair.nodes["a"]
    replace_in(node.configuration, {"[gateway]": "[gateway]\ndrain_on_stop_ms = 2000"})
    os.kill(node.pid, signal.SIGHUP)
    time.sleep(1)
    return _shut_down(pair, crowd)


def _take_over(pair: Pair, crowd: Population, fault: Callable[[Pair, Population], Findings]) -> Findings:
    before, node, crowd.is_sampling = pair.client_statuses(), pair.nodes["b"], True
    # Only the holder of an address can serve a client that does not answer.
    expected = len(crowd.clients) + REAL_CLIENTS - (0 if pair.kind.service else len(crowd.asleep))
    time.sleep(2)
    # Their standby has had little time to prepare these.
    pair.rekey_children([each.name for each in pair.clients[1::2]])
    time.sleep(1)
    keys = {each: each.rekeys + each.own_rekeys for each in crowd.clients} if fault is _cut_power else {}
    began_s, cpu_s = time.time(), pair.cpu_seconds()["gossipsa of b"]
    with ThreadPoolExecutor(1) as pool, _costs(pair) as costs:
        acting = pool.submit(_act_as_real_clients, pair)
        found = fault(pair, crowd)
        crowd.wait(lambda: int(pair.stats("b")["ikesas"]["total"]) >= expected, "the imports")
        crowd.wait(lambda: not pair.ask("b").get("kernel_only"), "the last imports", interval_s=2)
    found["outage_s"] = max(crowd.silence_s(each, began_s) for each in crowd.sample)
    if "sampled_s" in found:
        # The sample may miss the client that got traffic last.
        last_s = max(
            began_s + found["sampled_s"], *(it.wall_ns / 1e9 for it in node.reports("clients-forwarding"))
        )
        found["traffic_s"] = last_s - began_s - found["detected_s"]
        found["pauses_s"] = sorted(round(crowd.silence_s(each, last_s), 2) for each in crowd.sample)
    crowd.is_sampling = False
    found |= acting.result()
    pings = pair.ping_clients(interval_ms=500)
    time.sleep(_STEADY_S)
    answered = {address for address, log in pings.stop().items() if log.first_reply_from_ns(0)}
    found |= _waits(crowd, began_s)
    after = pair.client_statuses()
    addresses = [each.virtual_address for each in after.values()]
    kept = {each.ike_spis for each in after.values() if each.virtual_address in answered}
    addresses += (str(each.virtual_ip) for each in crowd.clients)
    found["up_ns"] = time.time_ns()
    found |= _protect_again(pair, crowd, expected, keys, began_s)
    return found | {
        "whole_s": time.time() - began_s,
        "whole_cpu_s": pair.cpu_seconds()["gossipsa of b"] - cpu_s,
        "taking_over": costs,
        "in_charon_s": max(each.wall_ns for each in node.reports("client-imported")) / 1e9 - began_s,
        "timers_a_client": int(pair.stats("b")["scheduled"]) / expected,
        "real_lost": sum(each.ike_spis not in kept for each in before.values()),
        "leased_twice": len(addresses) - len(set(addresses)),
    }


def _protect_again(
    pair: Pair, crowd: Population, clients: int, keys: dict[Client, int], began_s: float
) -> Findings:
    """Boot the former owner, and wait for its copies, and for the rekeys of the clients that are awake.

    Args:
        keys: the clients that are owed a rekey, with the number of their earlier ones.
    """
    pair.boot_again("a")
    # An idle client that ignores path tests is rekeyed only when it sends.
    heard = {*crowd.active, *(each for each in crowd.clients if each.is_strongswan)}
    awake = (heard - crowd.asleep) & keys.keys()

    def is_protected() -> bool:
        # A client with two CHILD_SAs, as during a rekey, fails over without being armed.
        status = pair.ask("a")
        return status["roles"].get("replica", 0) >= clients and status["armed"].get("b", 0) >= 0.99 * clients

    crowd.wait(is_protected, "the new copies", interval_s=2)
    protected_s = time.time() - began_s
    crowd.wait(lambda: all(it.rekeys + it.own_rekeys > keys[it] for it in awake), "the rekeys", interval_s=2)
    return {"protected_s": protected_s, "rekeyed": sum(each.rekeys > 0 for each in crowd.clients)}


def _act_as_real_clients(pair: Pair) -> Findings:
    """strongSwan clients roam, rekey and connect while the takeover runs. None waits for the gateway."""
    time.sleep(3)
    names, began_s = [each.name for each in pair.clients[::2]], time.time()
    if pair.kind.service:
        topology.change_address(topology.CLIENT, topology.SECOND_ADDRESS)
        time.sleep(1)
    found = {"not_rekeyed": len(names) - len(pair.rekey_children(names, timeout_s=165))}
    found["rekeyed_s"] = time.time() - began_s
    if pair.kind.service:
        found["not_admitted"] = sum(not pair.connect_newcomer(each.name) for each in pair.newcomers)
    return found


def _call_roll(pair: Pair, crowd: Population) -> Findings:
    return {
        "unanswered": crowd.roll_call(),
        "repeated": sum(each.repeated_numbers for each in crowd.clients),
        "rekeys": sum(each.rekeys for each in crowd.clients),
        "own_rekeys": sum(each.own_rekeys for each in crowd.clients),
        "not_served": sum(node.count_logged(each) for node in pair.nodes.values() for each in _NOT_SERVED),
    }


for _each in (
    mass_power_cut,
    mass_rekeying,
    mass_redirect,
    mass_reboot,
    mass_hasty_reboot,
    mass_day,
    mass_day_before,
    mass_day_plain,
    mass_floors,
    mass_mesh,
):
    _each.needs_own_kernel = True
mass_mesh.environment = {topology.GATEWAYS_VARIABLE: "abcd"}
