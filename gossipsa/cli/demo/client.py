"""A minimal IPsec client: it sends and receives ESP, and follows MOBIKE redirects.

It is the original initiator of its IKE_SA and behaves like a stock strongSwan client (RFC 4555):

- It answers an authentic INFORMATIONAL request that has the expected message ID. If the request announces
  addresses, the client sends its ESP to the request's source from then on.
- It answers a retransmitted request with the same response, and ignores all other message IDs.
- It drops everything that is not authentic.

It cannot start an IKE exchange, so it cannot reconnect: if the mesh loses its state, the demo fails.
It does no IO and has no clock. The caller passes in datagrams and the time.
"""

import struct
from collections import Counter
from ipaddress import IPv4Address

import msgspec

from gossipsa.backends.packets.ip import HEADER_BYTES, Packet
from gossipsa.cli.demo.client_states import SERVER
from gossipsa.cli.demo.observation import ClientObservation, Move, PacketSeen
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import NON_ESP_MARKER
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, nat_detection_between
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType
from gossipsa.ikev2.sa_keys import child_keys_of, ike_keys_of
from gossipsa.ipsec.esp import EspCipher, EspPacketError, peek_esp
from gossipsa.ipsec.replay_window import ReplayVerdict, ReplayWindow
from gossipsa.ipsec.security_association import ClientState

_NAT_KEEPALIVE = b"\xff"  # RFC 3948 section 2.3
_ESP_HEADER_BYTES = 8
_NEXT_HEADER_IPV4 = 4
_WINDOW_PACKETS = 128

_ADDRESS_NEWS = frozenset(
    {
        NotifyType.UPDATE_SA_ADDRESSES,
        NotifyType.ADDITIONAL_IP4_ADDRESS,
        NotifyType.ADDITIONAL_IP6_ADDRESS,
        NotifyType.NO_ADDITIONAL_ADDRESSES,
    }
)
_NUMBER = struct.Struct("!Q")
_PROTOCOL = 253  # RFC 3692: use for experimentation and testing
_FILLING = bytes(range(48))
_PACKET_BYTES = HEADER_BYTES[4] + _NUMBER.size + len(_FILLING)


