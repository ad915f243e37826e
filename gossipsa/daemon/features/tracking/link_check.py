"""Checks one link again and again: it must have a carrier, and one of its routers must answer."""

from contextlib import closing, suppress

import trio

from gossipsa.backends.addresses.host import interface_index
from gossipsa.backends.netlink.links import LinkState, decode_link_state, encode_link_query
from gossipsa.backends.netlink.neighbours import NUD_INCOMPLETE, list_neighbours
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.link import has_neighbour_discovery
from gossipsa.backends.packets.router_probe import Router, RouterProbe
from gossipsa.core.model.uplink import FAILURES_FOR_DOWN
from gossipsa.daemon.addresses.filtered_link import probe_for
from gossipsa.daemon.features.tracking.links import link_problem
from gossipsa.daemon.features.tracking.service_links import works_without_answers
from gossipsa.errors import KernelError

INTERVAL_S = 0.2
"""The time between two checks, and how long a router has to answer."""
_RESOLVED_MAX = 3
"""Switches with ARP inspection allow about 15 packets a second."""


class LinkCheck:
    """The state of one link's check.

    Attributes:
        failures: how many checks in a row have failed.
        problem: why the link is down; empty if it is not. A single lost answer is no problem.
        has_bounced: the carrier has changed between the last two checks, even if both found it up.
    """

    def __init__(self, interface: str) -> None:
        self.failures = 0
        self.problem = ""
        self.has_bounced = False
        self._carrier_changes: int | None = None
        self._interface = interface
        self._probes: list[RouterProbe] = []
        self._answering: RouterProbe | None = None
        """The router that answered last."""
        self._needs_no_answer = False
        """True while no router has ever answered, although the link was seen to work."""

    @property
    def _routers(self) -> tuple[Router, ...]:
        return tuple(probe.router for probe in self._probes)

    def set_routers(self, routers: tuple[Router, ...]) -> None:
        """Probe these routers from now on. Without any, only the carrier is checked."""
        if routers == self._routers:
            return
        for probe in self._probes:
            probe.close()
        self._probes, self._answering, self._needs_no_answer = [], None, False
        with suppress(OSError):
            if routers and has_neighbour_discovery(self._interface):
                self._probes = [RouterProbe(self._interface, router) for router in routers]

    async def run(self, kernel: RequestSocket) -> None:
        """Check the link once, in at most `INTERVAL_S`."""
        self.has_bounced = False
        # A query that fails says nothing about the link, so the previous result stays.
        with suppress(KernelError):
            (link,) = await kernel.ask([encode_link_query(self._interface)], decode_link_state)
            if isinstance(link, LinkState):
                self.has_bounced = self._carrier_changes not in (None, link.carrier_changes)
                self._carrier_changes = link.carrier_changes
            problem, was_down = link_problem(link), self.has_bounced or bool(self.problem)
            self.failures = 0 if not problem and await self._passes_frames(kernel) else self.failures + 1
            if not problem and self.failures >= FAILURES_FOR_DOWN:
                problem = f"no answer from router {' or '.join(str(each.address) for each in self._routers)}"
            self.problem = problem
            if was_down and not self.failures:
                await self._resolve_neighbours(kernel)

    async def _resolve_neighbours(self, kernel: RequestSocket) -> None:
        """Repeat the ARP requests that an outage has swallowed. The kernel would wait for up to a second."""
        interface = interface_index(self._interface)
        waiting = [each for each in await list_neighbours(kernel, interface) if each.state == NUD_INCOMPLETE]
        for each in waiting[:_RESOLVED_MAX]:
            with suppress(OSError), closing(probe_for(each.address, interface)) as probe:
                await probe.ask(timeout_s=0)

    async def _passes_frames(self, kernel: RequestSocket) -> bool:
        answered = []

        async def ask(probe: RouterProbe) -> None:
            if await probe.ask(timeout_s=0 if self._needs_no_answer else INTERVAL_S):
                answered.append(probe)
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for probe in [self._answering] if self._answering and not self.failures else self._probes:
                nursery.start_soon(ask, probe)
        if answered:
            self._answering, self._needs_no_answer = answered[0], False
        elif self._probes and self._answering is None and not self._needs_no_answer:
            self._needs_no_answer = await works_without_answers(kernel, self._interface, self._routers)
        return bool(answered) or self._needs_no_answer or not self._probes
