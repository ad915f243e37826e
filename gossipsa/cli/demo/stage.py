"""The gateways and clients of a run, and their current state for the screen."""

from collections import Counter
from collections.abc import Sequence
from itertools import takewhile

from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.gateway_processes import GatewayProcess
from gossipsa.cli.demo.happenings import EventFiles
from gossipsa.cli.demo.picture import Legend
from gossipsa.cli.demo.screen import ClientCell, GatewayRow, ScreenState
from gossipsa.cli.demo.timeline import reported_timeline
from gossipsa.identifiers import Endpoint

_NS_PER_S = 1_000_000_000
_STATES = {"failed": "dead", "left": "left", "suspected": "suspected", "alive": "alive"}
"""The first of these that any other gateway reports is shown."""
_COLOURS = ("#0072B2", "#E69F00", "#009E73", "#CC79A7", "#56B4E9", "#D55E00", "#F0E442", "#999999")
"""Okabe and Ito's palette, for readers with colour vision deficiency."""


class Stage:
    """The gateways and the clients of a run.

    Args:
        silent_after_ns: a client that has received nothing for this long is shown as without traffic.
    """

    def __init__(
        self,
        *,
        gateways: Sequence[GatewayProcess],
        clients: Sequence[Client],
        events: EventFiles,
        silent_after_ns: int,
    ) -> None:
        self.gateways = {gateway.files.ike: gateway for gateway in gateways}
        self.clients = clients
        self.events = events
        self.legend = Legend(
            names={endpoint: gateway.files.name for endpoint, gateway in self.gateways.items()},
            colours=colours_of(tuple(self.gateways)),
        )
        self.phase = ""
        self.killed: tuple[Endpoint, int] | None = None
        """Which gateway was killed, and when (ns)."""
        self._silent_after_ns = silent_after_ns
        self._home = {client.client: client.gateway for client in clients}

    def is_silent(self, client: Client, *, now_ns: int) -> bool:
        """True if the client has not received a packet recently."""
        return not client.packets or now_ns - client.packets[-1].at_ns > self._silent_after_ns

    def look(self, *, now_ns: int) -> ScreenState:
        """The state to show now. Packet rates are those of the last second."""
        self.events.look()
        packets = self._packets_since(now_ns - _NS_PER_S)
        rows = []
        for endpoint, gateway in self.gateways.items():
            opinions = self.events.opinions_about(gateway.files.name)
            rows.append(
                GatewayRow(
                    name=gateway.files.name,
                    colour=self.legend.colours[endpoint],
                    process="killed" if gateway.is_killed else "running",
                    seen_as=next((text for state, text in _STATES.items() if opinions[state]), ""),
                    clients=[
                        ClientCell(
                            colour=self.legend.colours[self._home[client.client]],
                            is_silent=self.is_silent(client, now_ns=now_ns),
                        )
                        for client in self.clients
                        if client.gateway == endpoint
                    ],
                    packets_a_second=packets[endpoint],
                )
            )
        return ScreenState(phase=self.phase, rows=rows, happenings=self._story(now_ns))

    def _story(self, now_ns: int) -> list[str]:
        if self.killed is None:
            return []
        killed, killed_at_ns = self.killed
        entries = reported_timeline(self.events, name=self.legend.names[killed], killed_at_ns=killed_at_ns)
        orphans = [client for client in self.clients if self._home[client.client] == killed]
        moved = [client for client in orphans if client.gateway != killed]
        silent = sum(self.is_silent(client, now_ns=now_ns) for client in orphans)
        return [
            "",
            *(f"   {entry}" for entry in entries),
            f"   Clients redirected: {len(moved)} of {len(orphans)}. Without traffic: {silent}.",
        ]

    def _packets_since(self, since_ns: int) -> Counter[Endpoint]:
        return Counter(
            packet.gateway
            for client in self.clients
            for packet in takewhile(lambda packet: packet.at_ns > since_ns, reversed(client.packets))
        )


def colours_of(gateways: Sequence[Endpoint]) -> dict[Endpoint, str]:
    """A colour for each gateway, `#rrggbb`; they repeat after the eighth."""
    return {gateway: _COLOURS[index % len(_COLOURS)] for index, gateway in enumerate(gateways)}
