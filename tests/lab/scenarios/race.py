"""Failovers against the clock, for the `failover` table of `make bench`.

The gateways are on one LAN without delay, and the clients are a round trip of 40 ms away. The bench sets
the number of clients in `GOSSIPSA_LAB_CLIENTS`.
"""

import gc
import os
import time
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from gossipsa.cli._common.asking import admin_socket
from gossipsa.daemon._admin.admin_client import ask_daemon
from tests.lab import topology, vrrp_pair
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.client_kind import PLAIN, ClientKind
from tests.lab.crowd import Crowd
from tests.lab.gossipsa_node import Report
from tests.lab.kernel_floor import floor_s
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

CLIENTS_VARIABLE = "GOSSIPSA_LAB_CLIENTS"
_BEHIND_NAT = ClientKind(service="lan", is_masqueraded=True)
_MANY = ClientKind(installs_routes=False, processes_routes=False)
_MANY_AT_ADDRESS = replace(_MANY, service="lan")
_TIMEOUT_S = 600.0
_NEVER_MS = 3_600_000
_SAMPLE = 10
_SAMPLE_INTERVAL_S = 0.1
_PINGS_AT_ONCE = 50
_IDLE_S = 5.0


def race_gossipsa(results: Path) -> dict[str, Any]:
    """Cut the power of one gateway of a pair with real clients, with the `local` profile."""
    with _laboratory(results, _clients(1), _BEHIND_NAT) as lab:
        lab.start_gateways()
        lab.start_gossipsa(replicas=1, without=["c"], more='[swim]\nprofile = "local"\n')
        lab.connect_clients()
        lab.wait_replicated(copies=1)
        return _outage(lab)


def race_ha_pair(results: Path) -> dict[str, Any]:
    """The same with keepalived and strongSwan's `ha` plugin in place of gossipsa."""
    with _laboratory(results, _clients(1), _BEHIND_NAT) as lab:
        vrrp_pair.start_paired_charons(lab)
        vrrp_pair.start_keepalived(lab, has_paired_charons=True)
        lab.connect_clients()
        # VRRP and the plugin's messages are not encrypted.
        return {**_outage(lab), "leaks_on_purpose": True}


def race_reconnection(results: Path) -> dict[str, Any]:
    """The same with keepalived alone. The clients have aggressive DPD, and reconnect."""
    clients = _clients(1)
    with _laboratory(results, clients, _BEHIND_NAT) as lab:
        host = lab.client_host
        vrrp_pair.replace_in(
            host.swanctl_directory / "swanctl.conf",
            {
                "mobike = yes": "dpd_delay = 2\nkeyingtries = 0",
                "start_action = start": "start_action = start\ndpd_action = restart",
            },
        )
        retransmission = "threads = 16\nretransmit_tries = 3\nretransmit_timeout = 1\nretransmit_base = 1.4"
        vrrp_pair.replace_in(host.directory / "strongswan.conf", {"threads = 16": retransmission})
        lab.start_gateways()
        vrrp_pair.start_keepalived(lab, has_paired_charons=False)
        lab.connect_clients()
        time.sleep(3)
        fault_ns, backup = lab.power_cut("a"), lab.gateways[vrrp_pair.BACKUP.name]
        wait_until(
            lambda: backup.established_children() >= clients,
            timeout_s=_TIMEOUT_S,
            what="all clients to reconnect",
            interval_s=0.2,
        )
        return {"outage_s": (time.time_ns() - fault_ns) / 1e9, "repeated": 0, "leaks_on_purpose": True}


def race_crowd_at_address(results: Path) -> dict[str, Any]:
    """Time the floor, then the takeover of as many invented clients of a service address."""
    return _crowd(results, _MANY_AT_ADDRESS)


def race_crowd_redirected(results: Path) -> dict[str, Any]:
    """The same by redirect."""
    return _crowd(results, _MANY)


