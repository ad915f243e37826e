"""Keys that this gateway gave others, so that they can seal tickets for it.

They are in memory only, and forgotten after KEY_LIFE_NS: what was sealed with them can never be opened again.
Each is for one boot of one gateway. So whoever seals a ticket speaks for its own clients only.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

import msgspec

from gossipsa.core.model.ticket import KEY_NAME_BYTES, TicketKey
from gossipsa.core.model.ticket_datagrams import mark_of
from gossipsa.identifiers import GatewayInstance, GatewayName, Secret
from gossipsa.wire.keyring import Keyring

_HOUR_NS = 3_600_000_000_000
KEY_LIFE_NS = 3 * _HOUR_NS
KEY_RENEWAL_NS = _HOUR_NS
"""Owners ask anew after this long: a ticket is good for the rest of a key's life, two hours and more."""

_SECRET_BYTES = 32
_REPEATED_NS = 60_000_000_000
"""Who asks again so soon has not heard the answer."""
_KEYS_A_GATEWAY_MAX = 8
"""One an hour, and some for restarts."""


class _Given(msgspec.Struct, frozen=True):
    to: GatewayInstance
    identity: bytes
    """Public key of the gateway that it was given to: one with new keys is another one."""
    key: TicketKey
    given_ns: int


class GivenKeys:
    """By their names."""

    def __init__(self, *, keyring: Keyring, entropy: Callable[[int], bytes]) -> None:
        self._keyring = keyring
        self._entropy = entropy
        self._keys: OrderedDict[bytes, _Given] = OrderedDict()
        """The oldest first."""
        self._marks: dict[bytes, GatewayName] = {}
        """Of `owners`."""

    def __len__(self) -> int:
        return len(self._keys)

    def owners(self) -> tuple[GatewayName, ...]:
        """Gateways whose clients may come here with a ticket."""
        return tuple(self._marks.values())

    def owner_of(self, mark: bytes) -> GatewayName | None:
        """The one of `owners` with this mark, if we may resume clients at all."""
        return self._marks.get(mark) if self._keyring.own_refusal() is None else None

    def give(self, to: GatewayInstance, *, now_ns: int) -> TicketKey | None:
        """A key for a gateway; None for one that nobody vouches for any more."""
        identity = self._keyring.identity_of(to.gateway)
        if identity is None:
            return None
        known = [given for given in self._keys.values() if given.to.gateway == to.gateway]
        if known and known[-1].to == to and now_ns - known[-1].given_ns < _REPEATED_NS:
            return known[-1].key
        if len(known) >= _KEYS_A_GATEWAY_MAX:
            del self._keys[known[0].key.name]
        name = self._entropy(KEY_NAME_BYTES)
        if name in self._keys:
            # It asks again.
            return None
        key = TicketKey(name=name, secret=Secret(self._entropy(_SECRET_BYTES)))
        self._keys[name] = _Given(to=to, identity=identity.signing_key, key=key, given_ns=now_ns)
        self._marks[mark_of(to.gateway)] = to.gateway
        return key

    def find(self, name: bytes) -> tuple[GatewayInstance, Secret] | None:
        """To whom a key was given, and the key. Nothing counts that was given to a gateway whose identity was
        revoked or superseded since, and nothing at all once that is so of our own."""
        given = self._keys.get(name)
        if given is None or self._keyring.own_refusal() is not None:
            return None
        identity = self._keyring.identity_of(given.to.gateway)
        if identity is None or identity.signing_key != given.identity:
            return None
        return given.to, given.key.secret

    def forget_old(self, *, now_ns: int) -> None:
        """Called now and then."""
        while self._keys:
            name, given = next(iter(self._keys.items()))
            if now_ns - given.given_ns < KEY_LIFE_NS:
                break
            del self._keys[name]
            if all(each.to.gateway != given.to.gateway for each in self._keys.values()):
                del self._marks[mark_of(given.to.gateway)]

    def forget(self, gateway: GatewayName) -> None:
        """It is no part of the mesh any more."""
        for name in [name for name, given in self._keys.items() if given.to.gateway == gateway]:
            del self._keys[name]
        self._marks.pop(mark_of(gateway), None)

    def forget_all(self) -> None:
        """Nobody is to be resumed here any more."""
        self._keys.clear()
        self._marks.clear()
