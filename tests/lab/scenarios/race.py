"""Failovers against the clock, for the `failover` table of `make bench`.

The gateways are on one LAN without delay, and the clients are a round trip of 40 ms away. The bench sets
the number of clients in `GOSSIPSA_LAB_CLIENTS`.
"""

import os
import time
from pathlib import Path
from typing import Any

from gossipsa.daemon._admin.admin_client import ask_daemon
from gossipsa.daemon.config import admin_socket_of
from tests.lab import topology, vrrp_pair
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.client_kind import PLAIN, ClientKind
from tests.lab.crowd import Crowd
from tests.lab.kernel_floor import floor_s
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

CLIENTS_VARIABLE = "GOSSIPSA_LAB_CLIENTS"
_BEHIND_NAT = ClientKind(service="lan", is_masqueraded=True)
_TIMEOUT_S = 600.0
_NEVER_MS = 3_600_000
_SAMPLE = 10
_SAMPLE_INTERVAL_S = 0.1
_PINGS_AT_ONCE = 50


def race_gossipsa(results: Path) -> dict[str, Any]:
    """Cut the power of a gateway with real clients, with the `local` profile."""
    with _laboratory(results, _clients(1), _BEHIND_NAT) as lab:
        lab.start_gateways()
        lab.start_gossipsa(more='[swim]\nprofile = "local"\n')
        lab.connect_clients()
        lab.wait_replicated(copies=2)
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
    return _crowd(results, ClientKind(service="lan", installs_routes=False))


def race_crowd_redirected(results: Path) -> dict[str, Any]:
    """The same by redirect."""
    return _crowd(results, ClientKind(installs_routes=False))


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


def _crowd(results: Path, kind: ClientKind) -> dict[str, Any]:
    clients, owner = _clients(1_000), topology.GATEWAY["a"]
    found = {"floor_s": floor_s(clients)}
    with (
        _laboratory(results, 0, kind) as lab,
        Crowd(clients, of=owner, at=kind.gateway_address(owner)) as crowd,
    ):
        lab.start_gateways()
        # Invented clients cannot rekey.
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.gateways["a"].kill()
        crowd.connect(lab.nodes["a"], kernel="xfrm" if kind.service else "memory")
        _await(lambda: _summary(lab, "a")["copies"].get("2", 0) >= clients, "copies")
        if kind.service:
            lab.wait_until_held("a", by="a", timeout_s=30)
        time.sleep(3)
        sample = range(0, clients, clients // _SAMPLE)
        with crowd.pinging(sample, interval_s=_SAMPLE_INTERVAL_S):
            fault_ns = lab.power_cut("a")
            # The sample's first replies are awaited here, because admin requests would load the gateways.
            _await(lambda: all(crowd.first_reply_ns(each, after_ns=fault_ns) for each in sample), "replies")
            _await(lambda: sum(_owned(lab, name) for name in "bc") >= clients, "the takeover")
            _await(lambda: not any(_summary(lab, name).get("kernel_only") for name in "bc"), "the imports")
        for start in range(0, clients, _PINGS_AT_ONCE):
            crowd.ping(range(start, min(start + _PINGS_AT_ONCE, clients)))
            time.sleep(0.05)
        time.sleep(1)
        declared_ns = fault_ns + int(lab.detection_s("a", fault_ns) * 1e9)
        # The sample may miss the client that was unblocked last, so its event counts too.
        last_ns = max(crowd.first_reply_ns(each, after_ns=fault_ns) for each in sample)
        traffic_ns = max(last_ns, _last_unblocked_ns(lab))
        return {
            **found,
            "traffic_s": (traffic_ns - declared_ns) / 1e9,
            "in_charon_s": (max(traffic_ns, _last_ns(lab, "client-imported")) - declared_ns) / 1e9,
            "unanswered": sum(not crowd.first_reply_ns(each, after_ns=fault_ns) for each in range(clients)),
            "repeated": crowd.repeated_sequence_numbers(),
        }


def _summary(lab: Laboratory, name: str) -> dict[str, Any]:
    return ask_daemon(admin_socket_of(lab.nodes[name].configuration), {"op": "summary"})


def _owned(lab: Laboratory, name: str) -> int:
    return sum(_summary(lab, name)["copies"].values())


def _await(condition, what: str) -> None:
    # A summary of many clients costs processor time. The results come from events, not from this loop.
    wait_until(condition, timeout_s=_TIMEOUT_S, what=what, interval_s=max(0.5, _clients(0) / 2_000))


def _last_unblocked_ns(lab: Laboratory) -> int:
    first_ns: dict[str | None, int] = {}
    for report in (report for name in "bc" for report in lab.nodes[name].reports()):
        if report.event in ("client-forwarding", "client-activated"):
            first_ns.setdefault(report.client, report.wall_ns)
    return max(first_ns.values())


def _last_ns(lab: Laboratory, event: str) -> int:
    reports = (report for name in "bc" for report in lab.nodes[name].reports())
    return max((report.wall_ns for report in reports if report.event == event), default=0)
