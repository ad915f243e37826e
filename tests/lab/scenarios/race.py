"""Failovers against the clock, for the `failover` table of `make bench`.

The gateways are on one LAN without delay, and the clients are a round trip of 40 ms away. The bench sets
the number of clients in `GOSSIPSA_LAB_CLIENTS`.
"""

import os
import time
from pathlib import Path
from typing import Any

from tests.lab import topology, vrrp_pair
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.client_kind import PLAIN, ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

CLIENTS_VARIABLE = "GOSSIPSA_LAB_CLIENTS"
_BEHIND_NAT = ClientKind(service="lan", is_masqueraded=True)
_TIMEOUT_S = 600.0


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
