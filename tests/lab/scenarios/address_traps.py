"""The ways in which a service address can cost a living gateway its clients."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 2
_TIMEOUT_S = 30.0
_SERVED_S = 1.0
_CALLED_S = 4.0
"""In that time a taker has tried the way to each client several times."""
_ANNOUNCED_S = 10.5
"""For so long a gateway tells the link of an address that it has taken."""
_PROBING_S = 28.0
"""Then charon has given up a client that does not answer on the path which it has chosen."""
_WATCHED_S = 8.0
_A = topology.GATEWAY["a"]
_ADDRESS = _A.service(4)
_ON_A_LAN = ClientKind(service="lan", is_masqueraded=True, has_mobike=False)
_ROUTED = ClientKind(service="route", is_masqueraded=True)


def trap_untested_path(results: Path) -> dict[str, Any]:
    """Another gateway takes the address of one that it cannot see, to which the router goes on sending.

    Without the path test, the clients' responses to the standby would end their IKE_SAs at the owner.
    """

    def spring(lab: Laboratory) -> int:
        topology.keep_neighbour(_ADDRESS, _A)
        topology.part(_A)
        since_ns = lab.timeline.set_origin("a", "out of the others' sight; the router goes on sending there")
        lab.wait_until_held_by_two("a", timeout_s=_TIMEOUT_S)
        time.sleep(_CALLED_S)
        topology.join(_A)
        return since_ns

    return _watch(results, _ON_A_LAN, spring)


def trap_roam_events(results: Path) -> dict[str, Any]:
    """The address of another gateway comes to the one that has the clients.

    With `roam_events`, its charon would then send from an address that the clients' NAT keeps out.
    With `install_routes = no` it asks the kernel in another way, and only tells them of the new address.
    """

    def spring(lab: Laboratory) -> int:
        since_ns = lab.timeline.set_origin("b", "passes its address on to a")
        address = topology.GATEWAY["b"].service(4)
        lab.nodes["b"].command("addresses", "move", address, "--to", "a", timeout_s=_TIMEOUT_S)
        lab.wait_until_held("b", by="a", timeout_s=_TIMEOUT_S)
        time.sleep(_PROBING_S)
        return since_ns

    kind = ClientKind(service="route", is_masqueraded=True, installs_routes=True)
    return _watch(results, kind, spring)


def trap_path_returns(results: Path) -> dict[str, Any]:
    """The router sends to the taker of a living gateway, and back to that gateway when the taker dies.

    The clients have seen higher numbers by then, and drop what their gateway sends. It learns of that when
    the taker is back. It must then reclaim the clients, and continue above those numbers.
    """

    def spring(lab: Laboratory) -> int:
        # No third one goes on in the taker's place.
        lab.power_cut("c")
        lab.wait_replicated(copies=1, without=("c",))
        time.sleep(_ANNOUNCED_S)
        topology.part(_A)
        parted_ns = lab.timeline.set_origin("a", "out of the others' sight; the router follows the taker")
        _wait_until_taken(lab, parted_ns)
        time.sleep(_SERVED_S)
        lab.power_cut("b")
        for gateway in topology.GATEWAYS:
            topology.remove_address(topology.GATEWAY["b"], gateway.service(4))
        topology.keep_neighbour(_ADDRESS, _A)
        topology.join(_A)
        lab.power_on("b", without_power=("c",))
        return lab.timeline.set_origin("b", "is back")

    return _watch(results, _ON_A_LAN, spring)


def trap_route_lingers(results: Path) -> dict[str, Any]:
    """The router knows two routes to the address: that of a dead gateway until the hold time of BGP ends.

    The new owner's route must have the better metric.
    """
    return _watch(results, _ROUTED, lambda lab: lab.power_cut("a"))


def trap_boot(results: Path) -> dict[str, Any]:
    """A gateway boots whose address another one has taken, and its gossipsa does not start.

    `gossipsa addresses boot` must leave the address with its new holder.
    """

    def spring(lab: Laboratory) -> int:
        fault_ns = lab.power_cut("a")
        topology.remove_address(_A, _ADDRESS)
        _wait_until_taken(lab, fault_ns)
        time.sleep(_ANNOUNCED_S)
        since_ns = lab.timeline.set_origin("a", "boots")
        topology.empty_kernel(_A)
        topology.drop_unsealed(_A)
        topology.mend(_A)
        lab.nodes["a"].command("addresses", "boot", timeout_s=_TIMEOUT_S)
        return since_ns

    return _watch(results, _ON_A_LAN, spring)


def _watch(results: Path, kind: ClientKind, spring: Callable[[Laboratory], int]) -> dict[str, Any]:
    """`spring` sets the trap off, and returns from when on the clients' silence counts."""
    with Laboratory(results, clients=_CLIENTS, bystanders=1, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        watched = WatchedClients(lab)
        since_ns = spring(lab)
        time.sleep(_WATCHED_S)
        end_ns = time.time_ns()
        rekeyed = lab.rekey_ike(list(lab.client_statuses()), timeout_s=_CALLED_S)
        watched.stop()
        silences = watched.silences(since_ns, end_ns)
        figures = f"silence: up to {max(silences.values())} s"
        print(figures)
        return {
            "figures": figures,
            "silences_s": silences,
            "rekeyed_ike": sorted(rekeyed),
            **watched.findings(since_ns, end_ns),
        }


def _wait_until_taken(lab: Laboratory, since_ns: int) -> None:
    wait_until(
        lambda: len(lab.takers_of("a", since_ns)) == _CLIENTS,
        timeout_s=_TIMEOUT_S,
        what="all clients to move",
    )
