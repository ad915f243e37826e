"""Switchovers that gossipsa starts by itself: away from a gateway without charon, and the failback."""

import time
from pathlib import Path
from typing import Any

from tests.lab.laboratory import ClientStatus, Laboratory
from tests.lab.strongswan import CHILD, Charon
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 10
_ABSENCE_MS = 3000
_FAILBACK_MS = 5000
"""Long enough to inspect the gateway after charon's restart, before any client returns."""
_WITHOUT_POWER_S = 6.0
_SETTLE_S = 1.0
_TIMEOUT_S = 40.0


def planned_moves(results: Path) -> dict[str, Any]:
    """charon of gateway a stays dead until its clients have moved. They fail back after a power cycle."""
    with Laboratory(results, clients=_CLIENTS) as lab:
        _force_encapsulation(lab.client_host, "c001")
        lab.start_gateways()
        lab.start_gossipsa(ike_daemon_absence_ms=_ABSENCE_MS, return_after_ms=_FAILBACK_MS)
        clients = WatchedClients(lab)

        killed_ns = lab.timeline.set_origin("a", "charon killed")
        lab.gateways["a"].kill()
        # This request is still unanswered when the client is redirected. Its later rekeys wait behind it.
        with lab.client_host.vici() as vici:
            vici.request("rekey", {"child": CHILD, "ike": clients.names[0]})
        lab.wait_until_moved(clients.before, away_from="a", timeout_s=_TIMEOUT_S)
        away = _after_move(lab, clients.before)

        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        held_after = clients.held_by("a")
        moved_ns = time.time_ns()
        lab.power_cut("a")
        time.sleep(_WITHOUT_POWER_S)

        before_failback = lab.client_statuses()
        back_ns = lab.timeline.set_origin("a", "power is back")
        lab.power_on("a")
        lab.wait_until_served_by("a", timeout_s=_TIMEOUT_S)
        failback = _after_move(lab, before_failback)
        end_ns = time.time_ns()

        clients.stop()
        return {
            "absence_s": _ABSENCE_MS / 1000,
            "held_after": held_after,
            "away": {
                **away,
                **clients.moves(fault_ns=killed_ns, end_ns=moved_ns),
                "pings_lost": clients.pings_lost(killed_ns, moved_ns),
            },
            "failback": {
                **failback,
                **clients.moves(before=before_failback, fault_ns=back_ns, end_ns=end_ns),
                "pings_lost": clients.pings_lost(back_ns, end_ns),
            },
            **clients.findings(killed_ns, end_ns),
        }


def _after_move(lab: Laboratory, before: dict[str, ClientStatus]) -> dict[str, Any]:
    """Wait for the new owners' rekeys, and then have the clients rekey."""
    rekeyed = lab.wait_rekeyed(before, timeout_s=_TIMEOUT_S)
    time.sleep(_SETTLE_S)
    return {
        "rekeyed_by_owner": sorted(rekeyed),
        "serving": lab.gateways_serving(),
        "encapsulated": _encapsulated(lab.client_host),
        "rekeyed_children": sorted(lab.rekey_children(list(before))),
        "rekeyed_ike": sorted(lab.rekey_ike(list(before))),
    }


def _force_encapsulation(host: Charon, client: str) -> None:
    """Have a client ask for ESP in UDP, as if it were behind a NAT."""
    configuration = host.directory / "swanctl" / "swanctl.conf"
    text = configuration.read_text()
    assert f" {client} {{\n" in text
    configuration.write_text(text.replace(f" {client} {{\n", f" {client} {{\n        encap = yes\n", 1))


def _encapsulated(host: Charon) -> list[str]:
    """Return the clients that have ESP in UDP."""
    return sorted(
        {name for name, sa in host.sas() for child in sa.get("child-sas", {}).values() if "encap" in child}
    )
