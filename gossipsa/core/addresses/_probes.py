"""The datagrams with which other gateways test the clients' path to a service address.

    prober  -- PROBE -->    service address, UDP port 4500
            <-- ECHO --
            -- RECEIPT -->  UDP port 500

So the holder learns that both directions and both ports work, and the prober keeps no state. charon discards
a datagram of three bytes without a log line. A forged receipt can only hide a failure.
"""

from __future__ import annotations

import hashlib
from enum import IntEnum

from gossipsa.core.model.inputs import AddressInput
from gossipsa.identifiers import Endpoint, Epoch, GatewayName

RECEIPT_PORT = 500


class Leg(IntEnum):
    PROBE = 0xA1
    ECHO = 0xA2
    RECEIPT = 0xA3


class AddressProbeReceived(AddressInput, frozen=True):
    """A datagram for which `is_address_probe` holds."""

    source: Endpoint
    destination: Endpoint
    data: bytes


def is_address_probe(data: bytes) -> bool:
    return len(data) == 3 and Leg.PROBE <= data[0] <= Leg.RECEIPT


def encode_probe(leg: Leg, prober: GatewayName, epoch: Epoch) -> bytes:
    """The last two bytes name the prober and the holding, in a way that only the mesh knows."""
    text = f"{prober} {epoch.counter}".encode()
    return bytes((leg,)) + hashlib.blake2b(text, key=epoch.boot, digest_size=2).digest()
