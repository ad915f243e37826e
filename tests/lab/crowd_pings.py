"""Real ESP for invented clients: each sends echo requests to the lab's server through its tunnel."""

import socket
import struct
import time

from gossipsa.ikev2.sa_keys import child_keys_of
from gossipsa.ipsec.esp import EspCipher, peek_esp
from gossipsa.ipsec.security_association import ClientState
from tests.lab import topology

_NEXT_HEADER_IPV4, _ICMP = 4, 1
_ECHO_REQUEST = b"\x08\x00\xf7\xff" + bytes(4)
_ICMP_TYPE_OFFSET, _ECHO_REPLY = 20, 0


class Pinger:
    """One client's ESP.

    Attributes:
        replies_ns: when each authentic echo reply arrived, by the wall clock.
        sequence_numbers: those of the replies.
    """

    def __init__(self, state: ClientState) -> None:
        (child,) = state.children
        keys = child_keys_of(state.ike_sa, child)
        self._to_gateway = EspCipher(keys.initiator_to_responder, extended=child.esn)
        self._to_client = EspCipher(keys.responder_to_initiator, extended=child.esn)
        self._spi, self._sent = child.inbound_spi, 0
        self._request = _echo_request(state.ike_sa.virtual_addresses[0].packed)
        self.replies_ns: list[int] = []
        self.sequence_numbers: list[int] = []

    def request(self) -> bytes:
        self._sent += 1
        iv = self._sent.to_bytes(self._to_gateway.iv_bytes, "big")
        return self._to_gateway.seal(
            spi=self._spi, sequence=self._sent, payload=self._request, next_header=_NEXT_HEADER_IPV4, iv=iv
        )

    def receive(self, packet: bytes) -> None:
        sequence = peek_esp(packet).sequence_low
        if self._to_client.open(packet, sequence=sequence)[1][_ICMP_TYPE_OFFSET] == _ECHO_REPLY:
            self.replies_ns.append(time.time_ns())
            self.sequence_numbers.append(sequence)


def _echo_request(source: bytes) -> bytes:
    header = struct.pack("!BBHIBBH", 0x45, 0, 28, 0, 64, _ICMP, 0)
    header += source + socket.inet_aton(topology.SERVER_ADDRESS)
    checksum = -sum(struct.unpack("!10H", header)) % 0xFFFF
    return header[:10] + struct.pack("!H", checksum) + header[12:] + _ECHO_REQUEST