class Datagram(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A UDP datagram to send to a gateway."""

    destination: Endpoint
    data: bytes


class Client:
    """The state of one client, and what it saw.

    Args:
        client: its ID in the mesh.
        state: from the gateway's point of view, with one CHILD_SA.
    """

    def __init__(self, *, client: ClientId, state: ClientState) -> None:
        self.client = client
        ike_sa, (child,) = state.ike_sa, state.children
        self._spis = ike_sa.spis
        self._ike_keys = ike_keys_of(ike_sa)
        keys = child_keys_of(ike_sa, child)
        self._to_gateway = EspCipher(keys.initiator_to_responder, extended=child.esn)
        self._to_client = EspCipher(keys.responder_to_initiator, extended=child.esn)
        self._spi_to_gateway = child.inbound_spi
        self._spi_to_client = child.outbound_spi
        (virtual_address,) = ike_sa.virtual_addresses
        assert isinstance(virtual_address, IPv4Address)
        self._inner_header = inner_header(source=virtual_address, destination=SERVER)

        self._endpoint = ike_sa.remote
        self.gateway = ike_sa.local
        """The gateway that the client sends to now."""
        self._first_gateway = ike_sa.local
        self._sent = 0
        self._window = ReplayWindow(window_packets=_WINDOW_PACKETS, extended=child.esn)
        self._expected_message_id = ike_sa.message_id_initiator
        self._last_response = b""
        self.packets: list[PacketSeen] = []
        self.moves: list[Move] = []
        self.refused: Counter[str] = Counter()

    def next_packet(self) -> Datagram:
        """Encrypt the next packet for the gateway that serves the client."""
        self._sent += 1
        packet = self._to_gateway.seal(
            spi=self._spi_to_gateway,
            sequence=self._sent,
            payload=build_inner_packet(self._inner_header, number=self._sent),
            next_header=_NEXT_HEADER_IPV4,
            # RFC 4106 section 3.1: a counter will do, as no number is used twice.
            iv=self._sent.to_bytes(self._to_gateway.iv_bytes, "big"),
        )
        return Datagram(destination=self.gateway, data=packet)

    def receive(self, data: bytes, *, source: Endpoint, now_ns: int) -> Datagram | None:
        """Process a received datagram, and return the response if there is one. Never raises."""
        if data == _NAT_KEEPALIVE:
            return None
        if data.startswith(NON_ESP_MARKER):
            return self._receive_ike(data[len(NON_ESP_MARKER) :], source, now_ns)
        self._receive_esp(data, source, now_ns)
        return None

    def observation(self) -> ClientObservation:
        """What the client saw so far."""
        return ClientObservation(
            client=self.client.hex(),
            first_gateway=self._first_gateway,
            packets=tuple(self.packets),
            moves=tuple(self.moves),
            refused=dict(self.refused),
        )

    def _receive_esp(self, data: bytes, source: Endpoint, now_ns: int) -> None:
        try:
            header = peek_esp(data)
            if header.spi != self._spi_to_client:
                self.refused["unknown SPI"] += 1
                return
            window = self._window
            following = window.top_sequence + 1
            is_next = header.sequence_low == following
            sequence = following if is_next else window.infer_sequence(header.sequence_low)
            if sequence is None:
                self.refused["impossible sequence number"] += 1
                return
            # A real receiver checks its replay window first. Here, authentic duplicates must be recorded.
            _, payload = self._to_client.open(data, sequence=sequence)
        except EspPacketError:
            self.refused["ESP does not authenticate"] += 1
            return
        iv_end = _ESP_HEADER_BYTES + self._to_client.iv_bytes
        self.packets.append(
            PacketSeen(
                at_ns=now_ns,
                gateway=source,
                spi=header.spi,
                sequence=sequence,
                iv=data[_ESP_HEADER_BYTES:iv_end],
            )
        )
        if is_next:
            self._window = window.follow()
        else:
            verdict = window.check(sequence)
            if verdict is not ReplayVerdict.FRESH:
                self.refused[f"sequence number: {verdict.value}"] += 1
                return
            self._window = window.accept(sequence)
        number = number_in(payload)
        if number is None or not 1 <= number <= self._sent:
            self.refused["not an echo of ours"] += 1

    def _receive_ike(self, data: bytes, source: Endpoint, now_ns: int) -> Datagram | None:
        try:
            request = open_message(data, self._ike_keys)
        except IkeMessageError:
            self.refused["IKE does not authenticate"] += 1
            return None
        if (request.spi_i, request.spi_r) != (self._spis.initiator, self._spis.responder):
            self.refused["IKE SPIs of another SA"] += 1
            return None
        if request.is_initiator or request.is_response or request.exchange != ExchangeType.INFORMATIONAL:
            self.refused["IKE message that is no INFORMATIONAL request"] += 1
            return None
        # RFC 7296 section 2.3: the window size is 1, so only the last response can be asked for again.
        if self._last_response and request.message_id == self._expected_message_id - 1:
            return Datagram(destination=source, data=self._last_response)
        if request.message_id != self._expected_message_id:
            self.refused["unexpected message ID"] += 1
            return None
        self._last_response = NON_ESP_MARKER + self._respond(request, source)
        self._expected_message_id += 1
        notifies = [payload for payload in request.payloads if isinstance(payload, Notify)]
        if source != self.gateway and any(notify.type in _ADDRESS_NEWS for notify in notifies):
            self.moves.append(Move(at_ns=now_ns, origin=self.gateway, destination=source))
            self.gateway = source
        return Datagram(destination=source, data=self._last_response)

    def _answers(self, request: Message, source: Endpoint) -> tuple[Notify, ...]:
        """The payloads of the response: the echoed COOKIE2 (RFC 4555 section 3.7), and NAT detection."""
        notifies = [payload for payload in request.payloads if isinstance(payload, Notify)]
        answers = tuple(notify for notify in notifies if notify.type == NotifyType.COOKIE2)
        if any(notify.type in NAT_DETECTION_TYPES for notify in notifies):
            answers += nat_detection_between(self._spis, source=self._endpoint, destination=source)
        return answers

    def _respond(self, request: Message, source: Endpoint) -> bytes:
        response = Message(
            spi_i=self._spis.initiator,
            spi_r=self._spis.responder,
            exchange=request.exchange,
            is_initiator=True,
            is_response=True,
            message_id=request.message_id,
            payloads=self._answers(request, source),
        )
        # This side sends only responses, one per message ID, so the message ID is a unique IV.
        return seal_message(
            response,
            self._ike_keys,
            iv=request.message_id.to_bytes(self._ike_keys.suite.iv_bytes, "big"),
        )


def build_inner_packet(header: bytes, *, number: int) -> bytes:
    """Return an IPv4 packet of 76 bytes that carries `number`."""
    return header + _NUMBER.pack(number) + _FILLING


def inner_header(*, source: IPv4Address, destination: IPv4Address) -> bytes:
    """The IPv4 header, which is the same for all packets of a client."""
    return Packet(source, destination, _PROTOCOL, bytes(_NUMBER.size) + _FILLING).header()


def number_in(packet: bytes) -> int | None:
    """The number that a packet of `build_inner_packet` carries; None for any other packet."""
    if len(packet) != _PACKET_BYTES or packet[9] != _PROTOCOL:
        return None
    return int.from_bytes(packet[HEADER_BYTES[4] : HEADER_BYTES[4] + _NUMBER.size], "big")
