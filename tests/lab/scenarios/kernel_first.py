"""Takeovers in which the kernel carries most clients before charon has them."""

import itertools
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from gossipsa.backends.reconciler.loop import Loop
from tests.lab import topology
from tests.lab.client_kind import PLAIN, ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.vrrp_pair import replace_in
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 80
_ASKING = 8
_TIMEOUT_S = 60.0
_NEVER_MS = 3_600_000
_HELD_UP_S = 12.0
_BEHIND_NAT = ClientKind(service="lan", is_masqueraded=True, has_mobike=False)


def kernel_first(results: Path) -> dict[str, Any]:
    """Cut the power of a gateway with 80 clients. Some rekey before charon has them, and one uses TCP.

    Then drain one of the new owners.
    """
    return _take_over(results, PLAIN, _rekey_early)


def kernel_first_gossipsa_killed(results: Path) -> dict[str, Any]:
    """The same by service address. The new owner's gossipsa is killed while charon imports the clients."""
    return _take_over(results, _BEHIND_NAT, _restart_gossipsa)


def kernel_first_ipv6(results: Path) -> dict[str, Any]:
    """The same by service address, with IPv6 outside, both families inside and no NAT."""
    return _take_over(results, ClientKind(service="lan", outside=6, inside=(4, 6)), _rekey_early)


def kernel_first_interfaces(results: Path) -> dict[str, Any]:
    """The same by service address, on route-based gateways with an XFRM interface."""
    kind = ClientKind(service="lan", installs_routes=False)
    return _take_over(results, kind, _rekey_early, prepare=_use_interfaces)


kernel_first_interfaces.has_interfaces = True


def kernel_first_charon_killed(results: Path) -> dict[str, Any]:
    """The same by service address. The new owner's charon is killed while it imports the clients."""
    return _take_over(results, _BEHIND_NAT, _restart_charon)


def kernel_first_liveness_checks(results: Path) -> dict[str, Any]:
    """Clients behind NAT check liveness while their import is held up. Then they roam and rekey."""
    # The daemons are forks of this process. The delay stands for thousands of clients ahead in the queue.
    Loop.quiet_s = _HELD_UP_S
    with Laboratory(
        results, clients=16, bystanders=0, kind=ClientKind(service="lan", is_masqueraded=True)
    ) as lab:
        edits = {" proposals = ": " dpd_delay = 1s\n proposals = "}
        replace_in(lab.client_host.swanctl_directory / "swanctl.conf", edits)
        replace_in(lab.client_host.directory / "strongswan.conf", {"enc = 0": "enc = 1"})
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        time.sleep(3)
        before = lab.client_statuses()

        def count(event: str) -> int:
            return sum(lab.nodes[name].count_logged(event) for name in "bc")

        lab.power_cut("a")
        wait_until(lambda: count("client-activated") >= len(before), timeout_s=_TIMEOUT_S, what="commits")
        logged = len(lab.client_host.log.read_text())
        time.sleep(_HELD_UP_S - 2)
        waiting = lab.client_host.log.read_text()[logged:]
        found = {
            "imported_early": count("client-imported"),
            "checks_with_nat_detection": len(re.findall(r"INFORMATIONAL request \d+ \[ N\(NATD_S", waiting)),
            "responses_with_it": len(re.findall(r"parsed INFORMATIONAL response \d+ \[ N\(NATD_S", waiting)),
        }
        wait_until(lambda: count("client-imported") >= len(before), timeout_s=_TIMEOUT_S, what="all imports")
        time.sleep(3)
        topology.change_address(topology.CLIENT, topology.SECOND_ADDRESS)
        time.sleep(2)
        rekeyed = lab.rekey_children(list(before), timeout_s=_TIMEOUT_S)
        pings = lab.ping_clients()
        receiving = lab.wait_until_receiving(list(before), timeout_s=_TIMEOUT_S)
        pings.stop()
        return found | {
            "rekeyed": len(rekeyed),
            "kept": sum(
                each.ike_spis == before[name].ike_spis for name, each in lab.client_statuses().items()
            ),
            "updates": lab.client_host.log.read_text()[logged:].count("N(UPD_SA_ADDR)"),
            "receiving": len(receiving),
            "corrections": count("client-ahead") + count("answer-lost"),
        }