def race_crowd_rebooted(results: Path) -> dict[str, Any]:
    """After the takeover of a service address, its new holder drains as for a reboot, and goes down."""
    return _crowd(results, _MANY_AT_ADDRESS, reboots=True)


def _clients(default: int) -> int:
    return int(os.environ.get(CLIENTS_VARIABLE, default))


def _laboratory(results: Path, clients: int, kind: ClientKind = PLAIN) -> Laboratory:
    lab = Laboratory(results, clients=clients, bystanders=0, kind=kind)
    topology.put_gateways_in_one_rack()
    return lab


def _outage(lab: Laboratory) -> dict[str, Any]:
    """Cut a's power. Return the longest time that a client waited for a reply."""
    clients = len(lab.clients)
    capture = Capture(topology.CLIENT.name, topology.CLIENT.wan, lab.scratch / "client.pcap")
    pings = lab.ping_clients(interval_ms=max(20, 2 * clients))
    time.sleep(5)
    fault_ns = lab.power_cut("a")
    time.sleep(4 + clients / 25)
    end_ns = time.time_ns()
    logs = pings.stop().values()
    return {
        "outage_s": max(log.silence_s(fault_ns, end_ns) for log in logs),
        "unanswered": sum(log.first_reply_from_ns(end_ns - 3 * 10**9) is None for log in logs),
        "repeated": len(repeated_sequence_numbers(capture.stop().esp)),
        "detected_s": lab.detection_s("a", fault_ns),
    }


