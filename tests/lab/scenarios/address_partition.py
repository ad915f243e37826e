"""A living gateway that the others cannot see: one of them takes its address too."""

import subprocess
import time
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 2
_TIMEOUT_S = 30.0
_SETTLE_S = 3.0
_BACK_S = 1.0
_CALLED_S = 4.0
"""In that time a taker has tried the way to each client several times."""
_ANNOUNCED_S = 10.5
"""For so long a gateway tells the link of an address that it has taken."""


def address_partition(results: Path) -> dict[str, Any]:
    """First the router sends to the taker, and back; then to the old gateway alone. It heals both times."""
    kind = ClientKind(service="lan", is_masqueraded=True, has_mobike=False)
    address = topology.GATEWAY["a"].service(4)
    with Laboratory(results, clients=_CLIENTS, bystanders=1, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        held_s = time.monotonic()
        watched = WatchedClients(lab)
        time.sleep(max(0, held_s + _ANNOUNCED_S - time.monotonic()))

        topology.part(topology.GATEWAY["a"])
        parted_ns = lab.timeline.set_origin("a", "out of the others' sight; the router follows the taker")
        wait_until(
            lambda: len(lab.takers_of("a", parted_ns)) == _CLIENTS,
            timeout_s=_TIMEOUT_S,
            what="all clients to move",
        )
        (standby,) = set(lab.takers_of("a", parted_ns))
        lab.timeline.note(standby, "serves the clients of a")
        time.sleep(_ANNOUNCED_S)
        back_ns = time.time_ns()
        topology.keep_neighbour(address, topology.GATEWAY["a"])
        topology.follow_neighbours(address)
        lab.timeline.note("a", "gets their packets again, until the router hears of another one")
        time.sleep(_BACK_S)
        topology.join(topology.GATEWAY["a"])
        lab.wait_until_held("a", by=standby, timeout_s=_TIMEOUT_S)
        served_after_going_back = sorted(lab.wait_until_receiving(watched.names, timeout_s=_SETTLE_S))
        time.sleep(_BACK_S)
        moved_ns = time.time_ns()

        # Caches may keep an address for long, whoever announces it.
        topology.keep_neighbour(address, topology.GATEWAY[standby])
        topology.part(topology.GATEWAY[standby])
        lab.timeline.note(standby, "out of the others' sight; the router goes on sending there")
        lab.wait_until_held_by_two("a", timeout_s=_TIMEOUT_S)
        time.sleep(_CALLED_S)
        topology.join(topology.GATEWAY[standby])
        lab.wait_until_held("a", by=standby, timeout_s=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        stayed_ns = time.time_ns()

        rekeyed_children = lab.rekey_children(watched.names)
        rekeyed_ike = lab.rekey_ike(watched.names)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()
        watched.stop()
        silences = [watched.silences(*each) for each in pairwise((parted_ns, back_ns, moved_ns, stayed_ns))]
        longest = [max(each.values()) for each in silences]
        figures = (
            f"silence of clients that move: {longest[0]} s, go back: {longest[1]} s, stay: {longest[2]} s"
        )
        print(figures)
        return {
            "figures": figures,
            "taker": standby,
            "silences_s": silences[0],
            "silences_after_going_back_s": silences[1],
            "served_after_going_back": served_after_going_back,
            "silences_of_stayers_s": silences[2],
            "rekeyed_children": sorted(rekeyed_children),
            "rekeyed_ike": sorted(rekeyed_ike),
            "pings_lost_afterwards": watched.pings_lost(stayed_ns, end_ns),
            **watched.findings(parted_ns, end_ns),
        }


def dropped_in_partition(results: Path) -> dict[str, Any]:
    """The old gateway's charon drops a client that has moved, while packets for it still arise there."""
    kind = ClientKind(service="lan", is_masqueraded=True, has_mobike=False)
    old = topology.GATEWAY["a"]
    with Laboratory(results, clients=1, bystanders=0, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        (client,) = lab.client_statuses().values()
        pings = lab.ping_clients()
        topology.part(old)
        parted_ns = lab.timeline.set_origin("a", "out of the others' sight")
        wait_until(lambda: lab.takers_of("a", parted_ns), timeout_s=_TIMEOUT_S, what="the client to move")
        pings.stop()
        route = f"ip route replace {client.virtual_address} via {old.inner_address}"
        topology.in_namespace(topology.SERVER, route.split())
        backwards = lab.ping_clients_backwards()
        time.sleep(_SETTLE_S)
        with lab.gateways["a"].vici() as vici:
            ((_, ike_sa),) = vici.list_sas()
            vici.request("terminate", {"ike-id": ike_sa["uniqueid"], "force": "yes", "timeout": "-1"})
        dropped_ns = time.time_ns()
        own_ping = ["ping", "-nq", "-i", "0.1", "-w", str(int(_SETTLE_S)), client.virtual_address]
        subprocess.run(["ip", "netns", "exec", "a", *own_ping], stdout=subprocess.DEVNULL, check=False)
        sent_us = backwards.stop()[client.virtual_address].sent_us
        return {
            "policies": topology.in_namespace(
                "a", ["ip", "xfrm", "policy", "list", "dst", client.virtual_address]
            ),
            "pings_after": sum(sent * 1000 > dropped_ns for sent in sent_us),
        }
