"""Gateways behind a 1:1 NAT, configured only with `listen` and `advertise`."""

import time
from pathlib import Path
from typing import Any

from gossipsa.ikev2.registry import ExchangeType
from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.static_nat import PublicClients, laboratory_behind_nat
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 2
_TIMEOUT_S = 40.0


def gateway_nat(results: Path) -> dict[str, Any]:
    """Only gossipsa of gateway a is killed. Later the whole gateway loses power."""
    with laboratory_behind_nat(results, clients=_CLIENTS, kind=PublicClients()) as lab:
        watched = _start(lab)
        unprotected = _unprotected(lab)
        begun_ns = lab.timeline.set_origin("a", "gossipsa killed")
        lab.nodes["a"].kill()
        _wait_for(lab, "takeover-vetoed", times=2)
        steps = {"gossipsa killed": _where(lab, watched)}
        lab.power_cut("a")
        _wait_for(lab, "client-activated", times=_CLIENTS)
        steps["power cut"] = _where(lab, watched)
        return _findings(lab, watched, begun_ns, steps=steps, unprotected=unprotected)


def gateway_nat_maintenance(results: Path) -> dict[str, Any]:
    """Charon of gateway a crashes. Then the gateway is drained, and gets its clients back by failback."""
    with laboratory_behind_nat(results, clients=_CLIENTS, kind=PublicClients()) as lab:
        watched = _start(lab, return_after_ms=2000)
        unprotected = _unprotected(lab)
        begun_ns = lab.timeline.set_origin("a", "charon killed")
        lab.gateways["a"].kill()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        _wait_for(lab, "client-restored", times=_CLIENTS)
        steps = {"charon crash": _where(lab, watched)}
        lab.nodes["a"].command("drain", timeout_s=_TIMEOUT_S)
        _wait_for(lab, "client-activated", times=_CLIENTS)
        steps["drain"] = _where(lab, watched)
        lab.nodes["a"].command("undrain", timeout_s=_TIMEOUT_S)
        _wait_for(lab, "client-activated", times=2 * _CLIENTS)
        steps["failback"] = _where(lab, watched)
        return _findings(lab, watched, begun_ns, steps=steps, unprotected=unprotected)


def gateway_nat_service_address(results: Path) -> dict[str, Any]:
    """A provider's API moves a private service address together with its public address, after a power cut.

    The clients are behind a NAT of their own, and one has no MOBIKE.
    """
    kind = PublicClients(service="command", is_masqueraded=True, has_mobike=False)
    with laboratory_behind_nat(results, clients=_CLIENTS, kind=kind) as lab:
        watched = _start(lab)
        unprotected = _unprotected(lab)
        begun_ns = lab.power_cut("a")
        _wait_for(lab, "client-activated", times=_CLIENTS)
        steps = {"power cut": _where(lab, watched)}
        return _findings(lab, watched, begun_ns, steps=steps, unprotected=unprotected)


def _start(lab: Laboratory, **takeover: int) -> WatchedClients:
    lab.start_gateways()
    lab.start_gossipsa(**takeover)
    if (cloud := lab.floating_ips) is not None:
        wait_until(
            lambda: all(cloud.leads_to(each.service(4)) == each.name for each in topology.GATEWAYS),
            timeout_s=_TIMEOUT_S,
            what="each service address to be assigned",
        )
    return WatchedClients(lab)


def _unprotected(lab: Laboratory) -> list[str]:
    status = lab.nodes["a"].status()
    assert status is not None
    return [each["unprotected_because"] for each in status["clients"] if each["movable"] is False]


def _wait_for(lab: Laboratory, event: str, *, times: int) -> None:
    wait_until(
        lambda: sum(node.count_logged(event) for node in lab.nodes.values()) >= times,
        timeout_s=_TIMEOUT_S,
        what=f"{times} events {event}",
    )


def _where(lab: Laboratory, watched: WatchedClients) -> dict[str, str]:
    """The gateway address of each client that has traffic."""
    receiving = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
    return {name: each.gateway_address for name, each in lab.client_statuses().items() if name in receiving}


def _findings(lab: Laboratory, watched: WatchedClients, begun_ns: int, **found: Any) -> dict[str, Any]:
    rekeyed = {"children": lab.rekey_children(watched.names), "ike": lab.rekey_ike(watched.names)}
    end_ns = time.time_ns()
    watched.stop()
    findings = watched.findings(begun_ns, end_ns)
    # Path tests from a service address are IKE_SA_INIT requests too, and here come from a public address.
    findings["new_connections"] = sum(
        packet.exchange == ExchangeType.IKE_SA_INIT
        and not packet.is_response
        and packet.source == topology.CLIENT.address
        and packet.wall_ns >= begun_ns
        for packet in watched.packets.ike
    )
    return {**found, "rekeyed": rekeyed, **findings}
