"""A hundred clients under traffic, while each minute a gateway, charon or gossipsa dies or is restarted."""

import itertools
import os
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.laboratory import Laboratory
from tests.lab.takeover_report import new_connections

_CLIENTS = 100
_ROUND_S = 60.0
_PING_INTERVAL_MS = 500
_BEFORE_S = 2.0
_WITHOUT_POWER_S = 15.0
_RESTART_S = 2.0
_ROUNDS = 10
_WEARING = ("resident_kb", "descriptors", "log_bytes", "new_connections", "repeated_sequence_numbers")


def _cut_power(lab: Laboratory, name: str) -> None:
    lab.power_cut(name)
    time.sleep(_WITHOUT_POWER_S)
    lab.power_on(name)


def _kill_charon(lab: Laboratory, name: str) -> None:
    charon = lab.gateways[name]
    charon.kill()
    time.sleep(_RESTART_S)
    charon.start()
    charon.wait_ready()


def _kill_gossipsa(lab: Laboratory, name: str) -> None:
    lab.nodes[name].kill()
    time.sleep(_RESTART_S)
    lab.nodes[name].start()


def _replace_gossipsa(lab: Laboratory, name: str) -> None:
    lab.nodes[name].replace()


_FAULTS: tuple[tuple[str, Callable[[Laboratory, str], None]], ...] = (
    ("power cut", _cut_power),
    ("charon killed", _kill_charon),
    ("gossipsa killed", _kill_gossipsa),
    ("power cut", _cut_power),
    ("gossipsa replaced", _replace_gossipsa),
)


def endurance(results: Path) -> dict[str, Any]:
    """Ten minutes of faults, with the daemons' memory, descriptors and log volume after each."""
    with Laboratory(results, clients=_CLIENTS, bystanders=1) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        print(
            "minute, fault, gateway and its clients, longest silence, new connections, kB, descriptors, log"
        )
        found = []
        for minute, (what, fault) in zip(range(_ROUNDS), itertools.cycle(_FAULTS)):
            found.append({"minute": minute, "fault": what, **_round(lab, fault)})
            print(*found[-1].values(), sep="\t", flush=True)
        first = _ROUNDS // 2
        findings = {"at_first": _worst(found[:first]), "later": _worst(found[first:])}
        print(*(f"{when}: {worst}" for when, worst in findings.items()), sep="\n")
        return {**findings, "rounds": found, "clients_at_end": len(lab.client_statuses())}


def _worst(rounds: list[dict[str, Any]]) -> dict[str, float]:
    """The most of everything that may wear out; silences by fault."""
    worst = {measure: max(each[measure] for each in rounds) for measure in _WEARING}
    for what in dict(_FAULTS):
        worst[f"silence_s, {what}"] = max(each["silence_s"] for each in rounds if each["fault"] == what)
    return worst


def _round(lab: Laboratory, fault: Callable[[Laboratory, str], None]) -> dict[str, Any]:
    """The fault meets the gateway with most clients."""
    ends_s = time.monotonic() + _ROUND_S
    ((name, clients),) = Counter(lab.gateways_serving().values()).most_common(1)
    logged = _log_bytes(lab)
    capture = Capture(topology.CLIENT.name, topology.CLIENT.wan, lab.scratch / "client.pcap")
    pings = lab.ping_clients(interval_ms=_PING_INTERVAL_MS)
    time.sleep(_BEFORE_S)
    fault_ns = time.time_ns()
    fault(lab, name)
    time.sleep(max(0, ends_s - time.monotonic()))
    end_ns = time.time_ns()
    logs, packets = pings.stop(), capture.stop()
    processes = [Path(f"/proc/{node.pid}") for node in lab.nodes.values()]
    return {
        "gateway": name,
        "clients": clients,
        "silence_s": round(max(log.silence_s(fault_ns, end_ns) for log in logs.values()), 2),
        "new_connections": new_connections(packets, start_ns=fault_ns, end_ns=end_ns),
        "resident_kb": max(map(_resident_kb, processes)),
        "descriptors": max(len(os.listdir(process / "fd")) for process in processes),
        "log_bytes": _log_bytes(lab) - logged,
        "repeated_sequence_numbers": len(repeated_sequence_numbers(packets.esp)),
    }


def _log_bytes(lab: Laboratory) -> int:
    return sum(node.log.stat().st_size for node in lab.nodes.values())


def _resident_kb(process: Path) -> int:
    return int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 1024