def _crowd(results: Path, kind: ClientKind, *, reboots: bool = False) -> dict[str, Any]:
    clients, owner = _clients(1_000), topology.GATEWAY["a"]
    found = {"floor_s": floor_s(clients)}
    with _laboratory(results, 0, kind) as lab, ExitStack() as stack:
        lab.start_gateways()
        # Invented clients cannot rekey. Their gateway restarts to get them, and needs its address back.
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS, return_after_ms=1_000)
        lab.gateways["a"].kill()
        # The daemons are forks of this process, and would otherwise each have a copy of the crowd.
        crowd = stack.enter_context(Crowd(clients, of=owner, at=kind.gateway_address(owner)))
        gc.freeze()
        found |= _arm(lab, crowd, clients)
        sample = range(0, clients, clients // _SAMPLE)
        with crowd.pinging(sample, interval_s=_SAMPLE_INTERVAL_S):
            fault_ns = lab.power_cut("a")
            # The sample's first replies are awaited here, because admin requests would load the gateways.
            _await(lambda: all(crowd.first_reply_ns(each, after_ns=fault_ns) for each in sample), "replies")
            _await_imports(lab, "bc", clients)
            # The sample may miss the client that got traffic last, so its event counts too.
            last_ns = max(crowd.first_reply_ns(each, after_ns=fault_ns) for each in sample)
            found["pause_s"] = max(crowd.silence_s(each, since_ns=last_ns) for each in sample)
        traffic_ns = max(last_ns, _last_forwarded_ns(lab, clients))
        declared_ns = fault_ns + int(lab.detection_s("a", fault_ns) * 1e9)
        found |= {
            "outage_s": (traffic_ns - fault_ns) / 1e9,
            "traffic_s": (traffic_ns - declared_ns) / 1e9,
            "in_charon_s": (max(traffic_ns, _last_ns(lab, "client-imported")) - declared_ns) / 1e9,
            "false_failures": sum(each.gateway != "a" for each in _reports(lab, "gateway-failed")),
        }
        print(found, flush=True)
        if reboots:
            found |= _reboot(lab, crowd, clients, sample)
        asked_ns = time.time_ns()
        for start in range(0, clients, _PINGS_AT_ONCE):
            crowd.ping(range(start, min(start + _PINGS_AT_ONCE, clients)))
            time.sleep(0.05)
        time.sleep(1)
        return {
            **found,
            "unanswered": sum(not crowd.first_reply_ns(each, after_ns=asked_ns) for each in range(clients)),
            "repeated": crowd.repeated_sequence_numbers(),
        }


def _arm(lab: Laboratory, crowd: Crowd, clients: int) -> dict[str, float]:
    """Connect the clients. Return what their copies and messages cost a standby."""

    def used() -> tuple[float, int]:
        pages = Path(f"/proc/{lab.nodes['b'].pid}/statm").read_text().split()[1]
        return lab.cpu_seconds()["gossipsa of b"], int(pages) * os.sysconf("SC_PAGE_SIZE")

    before_s, before_bytes = used()
    crowd.connect(lab.nodes["a"], kernel="xfrm" if lab.kind.service else "memory")
    _await(lambda: _summary(lab, "a")["copies"].get("2", 0) >= clients, "copies")
    _await(lambda: all(_summary(lab, name)["armed"].get("a", 0) >= clients for name in "bc"), "the arming")
    if lab.kind.service:
        lab.wait_until_held("a", by="a", timeout_s=30)
    armed_s, armed_bytes = used()
    # A daemon's first examination loads many modules. In the lab, it always has findings.
    _await(lambda: all(lab.nodes[name].count_logged("check-failed") for name in "bc"), "the examinations")
    idle_s = used()[0]
    time.sleep(_IDLE_S)
    return {
        "armed_bytes": (armed_bytes - before_bytes) / clients,
        # A rekey replaces the copy and its messages twice: with the new CHILD_SA, and without the old one.
        "armed_core_share": 2 * (armed_s - before_s) / 3_600,
        "idle_core_share": (used()[0] - idle_s) / _IDLE_S,
    }


def _reboot(lab: Laboratory, crowd: Crowd, clients: int, sample: range) -> dict[str, float]:
    other, holder = sorted("bc", key=lambda name: _owned(lab, name))
    _await(lambda: _summary(lab, other)["armed"].get(holder, 0) >= clients, "the arming")
    admin = admin_socket(lab.nodes[holder].configuration)
    with crowd.pinging(sample, interval_s=_SAMPLE_INTERVAL_S):
        began_ns = time.time_ns()
        _await(lambda: ask_daemon(admin, {"op": "drain-for-stop"})["done"], "the drain")
        drained_s = (time.time_ns() - began_ns) / 1e9
        lab.power_cut(holder)
        _await_imports(lab, other, clients)
        return {
            "drained_s": drained_s,
            "reboot_outage_s": max(crowd.silence_s(each, since_ns=began_ns) for each in sample),
        }


def _await_imports(lab: Laboratory, names: str, clients: int) -> None:
    _await(lambda: sum(_owned(lab, name) for name in names) >= clients, "the takeover")
    _await(lambda: not any(_summary(lab, name).get("kernel_only") for name in names), "the imports")


def _summary(lab: Laboratory, name: str) -> dict[str, Any]:
    return ask_daemon(admin_socket(lab.nodes[name].configuration), {"op": "summary"})


def _owned(lab: Laboratory, name: str) -> int:
    return sum(_summary(lab, name)["copies"].values())


def _await(condition, what: str) -> None:
    # A summary of many clients costs processor time. The results come from events, not from this loop.
    wait_until(condition, timeout_s=_TIMEOUT_S, what=what, interval_s=max(0.5, _clients(0) / 2_000))


def _last_forwarded_ns(lab: Laboratory, clients: int) -> int:
    """If the armed messages did not cover all clients, the last activation counts."""
    is_complete = sum(report.count for report in _reports(lab, "clients-forwarding")) >= clients
    return _last_ns(lab, "clients-forwarding" if is_complete else "client-activated")


def _last_ns(lab: Laboratory, event: str) -> int:
    return max((report.wall_ns for report in _reports(lab, event)), default=0)


def _reports(lab: Laboratory, event: str) -> list[Report]:
    return [report for name in "bc" for report in lab.nodes[name].reports(event)]
