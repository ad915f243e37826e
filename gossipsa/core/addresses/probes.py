"""The datagrams with which other gateways test the clients' path to a service address.

    prober  -- PROBE -->    service address, UDP port 4500
            <-- ECHO --
            -- RECEIPT -->  UDP port 500
            <-- THANKS --

So the holder learns that both directions and both ports work. The last datagram only makes the receipts an
established flow, which a firewall's limit on new flows does not count. Before the address moves, a TEST goes
to both ports of the standby's own address, which answers with THANKS. charon discards a datagram of three
bytes without a log line.
"""

import hashlib
from enum import IntEnum

from gossipsa.identifiers import Epoch, GatewayName

RECEIPT_PORT = 500


class Leg(IntEnum):
    PROBE = 0xA1
    ECHO = 0xA2
    RECEIPT = 0xA3
    THANKS = 0xA4
    TEST = 0xA5


def is_address_probe(data: bytes) -> bool:
    return len(data) == 3 and Leg.PROBE <= data[0] <= Leg.TEST


def encode_probe(leg: Leg, prober: GatewayName, epoch: Epoch) -> bytes:
    """The last two bytes name the prober and the holding, in a way that only the mesh knows."""
    text = f"{prober} {epoch.counter}{' test' if leg is Leg.TEST else ''}".encode()
    return bytes((leg,)) + hashlib.blake2b(text, key=epoch.boot, digest_size=2).digest()
