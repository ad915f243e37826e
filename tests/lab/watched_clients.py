"""The clients of gateway a while something happens to it: replicated, captured, and pinged both ways."""

import time
from collections import Counter
from collections.abc import Mapping
from typing import Any

from tests.lab import topology
from tests.lab.capture import Capture, Packets, repeated_sequence_numbers
from tests.lab.laboratory import PING_INTERVAL_MS, ClientStatus, Laboratory
from tests.lab.leftovers import clients_in
from tests.lab.takeover_report import add_to_timeline, moves, new_connections, pings_lost, summary
from tests.lab.traffic.programs import PingLog, all_answered_at

_COPIES = 2
"""A client is only moved to a gateway that has a copy."""
_SETTLE_S = 2.0


class WatchedClients:
    """Connects all clients and bystanders, and watches them from when they are replicated until `stop`.

    Args:
        copies: of each client, for which it waits.

    Attributes:
        before: the clients as they were then.
        packets: what passed the clients' link; from `stop` on.
    """

    def __init__(self, lab: Laboratory, *, copies: int = _COPIES) -> None:
        self._lab = lab
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=copies)
        self._capture = Capture(topology.CLIENT.name, topology.CLIENT.wan, lab.scratch / "client.pcap")
        self.before = lab.client_statuses()
        # Both ways together not more than 500 a second: more would take half of the one processor. Those of
        # the clients tell how long they were without service.
        self._pings = lab.ping_clients(interval_ms=max(PING_INTERVAL_MS, 3 * len(lab.clients)))
        self._backwards = lab.ping_clients_backwards(interval_ms=max(PING_INTERVAL_MS, 6 * len(lab.clients)))
        self._bystander_pings = lab.ping_bystanders()
        self.packets: Packets
        self._logs: Mapping[str, PingLog]
        self._backward_logs: Mapping[str, PingLog]
        self._bystander_logs: Mapping[str, PingLog]
        time.sleep(_SETTLE_S)

    @property
    def names(self) -> list[str]:
        return list(self.before)

    def held_by(self, gateway: str) -> dict[str, Any]:
        """What a gateway's kernel and IKE daemon have of them."""
        addresses = [status.virtual_address for status in self.before.values()]
        return clients_in(self._lab.gateways[gateway], addresses)

    def stop(self) -> None:
        self._logs = self._pings.stop()
        self._backward_logs = self._backwards.stop()
        self._bystander_logs = self._bystander_pings.stop()
        self.packets = self._capture.stop()

    def moves(
        self, *, fault_ns: int, end_ns: int, before: dict[str, ClientStatus] | None = None
    ) -> dict[str, Any]:
        """How the clients moved within a time; for the timeline as well.

        Args:
            before: the clients as they were at its beginning, if they had moved since the watch began.
        """
        found = moves(
            self.packets, before=before or self.before, pings=self._logs, fault_ns=fault_ns, end_ns=end_ns
        )
        add_to_timeline(self._lab.timeline, found)
        return summary(found)

    def pings_lost(self, start_ns: int, end_ns: int) -> dict[str, list[int]]:
        """By client: from it, and to it."""
        return pings_lost(self.before, self._logs, self._backward_logs, start_ns=start_ns, end_ns=end_ns)

    def silences(self, start_ns: int, end_ns: int) -> dict[str, float]:
        """By client: the longest time without a reply to its pings, in seconds."""
        return {
            name: round(self._logs[status.virtual_address].silence_s(start_ns, end_ns), 3)
            for name, status in self.before.items()
        }

    def findings(self, start_ns: int, end_ns: int) -> dict[str, Any]:
        """What is asked of every scenario; the last question, since it prints the timeline."""
        timeline = self._lab.timeline
        self._lab.add_daemon_events(timeline, start_ns, end_ns)
        print(timeline.table())
        return {
            "clients": self.names,
            "answered_at_end": all_answered_at([*self._logs.values(), *self._backward_logs.values()], end_ns),
            "bystander_pings_lost": sum(
                log.lost_between(start_ns, end_ns) for log in self._bystander_logs.values()
            ),
            "new_connections": new_connections(self.packets, start_ns=start_ns, end_ns=end_ns),
            "repeated_sequence_numbers": repeated_sequence_numbers(self.packets.esp),
            "reported": {
                name: dict(Counter(report.event for report in node.reports()))
                for name, node in self._lab.nodes.items()
            },
            "timeline": timeline.rows(),
        }
