"""Finds other hosts on the LAN that answer for an address which this gateway holds (RFC 5227)."""

import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress

import trio

from gossipsa.backends.packets import bpf, neighbours
from gossipsa.backends.packets.ip import ICMP, PROTOCOL_AT
from gossipsa.backends.packets.link import ethernet_address, open_packet_socket
from gossipsa.identifiers import IpAddress

_ANSWER_S = 0.5
_FILTERS = {4: [], 6: [*bpf.if_all([(bpf.LOAD_BYTE, PROTOCOL_AT[6], ICMP[6])], bpf.ACCEPT), bpf.DROP]}


async def find_claimants(devices: Mapping[IpAddress, str]) -> dict[IpAddress, str]:
    """Probe each address on its device. Return the hardware address of each other host that answers."""
    found: dict[IpAddress, str] = {}
    for version in {each.version for each in devices}:
        asked = {address: device for address, device in devices.items() if address.version == version}
        with suppress(OSError):
            link = open_packet_socket(neighbours.ETHERTYPES[version], _FILTERS[version])
            try:
                for address, device in asked.items():
                    if hardware := ethernet_address(device):
                        packet, to = neighbours.duplicate_probe(address, hardware)
                        link.sendto(packet, (device, neighbours.ETHERTYPES[version], 0, 0, to))
                with trio.move_on_after(_ANSWER_S):
                    await _listen(link, asked, found)
            finally:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(link.close)
    return found


async def _listen(link: socket.socket, asked: Iterable[IpAddress], found: dict[IpAddress, str]) -> None:
    while True:
        await trio.lowlevel.wait_readable(link)
        packet, (*_, hardware) = link.recvfrom(256)
        for address in (each for each in asked if neighbours.claims(packet, each)):
            # A host with two ports on the LAN answers its own probe.
            if hardware not in (ethernet_address(name) for _, name in socket.if_nameindex()):
                found[address] = hardware.hex(":")
