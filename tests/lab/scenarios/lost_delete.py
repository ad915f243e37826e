"""The DELETE that ends a gateway's rekey is lost, so the client still sends with the replaced CHILD_SA."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.watched_clients import WatchedClients

_IS_INFORMATIONAL = ("-p", "udp", "--sport", "4500", "-m", "u32", "--u32", "28=0&&47&0xFF=37")
_INSPECTED_S = 1.0
"""By then gossipsa has seen that the replaced outbound SA is gone. charon retransmits after 4 s."""
_WATCH_S = 12.0


def lost_delete(results: Path) -> dict[str, Any]:
    """The clients' owner restarts charon, is drained, and loses power, each time with DELETEs missing."""
    kind = ClientKind(service="lan", is_masqueraded=True)
    with Laboratory(results, clients=2, bystanders=1, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        watched = WatchedClients(lab)
        start_ns, faults = time.time_ns(), {}
        for fault in (_restart_charon, _drain, Laboratory.power_cut):
            faults[fault.__name__.lstrip("_")] = _strike(lab, fault)
        end_ns = time.time_ns()
        watched.stop()
        for found in faults.values():
            found["silence_s"] = max(watched.silences(*found.pop("span_ns")).values())
        return {"faults": faults, **watched.findings(start_ns, end_ns)}


def _strike(lab: Laboratory, fault: Callable[[Laboratory, str], object]) -> dict[str, Any]:
    (owner,) = lab.address_holders("a")
    rule = ("OUTPUT", *_IS_INFORMATIONAL, "-j", "DROP")
    topology.in_namespace(owner, ["iptables-legacy", "-w", "-A", *rule])
    with lab.gateways[owner].vici() as vici:
        for _, sa in lab.gateways[owner].sas():
            for child in sa["child-sas"].values():
                vici.request("rekey", {"child-id": child["uniqueid"]})
    time.sleep(_INSPECTED_S)
    before = _children(lab)
    fault_ns = lab.timeline.set_origin(owner, fault.__name__)
    fault(lab, owner)
    topology.in_namespace(owner, ["iptables-legacy", "-w", "-D", *rule])
    time.sleep(_WATCH_S)
    end_ns = time.time_ns()
    # A client keeps a deleted CHILD_SA for some seconds.
    time.sleep(_WATCH_S)
    return {"before": before, "after": _children(lab), "span_ns": (fault_ns, end_ns)}


def _children(lab: Laboratory) -> list[list[str]]:
    return [sorted(child["state"] for child in sa["child-sas"].values()) for _, sa in lab.client_host.sas()]


def _restart_charon(lab: Laboratory, name: str) -> None:
    lab.gateways[name].kill()
    lab.gateways[name].start()
    lab.gateways[name].wait_ready()


def _drain(lab: Laboratory, name: str) -> None:
    lab.nodes[name].command("drain", "--wait", timeout_s=60).check_returncode()
