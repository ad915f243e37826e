"""Answers ARP and neighbour discovery for a synthetic client whose pool is part of a LAN."""

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import trio

from gossipsa.daemon.features.arrivals.neighbour_socket import NeighbourSocket
from gossipsa.identifiers import IpAddress


@asynccontextmanager
async def answering_for(address: IpAddress, interface: int) -> AsyncIterator[None]:
    """Do what gossipsa does for a client that it took over if charon has `farp`. Raises OSError."""
    neighbours = NeighbourSocket(address.version)
    try:
        if address.version == 6:
            neighbours.receive_multicast(interface)
        neighbours.announce(address, socket.if_indextoname(interface))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_answer, neighbours, address)
            yield
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(neighbours.close)


async def _answer(neighbours: NeighbourSocket, address: IpAddress) -> None:
    while True:
        with suppress(OSError):
            heard = await neighbours.receive()
            if heard.question.target == address:
                neighbours.answer(heard)
