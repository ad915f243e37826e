"""A gateway dies, and the address to which its clients speak goes on answering at another one."""

import contextlib
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.watched_clients import WatchedClients

_MOVE_TIMEOUT_S = 20.0
_SETTLE_S = 3.0
_HEARING_S = 1.5
_REKEY_TIMEOUT_S = 20.0
_CLIENTS = 4
_COPIES = 2
_ADDRESS_UPDATE = "sending address list update"
"""What a charon logs that follows the addresses of its host."""
_BEHIND_A_NAT = ClientKind(service="lan", is_masqueraded=True, has_mobike=False)


def address_one(results: Path) -> dict[str, Any]:
    """One client behind a NAT that lets nothing in from a new address."""
    return _cut_power(results, clients=1, kind=ClientKind(service="lan", is_masqueraded=True))


def address_masqueraded(results: Path) -> dict[str, Any]:
    """Clients behind a NAT that lets nothing in from a new address, every second one without MOBIKE."""
    return _cut_power(results, clients=_CLIENTS, kind=_BEHIND_A_NAT)


def address_fifty(results: Path) -> dict[str, Any]:
    """Fifty behind one public address, every second one without MOBIKE."""
    return _cut_power(results, clients=50, kind=_BEHIND_A_NAT)


def address_ipv6(results: Path) -> dict[str, Any]:
    """An IPv6 address, and neighbours that learn of it by advertisements."""
    return _cut_power(results, clients=_CLIENTS, kind=ClientKind(outside=6, service="lan"))


def address_by_route(results: Path) -> dict[str, Any]:
    """Gateways at different sites, of which the one that holds the address announces a route by BGP."""
    return _cut_power(results, clients=1, kind=ClientKind(service="route", is_masqueraded=True))


def address_there_and_back(results: Path) -> dict[str, Any]:
    """A power cut, and back by plan: clients behind a NAT, every second one without MOBIKE."""
    kind = _BEHIND_A_NAT
    with Laboratory(results, clients=_CLIENTS, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        watched = WatchedClients(lab)
        fault_ns = lab.power_cut("a")
        receiving = lab.wait_until_receiving(watched.names, timeout_s=_MOVE_TIMEOUT_S)
        (standby,) = lab.address_holders("a")
        lab.power_on("a")
        # It sees the other gateways a moment before it hears which addresses they hold.
        with contextlib.suppress(TimeoutError):
            lab.wait_until_held("a", by=standby, timeout_s=_HEARING_S)
        holders_when_back = lab.address_holders("a")
        rekeyed_by_taker = lab.wait_rekeyed(watched.before, timeout_s=_REKEY_TIMEOUT_S)
        lab.wait_replicated(copies=_COPIES)
        time.sleep(_SETTLE_S)
        moved_ns = time.time_ns()
        address = topology.GATEWAY["a"].service(kind.outside)
        move = lab.nodes[standby].command(
            "addresses", "move", address, "--to", "a", timeout_s=_MOVE_TIMEOUT_S
        )
        lab.timeline.note(standby, f"gossipsa addresses move: {move.stdout} {move.stderr}")
        receiving_again = lab.wait_until_receiving(watched.names, timeout_s=_MOVE_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        settled_ns = time.time_ns()
        rekeyed_children = lab.rekey_children(watched.names)
        rekeyed_ike = lab.rekey_ike(watched.names)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()

        watched.stop()
        silences, planned = watched.silences(fault_ns, moved_ns), watched.silences(moved_ns, settled_ns)
        figures = (
            f"silence after a power cut: up to {max(silences.values())} s, by plan: {max(planned.values())} s"
        )
        print(figures)
        return {
            "figures": figures,
            "receiving": sorted(receiving),
            "receiving_again": sorted(receiving_again),
            "taker": standby,
            "holders_when_back": holders_when_back,
            "holders": lab.address_holders("a"),
            "silences_s": silences,
            "planned_silences_s": planned,
            "address_updates": sum(
                charon.log.read_text().count(_ADDRESS_UPDATE) for charon in lab.gateways.values()
            ),
            "rekeyed_by_taker": sorted(rekeyed_by_taker),
            "rekeyed_children": sorted(rekeyed_children),
            "rekeyed_ike": sorted(rekeyed_ike),
            "pings_lost_afterwards": watched.pings_lost(settled_ns, end_ns),
            **watched.findings(fault_ns, end_ns),
        }


def _cut_power(results: Path, *, clients: int, kind: ClientKind) -> dict[str, Any]:
    with Laboratory(results, clients=clients, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        watched = WatchedClients(lab)
        fault_ns = lab.power_cut("a")
        receiving = lab.wait_until_receiving(watched.names, timeout_s=_MOVE_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        settled_ns = time.time_ns()
        holders = lab.address_holders("a")
        rekeyed_by_taker = lab.wait_rekeyed(watched.before, timeout_s=_REKEY_TIMEOUT_S)
        rekeyed_children = lab.rekey_children(watched.names)
        rekeyed_ike = lab.rekey_ike(watched.names)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()

        watched.stop()
        silences = watched.silences(fault_ns, settled_ns)
        figures = f"silence after a power cut: {min(silences.values())} to {max(silences.values())} s"
        print(figures)
        return {
            "figures": figures,
            "receiving": sorted(receiving),
            "holders": holders,
            "silences_s": silences,
            "detected_s": lab.detection_s("a", fault_ns),
            "rekeyed_by_taker": rekeyed_by_taker,
            "rekeyed_children": rekeyed_children,
            "rekeyed_ike": rekeyed_ike,
            "pings_lost_afterwards": watched.pings_lost(settled_ns, end_ns),
            "gateway_addresses": sorted({each.gateway_address for each in lab.client_statuses().values()}),
            "service_address": topology.GATEWAY["a"].service(kind.outside),
            **watched.findings(fault_ns, end_ns),
        }
