"""`gossipsa addresses boot`: adds the gateway's unused service addresses without the daemon."""

import os
import socket
import time
from contextlib import closing

import trio

from gossipsa.backends.addresses.backend import open_backend
from gossipsa.backends.addresses.host import HostAddresses
from gossipsa.daemon.addresses.filtered_link import check_unused
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.tracking.link_watch import LinkWatch
from gossipsa.errors import ConfigurationError, KernelError
from gossipsa.identifiers import BOOT_ID_BYTES, IKE_SPI_BYTES, BootId, Epoch, IpAddress
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.ikev2.liveness import (
    KEY_EXCHANGE_BYTES,
    NONCE_BYTES_MIN,
    encode_liveness_probe,
    is_probe_response,
)

_PLAIN_PORT = 500
_QUESTIONS = 5
_ANSWER_S = 0.3
_DATAGRAM_BYTES_MAX = 2048
_NO_EPOCH = Epoch(0, BootId(bytes(BOOT_ID_BYTES)))
"""The lowest epoch, so that any gateway that really holds the address wins a conflict."""


def take_free_addresses(configuration: Configuration) -> None:
    """Add each own service address on which no IKE daemon answers. Raises GossipsaError."""
    xfrm = configuration.xfrm
    if xfrm is None or not configuration.gateway.addresses.own:
        raise ConfigurationError(
            f"{configuration.file}: there is no service address to add: `addresses.own` is empty, or the "
            "in-memory kernel is configured"
        )
    for address in configuration.gateway.addresses.own:
        # Check the uplink first: without it, the holder of the address would seem silent.
        if problem := trio.run(_uplink_problem, configuration):
            print(f"Skipped {address}: {problem}. gossipsa adds the address when the link works.")
        elif _is_answered(address, configuration.ike_probe_port):
            print(f"Skipped {address}: an IKE daemon already answers on it.")
        elif problem := trio.run(_conflict, configuration, address):
            print(f"Skipped {address}: {problem}.")
        else:
            trio.run(_take, configuration, address)
            print(f"Added {address} to this gateway.")


async def _uplink_problem(configuration: Configuration) -> str:
    with closing(LinkWatch(lambda: configuration)) as links:
        await links.check_first()
        return links.uplink_problem


async def _conflict(configuration: Configuration, address: IpAddress) -> str:
    method = configuration.address_backend
    if method.by == "lan" and any(each.address == address for each in method.group):
        try:
            await check_unused(method.group_of(address).members[0])
        except KernelError as error:
            return str(error)
    return ""


async def _take(configuration: Configuration, address: IpAddress) -> None:
    assert configuration.xfrm is not None
    host = HostAddresses()
    try:
        backend = open_backend(
            configuration.address_backend,
            host,
            protocol=configuration.xfrm.routing_protocol,
            table=configuration.xfrm.routing_table,
        )
        await backend.take(address, _NO_EPOCH)
    finally:
        host.close()


def _is_answered(address: IpAddress, port: int) -> bool:
    """True if an IKE daemon answers a liveness probe at the address."""
    spi = os.urandom(IKE_SPI_BYTES)
    probe = encode_liveness_probe(
        spi_i=spi,
        key_exchange=os.urandom(KEY_EXCHANGE_BYTES),
        nonce=os.urandom(NONCE_BYTES_MIN),
        is_for_gateway=True,
    )
    marker = b"" if port == _PLAIN_PORT else NON_ESP_MARKER
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM) as asked:
        asked.settimeout(_ANSWER_S)
        for _ in range(_QUESTIONS):
            started_s = time.monotonic()
            try:
                asked.sendto(marker + probe, (str(address), port))
                answer = asked.recv(_DATAGRAM_BYTES_MAX)
            except OSError:
                # A timeout, or an immediate ICMP error.
                time.sleep(max(0.0, _ANSWER_S - (time.monotonic() - started_s)))
                continue
            if is_probe_response(answer.removeprefix(marker), spi_i=spi):
                return True
    return False
