"""Clients of one gateway that talk to each other, and are then spread over two gateways."""

import itertools
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import CHILD, client_charon, client_connections
from tests.lab.traffic.plain_ping import PlainPing
from tests.lab.waiting import wait_until

_EACH_HOST = 3
_INTERVAL_MS = 100
_WATCHED_S = 1.0
_TIMEOUT_S = 30.0

type Pairs = dict[tuple[str, str], PlainPing]


class _FullTunnel(ClientKind):
    @property
    def inner_networks(self) -> str:
        return "0.0.0.0/0"


def client_pairs(results: Path) -> dict[str, Any]:
    """Six full-tunnel clients ping each other through two failovers, with and without routes between them."""
    # Without charon's routes, the guard device is the only route to a gateway's own clients.
    kind = _FullTunnel(installs_routes=False)
    with Laboratory(results, clients=2 * _EACH_HOST, bystanders=0, kind=kind) as lab:
        _split_clients(lab)
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        lab.connect_bystanders()
        lab.wait_replicated(copies=2)
        _spread_over_both_standbys(lab)
        pairs = _ping_pairs(lab)
        wait_until(
            lambda: all(ping.replies_ns() for ping in pairs.values()),
            timeout_s=_TIMEOUT_S,
            what="all pairs to talk",
        )
        phases = {"before": _watch(lab, pairs)}

        lab.power_cut("a")
        _wait_until_served(lab, without="a")
        phases["without routes"] = _watch(lab, pairs)

        _route_inside("add", "bc")
        routed_ns = time.time_ns()
        phases["with routes"] = _watch(lab, pairs)
        first_replies = [
            next((at for at in ping.replies_ns() if at > routed_ns), None) for ping in pairs.values()
        ]

        # The inner network sends packets for a client that has disconnected to its home gateway.
        lab.power_on("a")
        gone = lab.bystanders[0].name
        with lab.bystander_host.vici() as vici:
            vici.request("terminate", {"ike": gone, "timeout": "5000"})
        lab.bystanders = lab.bystanders[1:]
        phases["after a reboot and a disconnection"] = _watch(lab, pairs)

        _route_inside("delete", "bc")
        lab.wait_replicated(copies=2)
        second = next(name for name in "bc" if name in _serving(lab).values())
        lab.power_cut(second)
        _wait_until_served(lab, without=second)
        for name in {"a", "b", "c"} - {second}:
            lab.nodes[name].kill()
        phases["after a second failover, without gossipsa"] = _watch(lab, pairs)

        for ping in pairs.values():
            ping.stop()
        print(lab.timeline.table())
        return {
            "phases": phases,
            "rules": {name: topology.in_namespace(name, ["ip", "rule"]) for name in "abc"},
            "reached_after_s": [None if at is None else (at - routed_ns) / 1e9 for at in first_replies],
        }


def _split_clients(lab: Laboratory) -> None:
    """Put half of the clients on the other host, because a host delivers packets to its own addresses."""
    everyone = client_connections("c", "a", 2 * _EACH_HOST)
    lab.clients, lab.bystanders = everyone[:_EACH_HOST], everyone[_EACH_HOST:]
    (lab.scratch / "split").mkdir()
    lab.client_host, lab.bystander_host = (
        client_charon(host, lab.scratch / "split", clients=clients, kind=lab.kind)
        for host, clients in ((topology.CLIENT, lab.clients), (topology.BYSTANDER, lab.bystanders))
    )


def _spread_over_both_standbys(lab: Laboratory) -> None:
    """Reconnect a client until each standby would get one. A client's standby follows from its random ID."""
    name = lab.clients[0].name

    def are_spread() -> bool:
        predicted = ask_daemon(lab.nodes["a"].configuration.with_name("admin.sock"), {"op": "rehearse"})[
            "carried"
        ]
        if list(predicted.values()) == [2 * _EACH_HOST]:
            with lab.client_host.vici() as vici:
                vici.request("terminate", {"ike": name, "timeout": "5000"})
                vici.request("initiate", {"child": CHILD, "ike": name, "timeout": "10000"})
        return len(predicted) == 2 and sum(predicted.values()) == 2 * _EACH_HOST

    wait_until(are_spread, timeout_s=2 * _TIMEOUT_S, what="both standbys to have clients", interval_s=0.5)


def _ping_pairs(lab: Laboratory) -> Pairs:
    return {
        (source.name, destination.name): PlainPing(
            topology.CLIENT.name,
            destination.virtual_address,
            source=source.virtual_address,
            output=lab.scratch / f"ping-{source.name}-{destination.name}",
            interval_ms=_INTERVAL_MS,
        )
        for source, destination in itertools.product(
            lab.client_statuses().values(), lab.bystander_statuses().values()
        )
    }


def _serving(lab: Laboratory) -> dict[str, str]:
    statuses = lab.client_statuses() | lab.bystander_statuses()
    return {name: topology.GATEWAY_AT[status.gateway_address].name for name, status in statuses.items()}


def _wait_until_served(lab: Laboratory, *, without: str) -> None:
    def have_moved() -> bool:
        serving = _serving(lab)
        return len(serving) == len(lab.clients) + len(lab.bystanders) and without not in serving.values()

    wait_until(have_moved, timeout_s=_TIMEOUT_S, what=f"the clients to leave {without}", interval_s=0.3)
    time.sleep(_WATCHED_S)


def _route_inside(action: str, gateways: Iterable[str]) -> None:
    """Give gateways the clients' routes by the inner network, or withdraw them, as a routing daemon would."""
    for name in gateways:
        route = f"route {action} {topology.POOLS} via {topology.SERVER_ADDRESS} proto bgp"
        topology.in_namespace(name, ["ip", *route.split()])


def _watch(lab: Laboratory, pairs: Pairs) -> list[dict[str, Any]]:
    """Return for each pair the gateways of its two clients, and whether a ping was answered."""
    since_ns = time.time_ns()
    time.sleep(_WATCHED_S)
    serving = _serving(lab)
    return [
        {"gateways": [serving.get(name) for name in pair], "answered": ping.has_replies_after(since_ns)}
        for pair, ping in pairs.items()
    ]
