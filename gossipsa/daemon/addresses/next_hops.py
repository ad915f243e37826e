"""Keeps a standby from attracting the inner traffic of an owner that still serves its clients.

A standby whose outer link is filtered beyond the router declares the owner dead, and takes the service
address to no effect. Taking the linked addresses too, or exporting client routes, would stop all traffic.
"""

import logging
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import trio

from gossipsa.backends.addresses.lan import LanBackend
from gossipsa.backends.packets.router_probe import RouterProbe
from gossipsa.daemon.addresses.filtered_link import probe_for
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import IpAddress

logger = logging.getLogger(__name__)

_PROBE_S, _PAUSE_S = 0.1, 0.3
"""The wait for an answer, and after one. Switches with ARP inspection allow about 15 packets a second."""
_UNANSWERED_AT_FIRST, _UNANSWERED_LATER = 3, 5
"""Probes in a row. A host that has answered once is known to be alive, so a few lost ones must not decide."""
_WARNED_AFTER = 8
"""Answers. An owner that has lost its uplink withdraws sooner."""
_ROUTING_SOCKETS = {"tcp": 179, "tcp6": 179, "raw": 89, "raw6": 89}
"""BGP's port and OSPF's protocol number, by their table in /proc."""


class NextHops:
    """Holds linked addresses back until no other host answers for them, or clients' packets arrive here."""

    def __init__(self, lan: LanBackend) -> None:
        self._lan = lan
        self._waits: dict[IpAddress, trio.CancelScope] = {}
        lan.held_back.update(lan.groups)

    def is_held_back(self, address: IpAddress) -> bool:
        return address in self._lan.held_back

    def proven(self, address: IpAddress) -> None:
        """Stop waiting, because clients' packets for the service address arrive here."""
        if address in self._waits:
            self._waits[address].cancel()

    def leaving(self, address: IpAddress) -> None:
        """Call before a service address is removed."""
        if (wait := self._waits.pop(address, None)) is not None:
            wait.cancel()
        if address in self._lan.groups:
            self._lan.held_back.add(address)

    def taken(self, address: IpAddress, nursery: trio.Nursery) -> None:
        """Start to wait for the linked addresses of a service address that is on this host."""
        if self.is_held_back(address) and address not in self._waits:
            self._waits[address] = trio.CancelScope()
            nursery.start_soon(self._follow, address, self._waits[address])

    async def _follow(self, address: IpAddress, wait: trio.CancelScope) -> None:
        with ExitStack() as sockets:
            # A link that cannot be probed has no other host on it, as far as this one can tell.
            with wait, suppress(OSError, GossipsaError):
                probes = [
                    sockets.enter_context(closing(probe_for(linked, interface)))
                    for interface, linked in (await self._lan.missing(address)).items()
                ]
                async with trio.open_nursery() as nursery:
                    for probe in probes:
                        nursery.start_soon(_await_silence, probe, address)
            if self._waits.get(address) is wait:
                del self._waits[address]
                self._lan.held_back.discard(address)
                # This adds them. If it fails, the holder's repair retries and reports that.
                with suppress(GossipsaError):
                    await self._lan.there((address,))


async def _await_silence(probe: RouterProbe, address: IpAddress) -> None:
    remaining, answers = _UNANSWERED_AT_FIRST, 0
    while remaining:
        remaining -= 1
        if await probe.ask(timeout_s=_PROBE_S):
            remaining, answers = _UNANSWERED_LATER, answers + 1
            if answers == _WARNED_AFTER:
                logger.warning(
                    "not taking the linked address %s: another host answers for it, and no client's packet "
                    "has reached %s here. Check this gateway's outer link and firewall",
                    probe.router.address,
                    address,
                )
            await trio.sleep(_PAUSE_S)


def has_routing_daemon(tables: Path = Path("/proc/self/net")) -> bool:
    """True if a process in this network namespace speaks BGP or OSPF. May block for milliseconds."""
    for name, port in _ROUTING_SOCKETS.items():
        with suppress(OSError), (tables / name).open() as lines:
            if any(end.endswith(f":{port:04X}") for line in lines for end in line.split()[1:3]):
                return True
    return False