def _take_over(
    results: Path,
    kind: ClientKind,
    disturb: Callable[[Laboratory], dict[str, Any]],
    *,
    prepare: Callable[[Laboratory], None] = lambda _: None,
) -> dict[str, Any]:
    with Laboratory(results, clients=_CLIENTS, kind=kind) as lab:
        prepare(lab)
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS, ike_daemon_absence_ms=10_000)
        watched = WatchedClients(lab)
        stream = lab.stream(watched.before[watched.names[-1]].virtual_address, interval_ms=10)
        fault_ns = lab.power_cut("a")
        found = disturb(lab)
        wait_until(
            lambda: _in_charon(lab, watched) >= _CLIENTS + len(lab.bystanders),
            timeout_s=_TIMEOUT_S,
            what="all imports",
        )
        silent = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
        rekeyed = lab.rekey_children(watched.names, timeout_s=_TIMEOUT_S)
        echoes = stream.stop()
        gaps_us = sorted(later - earlier for earlier, later in itertools.pairwise(echoes.echo_times_us))
        if kind.service is None:
            found |= _drain(lab, watched)
        end_ns = time.time_ns()
        watched.stop()
        return {
            **found,
            "waited_for_traffic": silent,
            "rekeyed": len(rekeyed),
            "tcp_error": echoes.error,
            "longest_tcp_gaps_s": [gap_us / 1e6 for gap_us in gaps_us[-4:]],
            "silences_s": watched.silences(fault_ns, end_ns),
            **watched.findings(fault_ns, end_ns),
        }


def _use_interfaces(lab: Laboratory) -> None:
    for gateway in topology.GATEWAYS:
        configuration = lab.gateways[gateway.name].swanctl_directory / "swanctl.conf"
        replace_in(configuration, {"local_ts =": "if_id_in = 7\nif_id_out = 7\nlocal_ts ="})
        commands = ("link add ipsec7 type xfrm if_id 7", "link set ipsec7 up")
        for command in (*commands, f"route add {gateway.pool} dev ipsec7"):
            topology.in_namespace(gateway.name, ["ip", *command.split()])


def _in_charon(lab: Laboratory, watched: WatchedClients) -> int:
    return sum(len(watched.held_by(name)["ike_sas"]) for name in "bc")


def _drain(lab: Laboratory, watched: WatchedClients) -> dict[str, Any]:
    lab.wait_replicated(copies=1, without=["a"])
    began_s = time.monotonic()
    lab.nodes["b"].command("drain", timeout_s=_TIMEOUT_S).check_returncode()
    wait_until(
        lambda: len(watched.held_by("c")["ike_sas"]) >= _CLIENTS and not watched.held_by("b")["ike_sas"],
        timeout_s=_TIMEOUT_S,
        what="the drain",
    )
    return {"drained_s": round(time.monotonic() - began_s, 2), "left_at_b": watched.held_by("b")}


def _importing(lab: Laboratory) -> str:
    """Wait until a charon has some of the clients. `client-imported` comes only after a whole round."""

    def ike_sas(name: str) -> int:
        with lab.gateways[name].vici() as vici:
            return int(vici.request("stats")["ikesas"]["total"])

    def having() -> list[str]:
        return [name for name in "bc" if ike_sas(name) > _CLIENTS // 4]

    wait_until(lambda: bool(having()), timeout_s=_TIMEOUT_S, what="imports", interval_s=0.01)
    return having()[0]


def _rekey_early(lab: Laboratory) -> dict[str, Any]:
    asking = list(lab.client_statuses())[:: _CLIENTS // _ASKING]
    wait_until(
        lambda: sum(lab.nodes[name].count_logged("client-activated") for name in "bc") >= _CLIENTS,
        timeout_s=_TIMEOUT_S,
        what="traffic for all clients",
        interval_s=0.01,
    )
    began_s = time.monotonic()
    rekeyed = lab.rekey_children(asking)
    return {"rekeyed_early": len(rekeyed), "early_rekeys_s": round(time.monotonic() - began_s, 2)}


def _restart_gossipsa(lab: Laboratory) -> dict[str, Any]:
    node = lab.nodes[_importing(lab)]
    node.kill()
    imported = node.count_logged("client-imported")
    node.start()
    return {"imported_before": imported}


def _restart_charon(lab: Laboratory) -> dict[str, Any]:
    name = _importing(lab)
    lab.gateways[name].kill()
    imported = lab.nodes[name].count_logged("client-imported")
    lab.gateways[name].start()
    lab.gateways[name].wait_ready()
    return {"imported_before": imported}
