"""Failover drills beside real clients: without a fault, with one fault after another, and with a kill."""

import contextlib
import json
import socket
import threading
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.waiting import wait_until

_TARGETS = [topology.SERVER_ADDRESS, topology.SERVER_ADDRESS_6, f"{topology.SERVER_ADDRESS}:7"]
_VERIFY = f"[verify]\ntargets = {json.dumps(_TARGETS)}\ninterval_ms = 0\n"
_ABSENT = "192.168.7.99"
_TIMEOUT_S, _ARP_S = 70.0, 4.0
_POOL, _POOL_6 = topology.GATEWAY["a"].pool, topology.GATEWAY["a"].pool_6
_FAULTS = (
    ("b", f"iptables-legacy -w -{{}} FORWARD -s {_POOL} -j DROP"),
    ("c", f"iptables-legacy -w -{{}} FORWARD -d {_POOL} -j DROP"),
    ("b", "ip6tables-legacy -w -{} FORWARD -m length --length 1300:1500 -j DROP"),
    ("c", f"ip6tables-legacy -w -{{}} FORWARD -s {_POOL_6} -j DROP"),
)


def verify_drills(results: Path) -> dict[str, Any]:
    """Three gateways with IPv4 and IPv6 pools."""
    with Laboratory(results, clients=2, bystanders=1, kind=ClientKind(inside=(4, 6))) as lab:
        lab.start_gateways()
        listener = socket_in(topology.SERVER, lambda: socket.create_server((topology.SERVER_ADDRESS, 7)))
        lab.start_gossipsa(more=_VERIFY)
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        found: dict[str, Any] = {"before": _status(lab), "kernels": {"before": _kernels()}}
        pings = [lab.ping_clients(), lab.ping_bystanders()]
        start_ns = time.time_ns()

        found["without blocks"] = {"before": _kernels("action allow")}
        found["healthy"] = _verify(lab)
        found["without blocks"]["at once"] = _kernels("action allow")
        found["kernels"]["healthy"] = _kernels_after_expiry(found["kernels"]["before"])
        found["healthy status"] = _status(lab)

        _set_faults("A")
        found["faulty"] = _verify(lab, "--owner", "a")
        found["kernels"]["faulty"] = _kernels_after_expiry(found["kernels"]["before"])
        found["faulty status"] = _status(lab)
        for command in ("status", "rehearse", "doctor", "metrics"):
            flags = ["--all"] * (command == "doctor")
            done = lab.nodes["a"].command(command, *flags, timeout_s=_TIMEOUT_S)
            found[command] = {"text": done.stdout, "exit": done.returncode}
        _set_faults("D")
        found["repaired"] = _verify(lab, "--owner", "a")
        found["repaired status"] = _status(lab)

        end_ns = time.time_ns()
        time.sleep(0.5)
        logs = [log for each in pings for log in each.stop().values()]
        found["pings_lost"] = [log.lost_between(start_ns, end_ns) for log in logs]
        # The standbys' ARP requests for this target fail after the drill, and cause ICMP errors.
        found["absent target"] = _verify(lab, "--owner", "a", _ABSENT)
        found["kernels"]["absent target"] = _kernels_after_expiry(found["kernels"]["before"])
        found["dead next hop"] = _lose_large_packets(lab, found["kernels"])
        found["killed"] = _kill_standby(lab, found["kernels"])
        listener.close()
        return found


def _verify(lab: Laboratory, *options: str) -> dict[str, Any]:
    began_s = time.monotonic()
    done = lab.nodes["a"].command("verify", "--json", *options, timeout_s=_TIMEOUT_S)
    took_s = round(time.monotonic() - began_s, 2)
    print(f"verify {' '.join(options)} took {took_s} s {done.stderr}")
    return {"exit": done.returncode, "took_s": took_s, **json.loads(done.stdout)}


def _status(lab: Laboratory) -> dict[str, Any]:
    return json.loads(lab.nodes["a"].command("status", "--json", timeout_s=_TIMEOUT_S).stdout)


def _set_faults(action: str) -> None:
    for gateway, rule in _FAULTS:
        topology.in_namespace(gateway, rule.format(action).split())


def _kernels(policies: str = "") -> dict[str, str]:
    """The SAs, the policies and the client routes of each gateway."""
    script = (
        "ip xfrm state | grep -o 'spi 0x[0-9a-f]*' | sort; "
        f"ip xfrm policy list nosock {policies} | grep ^src | sort; "
        f"ip route show proto {topology.ROUTE_PROTOCOL}; ip -6 route show proto {topology.ROUTE_PROTOCOL}"
    )
    return {name: topology.in_namespace(name, ["sh", "-c", script]) for name in topology.GATEWAY}


def _kernels_after_expiry(expected: dict[str, str]) -> dict[str, str]:
    """Wait for the end of the policies that block late replies to a drill."""
    with contextlib.suppress(TimeoutError):
        wait_until(lambda: _kernels() == expected, timeout_s=20, what="expiry", interval_s=2)
    return _kernels()


def _lose_large_packets(lab: Laboratory, kernels: dict[str, Any]) -> dict[str, Any]:
    """Only b's large packets wait for a dead next hop, as if its link had failed after the small ones."""
    large = f"PREROUTING -s {_POOL} -m length --length 1000: -j MARK --set-mark 7"
    mark = f"iptables-legacy -w -t mangle -{{}} {large}"
    rule = f"ip rule add fwmark 7 to {topology.INNER_NETWORK} table 7"
    route = f"ip route add default via {_ABSENT} table 7"
    topology.in_namespace("b", ["sh", "-ec", f"{route}; {rule}; {mark.format('A')}"])
    found = _verify(lab, "--owner", "a")
    kernels["dead next hop"] = _kernels_after_expiry(kernels["before"])
    time.sleep(_ARP_S)
    topology.in_namespace("b", mark.format("D").split())
    return found


def _kill_standby(lab: Laboratory, kernels: dict[str, Any]) -> dict[str, Any]:
    """Kill b's daemon in the middle of a drill to a silent target, and do not restart it."""
    found: dict[str, Any] = {}
    drill = threading.Thread(target=lambda: found.update(_verify(lab, "--owner", "a", _ABSENT)))
    drill.start()
    routes = ["ip", "route", "show", "proto", str(topology.ROUTE_PROTOCOL)]
    wait_until(lambda: bool(topology.in_namespace("b", routes)), timeout_s=30, what="the drill's route")
    lab.nodes["b"].kill()
    wait_until(lambda: not topology.in_namespace("b", routes), timeout_s=5, what="the route to be deleted")
    drill.join()
    kernels["killed"] = _kernels_after_expiry(kernels["before"])
    return found
