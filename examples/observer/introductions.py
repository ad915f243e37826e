"""First contact: two members that know only an address exchange their mesh identities."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import NamedTuple

from examples.observer.form import Garbage, address, blob, fields, number, pack, unpack
from examples.observer.identity import ENDPOINT, Acquaintances, is_signed
from examples.observer.kinds import Unsealed
from examples.observer.sessions import DATAGRAM, FRAME

INTRODUCTION_BYTES = 640
_CALLS_MAX = 256
_TRIES_MAX = 6
_WAIT_S, _WAIT_MAX_S = 0.1, 5.0
_ENDPOINT = fields(address, number(65_535))
_INTRODUCTION = fields(blob(8), number(1 << 62, least=1), blob(0, 512), _ENDPOINT, blob(64))


class Endpoint(NamedTuple):
    """Where a gateway listens, UDP and TCP."""

    address: str
    port: int

    @classmethod
    def of(cls, packed: bytes, port: int) -> Endpoint:
        return cls(str(ip_address(packed)), port)

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if ":" in self.address else f"{self.address}:{self.port}"

    def packed(self) -> tuple[bytes, int]:
        return ip_address(self.address).packed, self.port


class Met(NamedTuple):
    """A member that presented a trusted mesh identity."""

    name: str
    place: Endpoint
    way: int
    is_seed: bool
    """True if it answered at the address of a seed."""


@dataclass
class _Call:
    nonce: bytes
    is_seed: bool
    due_s: float = 0.0
    wait_s: float = _WAIT_S
    tries: int = 0
    answered_by: str = ""


class Introductions:
    """Contacts each seed until its gateway is a live member, and answers introductions from others.

    Args:
        put: sends a packet to an address, as DATAGRAM or FRAME.
    """

    def __init__(
        self, acquaintances: Acquaintances, *, own: Endpoint, seeds: Iterable[Endpoint],
        draw: Callable[[int], bytes], put: Callable[[Endpoint, int, bytes], None],
    ) -> None:  # fmt: skip
        self._acquaintances = acquaintances
        self._own = own
        self._draw = draw
        self._put = put
        self._calls = {seed: _Call(draw(8), is_seed=True) for seed in seeds if seed != own}

    def call(self, place: Endpoint) -> None:
        """Start introducing the observer to a gateway that does not know its identity."""
        if len(self._calls) < _CALLS_MAX:
            self._calls.setdefault(place, _Call(self._draw(8), is_seed=False))

    def tick(self, is_live: Callable[[str], bool], now_s: float) -> None:
        """Send the introductions that are due."""
        for place, call in tuple(self._calls.items()):
            if now_s < call.due_s:
                continue
            if is_live(call.answered_by):
                call.due_s, call.wait_s = now_s + _WAIT_MAX_S, _WAIT_S
                continue
            call.tries += 1
            call.due_s, call.wait_s = now_s + call.wait_s, min(2 * call.wait_s, _WAIT_MAX_S)
            packet = self._introduction(Unsealed.INTRODUCTION, call.nonce)
            self._put(place, DATAGRAM, packet)
            if call.tries > 1:
                self._put(place, FRAME, packet)
            if call.tries >= _TRIES_MAX and not call.is_seed:
                del self._calls[place]

    def hear(self, packet: bytes, source: Endpoint | None) -> Met | None:
        """Handle an introduction or an answer. Returns None if the sender is untrusted. Raises Garbage."""
        length = int.from_bytes(packet[2:4], "big")
        if len(packet) != INTRODUCTION_BYTES or any(packet[4 + length :]):
            raise Garbage("an introduction of another length")
        nonce, _, encoded, endpoint, signature = _INTRODUCTION(unpack(packet[4 : 4 + length]))
        identity = self._acquaintances.meet(encoded)
        if identity is None or identity.name == self._acquaintances.own.name:
            return None
        if source is None and not is_signed(
            identity.signing_key, ENDPOINT, pack([encoded, endpoint]), signature
        ):
            raise Garbage("an introduction that is not its gateway's")
        place, way = source or Endpoint.of(*endpoint), DATAGRAM if source else FRAME
        if packet[1] == Unsealed.INTRODUCTION:
            self._put(place, way, self._introduction(Unsealed.ANSWER, nonce))
            return Met(identity.name, place, way, is_seed=False)
        called = next((called for called, call in self._calls.items() if call.nonce == nonce), None)
        if called is None:
            raise Garbage("an answer that nobody waits for")
        call = self._calls[called]
        call.answered_by = identity.name
        if not call.is_seed:
            del self._calls[called]
        return Met(identity.name, place, way, call.is_seed)

    def _introduction(self, kind: int, nonce: bytes) -> bytes:
        known, endpoint = self._acquaintances, self._own.packed()
        signature = known.keys.sign(ENDPOINT, pack([known.encoded, endpoint]))
        body = pack([nonce, known.trust.version, known.encoded, endpoint, signature])
        return (bytes((1, kind)) + len(body).to_bytes(2, "big") + body).ljust(INTRODUCTION_BYTES, b"\0")
