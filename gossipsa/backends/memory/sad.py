"""An in-memory model of Linux's SAs, policies and routes, with the same errors and packet counting.

It has no clock and no sockets, and takes randomness as an argument. It reproduces the behaviour of net/xfrm
on which gossipsa relies:

- An SA is identified by SPI and destination. Adding an existing one fails with EEXIST.
- The hard packet limit is checked before a packet is counted. At the limit, the packet is dropped, the SA is
  deleted, and one hard event is emitted. If the counter is set to the sequence number, the limit therefore
  caps the sequence number.
- The soft limit emits one event. Setting the limits again rearms it.
- Sequence numbers never wrap. After the last one, packets are dropped and the SA remains.
- A block overrides every other policy. Inbound policies apply after the SA has updated its replay window.
"""

import errno
import struct
from collections import deque
from collections.abc import Callable, Sequence
from enum import Enum
from typing import Any

import msgspec

from gossipsa.backends.kernel.backend import (
    UNLIMITED_PACKETS,
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    KernelSa,
    NewSa,
    OutboundBlock,
    SaExpireEvent,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.kernel.network_index import NetworkIndex
from gossipsa.backends.kernel.number_setting import check_numbers, merge_window, sequence_max
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, host_prefix
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ipsec.cipher_suite import CipherInputError, UnsupportedTransformError
from gossipsa.ipsec.esp import EspCipher, EspKeys, EspPacketError
from gossipsa.ipsec.replay_window import ReplayVerdict, ReplayWindow
from gossipsa.ipsec.transforms import EncryptionTransform

NO_NEXT_HEADER = 59
"""The Next Header value for payloads that are not IP packets (RFC 8200 section 4.7)."""

_LIMIT_EVENTS_MAX = 1 << 16
_ESP_HEADER = struct.Struct("!II")
_AES_CBC = int(EncryptionTransform.AES_CBC)


class Operation(Enum):
    """The operations that `MemorySad.refuse_next` can make fail."""

    SET_NUMBERS = "set numbers"
    SET_PACKET_LIMITS = "set packet limits"
    ADD_SAS = "add SA"
    DELETE_SAS = "delete SA"
    BLOCK_OUTBOUND = "block"
    UNBLOCK_OUTBOUND = "unblock"
    BLOCK_INBOUND = "block inbound"
    UNBLOCK_INBOUND = "unblock inbound"
    DELETE_OUTBOUND_POLICIES = "delete policies"
    ADD_ROUTES = "add route"
    DELETE_ROUTES = "delete route"
    REPLACE_SAS = "replace SA"


class InboundDrop(Enum):
    """Why an inbound packet was dropped. The values are the names in /proc/net/xfrm_stat."""

    HEADER_ERROR = "InHdrError"
    NO_STATE = "InNoStates"
    PROTOCOL_ERROR = "InStateProtoError"
    """The integrity check failed."""
    SEQUENCE_ERROR = "InStateSeqError"
    """A replay, or too old."""
    EXPIRED = "InStateExpired"
    BLOCKED = "InPolBlock"


class Sealed(msgspec.Struct, frozen=True, gc=False):
    """A packet to send: ESP in UDP, without the UDP header."""

    destination: Endpoint
    packet: bytes


class OpenedPacket(msgspec.Struct, frozen=True, gc=False):
    """An inbound packet, authenticated and decrypted."""

    id: SaId
    sequence: int
    next_header: int
    payload: bytes


class _Sa(msgspec.Struct, kw_only=True, gc=False):
    new: NewSa
    towards: tuple[Prefix, ...]
    """The destination networks of an outbound SA."""
    cipher: EspCipher
    endpoint: Endpoint
    sent: int
    window: ReplayWindow
    packets: int
    octets: int = 0
    hard: int
    soft: int = UNLIMITED_PACKETS
    is_dying: bool = False
    is_used: bool = False

    @property
    def keys(self) -> bytes:
        return self.new.encryption_key + self.new.integrity_key

    def to_kernel_sa(self) -> KernelSa:
        return KernelSa(
            id=self.new.id,
            source=self.new.source,
            mode=self.new.mode,
            esn=self.new.esn,
            reqid=self.new.reqid,
            sent=self.sent,
            received=self.window.top_sequence,
            window_bitmap=self.window.to_ring(),
            packets=self.packets,
            octets=self.octets,
            packet_limit=self.hard,
        )


class MemorySad:
    """The SAD, SPD and routes of one gateway.

    Args:
        random_bytes: returns n unpredictable bytes, for CBC IVs. Counter modes use the sequence number.
        window_packets: the size of replay windows.
    """

    def __init__(self, *, random_bytes: Callable[[int], bytes], window_packets: int = 64) -> None:
        self._random_bytes = random_bytes
        self._window_packets = window_packets
        self._sas: dict[SaId, _Sa] = {}
        self._by_spi: dict[int, _Sa] = {}
        """The newest SA with each SPI. A fast path that avoids hashing the address."""
        self._policies: dict[Prefix, list[SaId]] = {}
        self._blocked: NetworkIndex[OutboundBlock] = NetworkIndex()
        self._blocked_inbound: NetworkIndex[OutboundBlock] = NetworkIndex()
        self._routes: dict[Destination, int] = {}
        self._limit_events: deque[SaExpireEvent] = deque(maxlen=_LIMIT_EVENTS_MAX)
        self._refusals: dict[Operation, deque[int]] = {operation: deque() for operation in Operation}

    # The operations of `Kernel`.

    def sas(self) -> tuple[KernelSa, ...]:
        return tuple(sa.to_kernel_sa() for sa in self._sas.values())

    def sa_ids(self) -> tuple[SaId, ...]:
        """Return the IDs of all SAs."""
        return tuple(self._sas)

    def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        return tuple([sa.to_kernel_sa() for sa in map(self._sas.get, ids) if sa is not None])

    def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        return self._each(Operation.SET_NUMBERS, changes, self._set_numbers)

    def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        return self._each(Operation.SET_PACKET_LIMITS, changes, self._set_packet_limit)

    def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        return self._each(Operation.ADD_SAS, sas, self._add)

    def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        return self._each(Operation.REPLACE_SAS, sas, self._replace)

    def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        ids, decoys = [key.id for key in keys], set(self.find_decoys(keys))
        real = {sa.id: sa for sa in self.sas_of(ids) if sa.id not in decoys}
        return tuple(error or real.get(each) for each, error in zip(ids, self.delete_sas(ids), strict=True))

    def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        return tuple(key.id for key in keys if (sa := self._sas.get(key.id)) and not key.matches(sa.keys))

    def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return self._each(Operation.DELETE_SAS, ids, self._delete)

    def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return self._each(Operation.BLOCK_OUTBOUND, blocks, self._block)

    def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return self._each(Operation.UNBLOCK_OUTBOUND, blocks, self._unblock)

    def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return self._each(Operation.BLOCK_INBOUND, blocks, self._block_inbound)

    def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return self._each(Operation.UNBLOCK_INBOUND, blocks, self._unblock_inbound)

    def blocked_traffic(self) -> BlockedTraffic:
        return frozenset(
            (covering_prefix(destination), source if source and source.length else None)
            for block in self._blocked.values()
            for destination in block.destinations
            for source in tuple(map(covering_prefix, block.sources)) or (None,)
        )

    def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return self._each(Operation.DELETE_OUTBOUND_POLICIES, destinations, self._delete_policies)

    def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """This kernel deletes a policy together with its last SA, so there is nothing left to delete."""
        return self._each(Operation.DELETE_OUTBOUND_POLICIES, destinations, lambda _: None)

    def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return self._each(Operation.ADD_ROUTES, routes, self._add_route)

    def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return self._each(Operation.DELETE_ROUTES, destinations, self._delete_route)

    def routes(self) -> tuple[Any, ...]:
        return tuple(self._routes)

    def route_generations(self) -> dict[Destination, int]:
        return dict(self._routes)

    def take_limit_events(self) -> tuple[SaExpireEvent, ...]:
        """Return the events since the last call, oldest first. Only the newest 65,536 are kept."""
        if not self._limit_events:
            return ()
        events = tuple(self._limit_events)
        self._limit_events.clear()
        return events

    # Traffic.

    def seal_outbound(
        self, to: IpAddress | SaId, payload: bytes, *, next_header: int = NO_NEXT_HEADER
    ) -> Sealed | None:
        """Encrypt an outbound packet.

        Args:
            to: an SA, or an address, which selects the newest SA of the narrowest matching policy.

        Returns:
            None if the packet is dropped: blocked, no SA, limit reached, or sequence numbers exhausted.
        """
        if isinstance(to, SaId):
            sa = self._sas.get(to)
            networks = sa.towards if sa is not None else ()
        else:
            networks = (host_prefix(to),)
            sa = self._sa_towards(networks[0])
        if sa is None or any(map(self._blocked.overlapping, networks)):
            return None
        if not self._may_count(sa) or sa.sent >= sequence_max(esn=sa.new.esn):
            return None
        sa.packets += 1
        sa.octets += len(payload)
        sa.sent += 1
        packet = sa.cipher.seal(
            spi=sa.new.id.spi, sequence=sa.sent, payload=payload, next_header=next_header, iv=self._iv(sa)
        )
        return Sealed(sa.endpoint, packet)

    def open_inbound(
        self, packet: bytes, *, destination: IpAddress, source: Endpoint | None = None
    ) -> OpenedPacket | InboundDrop:
        """Authenticate and decrypt an inbound packet.

        Args:
            packet: the ESP packet, starting at the SPI.
            destination: the local address to which it was sent.
            source: the sender. If the packet is authentic and the newest so far, the opposite SA sends to
                this endpoint from now on (RFC 7296 section 2.23).
        """
        if len(packet) < _ESP_HEADER.size:
            return InboundDrop.HEADER_ERROR
        spi, sequence_low = _ESP_HEADER.unpack_from(packet)
        sa = self._by_spi.get(spi)
        if sa is None or sa.new.id.destination != destination:
            sa = self._sas.get(SaId(spi, destination))
        if sa is None:
            return InboundDrop.NO_STATE
        if not self._may_count(sa):
            return InboundDrop.EXPIRED
        window = sa.window
        sequence: int | None = window.top_sequence + 1
        is_next = sequence == sequence_low
        if not is_next:
            sequence = window.infer_sequence(sequence_low)
            if sequence is None or window.check(sequence) is not ReplayVerdict.FRESH:
                return InboundDrop.SEQUENCE_ERROR
        assert sequence is not None
        try:
            next_header, payload = sa.cipher.open(packet, sequence=sequence)
        except EspPacketError:
            return InboundDrop.PROTOCOL_ERROR
        sa.window = window.follow() if is_next else window.accept(sequence)
        sa.packets += 1
        sa.octets += len(payload)
        if sa.new.reverse is not None and (reverse := self._sas.get(sa.new.reverse)) is not None:
            if source is not None and sequence > window.top_sequence:
                reverse.endpoint = source
            if any(map(self._blocked_inbound.overlapping, reverse.towards)):
                return InboundDrop.BLOCKED
        return OpenedPacket(sa.new.id, sequence, next_header, payload)

    def reverse_of(self, sa_id: SaId) -> SaId | None:
        """Return the opposite SA of the same CHILD_SA, if it exists."""
        sa = self._sas.get(sa_id)
        reverse = sa.new.reverse if sa else None
        return reverse if reverse in self._sas else None

    # Fault injection.

    def refuse_next(self, operation: Operation, code: int, *, items: int = 1) -> None:
        """Make the next `items` items of an operation fail with the errno `code`."""
        self._refusals[operation].extend([code] * items)

    # Operations on single items, which raise KernelError.

    def _each[T](
        self, operation: Operation, items: Sequence[T], execute: Callable[[T], None]
    ) -> tuple[Answer, ...]:
        answers: list[Answer] = []
        refusals = self._refusals[operation]
        for item in items:
            try:
                if refusals:
                    raise KernelError("refused on purpose", errno=refusals.popleft())
                execute(item)
                answers.append(None)
            except KernelError as error:
                answers.append(KernelError(f"{operation.value}: {error}", errno=error.errno))
        return tuple(answers)

    def _find(self, sa_id: SaId) -> _Sa:
        sa = self._sas.get(sa_id)
        if sa is None:
            raise KernelError(f"no SA {sa_id.spi:08x} to {sa_id.destination}", errno=errno.ESRCH)
        return sa

    def _add(self, new: NewSa) -> None:
        if new.id in self._sas:
            raise KernelError(
                f"SA {new.id.spi:08x} to {new.id.destination} already exists", errno=errno.EEXIST
            )
        cipher = _cipher_of(new)
        window = ReplayWindow(window_packets=self._window_packets, extended=new.esn)
        if new.sent or new.received:
            check_numbers(
                SetNumbers(id=new.id, sent=new.sent, received=new.received), kernel_sent=0, esn=new.esn
            )
            window = merge_window(window, new.received, None)
        self._sas[new.id] = self._by_spi[new.id.spi] = sa = _Sa(
            new=new,
            towards=tuple(map(covering_prefix, new.destinations)),
            cipher=cipher,
            endpoint=Endpoint(new.id.destination, new.encapsulation[1] if new.encapsulation else 4500),
            sent=new.sent,
            window=window,
            packets=new.sent,
            hard=new.packet_limit,
        )
        for network in sa.towards:
            self._policies.setdefault(network, []).append(new.id)

    def _replace(self, keyed: KeyedSa) -> None:
        """Change the SA in place: on Linux, too, a replacement leaves the policies as they are."""
        sa = self._find(keyed.id)
        keys, split = keyed.key.derive(len(sa.keys)), len(sa.new.encryption_key)
        check_numbers(keyed.numbers, kernel_sent=sa.sent if keys == sa.keys else 0, esn=sa.new.esn)
        if keys != sa.keys:
            sa.new = msgspec.structs.replace(
                sa.new, encryption_key=Secret(keys[:split]), integrity_key=Secret(keys[split:])
            )
            sa.cipher, sa.sent = _cipher_of(sa.new), 0
            sa.window = ReplayWindow(window_packets=self._window_packets, extended=sa.new.esn)
        sa.is_used = False
        self._set_numbers(keyed.numbers)
        if keyed.limit is not None:
            self._set_packet_limit(keyed.limit)

    def _set_numbers(self, change: SetNumbers) -> None:
        sa = self._find(change.id)
        check_numbers(change, kernel_sent=sa.sent, esn=sa.new.esn)
        if change.sent is not None:
            sa.sent = sa.packets = change.sent
        if change.received is not None:
            sa.window = merge_window(sa.window, change.received, change.window_bitmap)

    def _set_packet_limit(self, change: SetPacketLimit) -> None:
        sa = self._find(change.id)
        soft, hard = (sa.soft, sa.hard) if change.keeps_lower else (UNLIMITED_PACKETS, UNLIMITED_PACKETS)
        sa.soft, sa.hard, sa.is_dying = min(soft, change.soft), min(hard, change.hard), False
        if sa.is_used:
            self._may_count(sa)

    def _delete(self, sa_id: SaId) -> None:
        sa = self._sas.pop(sa_id, None)
        if sa is not None and self._by_spi.get(sa_id.spi) is sa:
            del self._by_spi[sa_id.spi]
        for network in sa.towards if sa else ():
            carriers = self._policies.get(network, [])
            if sa_id in carriers:
                carriers.remove(sa_id)
                if not carriers:
                    del self._policies[network]

    def _block(self, block: OutboundBlock) -> None:
        for network in map(covering_prefix, block.destinations):
            self._blocked.add(network, block)

    def _unblock(self, block: OutboundBlock) -> None:
        for network in map(covering_prefix, block.destinations):
            self._blocked.remove(network, block)
        self._unblock_inbound(block)

    def _block_inbound(self, block: OutboundBlock) -> None:
        for network in map(covering_prefix, block.destinations):
            self._blocked_inbound.add(network, block)

    def _unblock_inbound(self, block: OutboundBlock) -> None:
        for network in map(covering_prefix, block.destinations):
            self._blocked_inbound.remove(network, block)

    def _delete_policies(self, towards: OutboundBlock) -> None:
        for network in map(covering_prefix, towards.destinations):
            self._policies.pop(network, None)

    def _add_route(self, route: ClientRoute) -> None:
        self._routes[route.destination] = route.generation or 0

    def _delete_route(self, destination: Destination) -> None:
        self._routes.pop(destination, None)

    # Packet processing, modelled on net/xfrm.

    def _may_count(self, sa: _Sa) -> bool:
        """Mirror xfrm_state_check_expire(): at the hard limit, delete the SA and return False."""
        sa.is_used = True
        if sa.packets >= sa.hard:
            self._delete(sa.new.id)
            self._limit_events.append(SaExpireEvent(sa.new.id, hard=True))
            return False
        if not sa.is_dying and sa.packets >= sa.soft:
            sa.is_dying = True
            self._limit_events.append(SaExpireEvent(sa.new.id, hard=False))
        return True

    def _sa_towards(self, host: Prefix) -> _Sa | None:
        # The narrowest selector wins, as with charon's policy priorities. Try the host itself first.
        narrowest = host
        if host not in self._policies:
            matching = [network for network in self._policies if network.holds(host)]
            if not matching:
                return None
            narrowest = max(matching, key=lambda network: network.length)
        return self._sas[self._policies[narrowest][-1]]

    def _iv(self, sa: _Sa) -> bytes:
        iv_bytes = sa.cipher.iv_bytes
        if sa.new.encryption == _AES_CBC:
            return self._random_bytes(iv_bytes)
        # RFC 4106 section 3.1 allows any unique IV. Other gateways with this key use other sequence numbers.
        return sa.sent.to_bytes(iv_bytes, "big")


def _cipher_of(new: NewSa) -> EspCipher:
    keys = EspKeys(
        encryption=new.encryption,
        integrity=new.integrity,
        encryption_key=new.encryption_key,
        integrity_key=new.integrity_key,
    )
    try:
        if len(new.integrity_key) != keys.suite.integrity_key_bytes:
            raise CipherInputError("integrity key has a wrong length")
        return EspCipher(keys, extended=new.esn)
    except UnsupportedTransformError as error:
        raise KernelError(str(error), errno=errno.EOPNOTSUPP) from error
    except CipherInputError as error:
        raise KernelError(str(error), errno=errno.EINVAL) from error
