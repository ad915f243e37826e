"""Faults after which no client may move: the gateway still serves, whatever the mesh believes."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.gossipsa_node import filter_mesh
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 10
# Several times what the mesh needs to find a gateway dead.
_WATCH_S = 8.0
_GOSSIPSA_RESTART_S = 5.0
CHARON_RESTART_S = 3.0


def no_move(results: Path) -> dict[str, Any]:
    """On gateway a, charon is killed, then gossipsa, and then the mesh port is filtered."""
    with Laboratory(results, clients=_CLIENTS) as lab:
        lab.start_gateways()
        # charon's restart takes longer than the default delay of a switchover.
        lab.start_gossipsa(ike_daemon_absence_ms=10_000)
        clients = WatchedClients(lab)
        began_ns, periods, serving = time.time_ns(), {}, {}
        for name, fault in FAULTS.items():
            lab.wait_replicated(copies=2)
            fault_ns = lab.timeline.set_origin("a", name)
            fault(lab)
            time.sleep(_WATCH_S)
            periods[name], serving[name] = (fault_ns, time.time_ns()), lab.gateways_serving()
        end_ns = time.time_ns()
        rekeyed_children = lab.rekey_children(clients.names)
        rekeyed_ike = lab.rekey_ike(clients.names)
        clients.stop()
        return {
            "faults": {
                name: {
                    "serving": serving[name],
                    "exchanges": dict(clients.packets.exchanges_between(*period)),
                    "pings_lost": clients.pings_lost(*period),
                    "silences_s": clients.silences(*period),
                }
                for name, period in periods.items()
            },
            "rekeyed_children": rekeyed_children,
            "rekeyed_ike": rekeyed_ike,
            **clients.findings(began_ns, end_ns),
        }


def _kill_gossipsa(lab: Laboratory) -> None:
    lab.nodes["a"].kill()
    time.sleep(_GOSSIPSA_RESTART_S)
    lab.nodes["a"].start()


def _filter_mesh(lab: Laboratory) -> None:
    filter_mesh(topology.GATEWAY["a"])
    time.sleep(_WATCH_S)
    topology.in_namespace("a", ["iptables-legacy", "-w", "-F"])
    wait_until(lab.nodes["a"].sees_all_members, timeout_s=60, what="gossipsa of a to see the mesh")


def _kill_charon(lab: Laboratory) -> None:
    charon = lab.gateways["a"]
    charon.kill()
    time.sleep(CHARON_RESTART_S)
    charon.start()
    charon.wait_ready()


FAULTS = {"charon_killed": _kill_charon, "gossipsa_killed": _kill_gossipsa, "mesh_filtered": _filter_mesh}
"""charon comes first: a gossipsa that has restarted rekeys the clients that it restores."""
