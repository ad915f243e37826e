"""Gateway after gateway dies before it could replace a key: none of its numbers is left for the last one."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.lost_lanes import lose_lanes
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 5
_NEVER_MS = 3_600_000
_MOVE_TIMEOUT_S = 30.0
_REKEY_TIMEOUT_S = 30.0
_SETTLE_S = 3.0


def no_numbers(results: Path) -> dict[str, Any]:
    """Every instance that dies takes its lanes with it."""
    with Laboratory(results, clients=_CLIENTS) as lab:
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        clients = WatchedClients(lab)

        first_ns = lab.power_cut("a")
        moved = [lab.wait_until_moved(clients.before, away_from="a", timeout_s=_MOVE_TIMEOUT_S)]
        lab.power_on("a")
        lab.wait_replicated(copies=2)

        lab.power_cut("b")
        lab.power_cut("c")
        moved.append(lab.wait_until_served_by("a", timeout_s=_MOVE_TIMEOUT_S))
        lab.power_on("b", without_power=("c",))
        lab.wait_replicated(copies=1, without=("c",))
        lose_lanes(lab, owner="a", standby="b", clients=_CLIENTS + len(lab.bystanders))

        before = lab.client_statuses()
        last_ns = lab.power_cut("a")
        moved.append(lab.wait_until_served_by("b", timeout_s=_MOVE_TIMEOUT_S))
        rekeyed = lab.wait_rekeyed(before, timeout_s=_REKEY_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        settled_ns = time.time_ns()
        rekeyed_children = lab.rekey_children(clients.names)
        rekeyed_ike = lab.rekey_ike(clients.names)
        end_ns = time.time_ns()

        clients.stop()
        old_spis = {status.esp_spi_in for status in before.values()}
        return {
            "moved": moved,
            "rekeyed": rekeyed,
            "sent_under_old_keys": sum(
                packet.spi in old_spis and packet.source == topology.GATEWAY["b"].address
                for packet in clients.packets.esp
                if packet.wall_ns >= last_ns
            ),
            "rekeyed_children": rekeyed_children,
            "rekeyed_ike": rekeyed_ike,
            "pings_lost_afterwards": clients.pings_lost(settled_ns, end_ns),
            **clients.moves(before=before, fault_ns=last_ns, end_ns=end_ns),
            **clients.findings(first_ns, end_ns),
        }
