"""First contact: two members that know only an address exchange their mesh identities (section 5)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import NamedTuple

from examples.observer.form import U64, Address, Bytes8, Garbage, Port, Signature, pack, read, unpack
from examples.observer.identity import ENDPOINT, Acquaintances, is_signed
from examples.observer.kinds import Unsealed
from examples.observer.sessions import DATAGRAM, FRAME

INTRODUCTION_BYTES = 640
_CALLS_MAX, _TRIES_MAX = 256, 6
_WAIT_S, _WAIT_MAX_S = 0.1, 5.0


class Endpoint(NamedTuple):
    """Where a gateway listens, on UDP and TCP."""

    address: str
    port: int

    @classmethod
    def of(cls, packed: bytes, port: int) -> Endpoint:
        return cls(str(ip_address(packed)), port)

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if ":" in self.address else f"{self.address}:{self.port}"

    def packed(self) -> tuple[bytes, int]:
        return ip_address(self.address).packed, self.port


class Introduction(NamedTuple):
    nonce: Bytes8
    trust_version: U64
    identity: bytes
    endpoint: tuple[Address, Port]
    signature: Signature


@dataclass
class _Call:
    """The introductions that the observer sends to one address."""

    nonce: bytes
    due_s: float = 0.0
    tries: int = 0
    answered_by: str = ""


class Introductions:
    """Contacts each seed until its gateway is live, and answers introductions. `put` sends a packet."""

    def __init__(
        self, acquaintances: Acquaintances, *, own: Endpoint, seeds: Iterable[Endpoint],
        draw: Callable[[int], bytes], put: Callable[[Endpoint, int, bytes], None],
    ) -> None:  # fmt: skip
        self._acquaintances, self._own, self._draw, self._put = acquaintances, own, draw, put
        self._calls = {seed: _Call(draw(8)) for seed in seeds if seed != own}
        self._seeds = set(self._calls)

    def call(self, place: Endpoint) -> None:
        """Start introducing the observer to a gateway that does not know its identity."""
        if len(self._calls) < _CALLS_MAX:
            self._calls.setdefault(place, _Call(self._draw(8))).answered_by = ""

    def tick(self, live: list[str], now_s: float) -> None:
        """Send the introductions that are due."""
        for place, call in tuple(self._calls.items()):
            if place not in self._seeds and (call.answered_by or call.tries >= _TRIES_MAX):
                del self._calls[place]
            elif call.answered_by in live:
                call.tries = 0
            elif now_s >= call.due_s:
                for way in (DATAGRAM, FRAME) if call.tries else (DATAGRAM,):
                    self._put(place, way, self._introduction(Unsealed.INTRODUCTION, call.nonce))
                call.due_s = now_s + min(_WAIT_S * 2**call.tries, _WAIT_MAX_S)
                call.tries = min(call.tries + 1, _TRIES_MAX)

    def hear(self, packet: bytes, source: Endpoint | None) -> tuple[str, Endpoint] | None:
        """Handle an introduction or an answer. Returns the sender and its address, if it is trusted."""
        end = 4 + int.from_bytes(packet[2:4], "big")
        if len(packet) != INTRODUCTION_BYTES or any(packet[end:]):
            raise Garbage("an introduction has the wrong length")
        nonce, _, encoded, endpoint, signature = read(Introduction, unpack(packet[4:end]))
        if encoded == self._acquaintances.encoded:
            return None  # The observer is among its own seeds.
        identity = self._acquaintances.meet(encoded)
        if not identity or not is_signed(
            identity.signing_key, ENDPOINT, pack([encoded, endpoint]), signature
        ):
            raise Garbage("an introduction is not from a trusted gateway")
        place = source or Endpoint.of(*endpoint)
        if packet[1] == Unsealed.INTRODUCTION:
            self._put(place, DATAGRAM if source else FRAME, self._introduction(Unsealed.ANSWER, nonce))
        elif call := next((each for each in self._calls.values() if each.nonce == nonce), None):
            call.answered_by = identity.name
        else:
            return None
        return identity.name, place

    def _introduction(self, kind: int, nonce: bytes) -> bytes:
        known, endpoint = self._acquaintances, self._own.packed()
        signature = known.keys.sign(ENDPOINT, pack([known.encoded, endpoint]))
        body = pack(Introduction(nonce, known.trust.version, known.encoded, endpoint, signature))
        return (bytes((1, kind)) + len(body).to_bytes(2, "big") + body).ljust(INTRODUCTION_BYTES, b"\0")
