"""The keys that this gateway has given to owners, with which they encrypt tickets for it.

Keys are kept only in memory and forgotten after KEY_LIFE_NS, after which we can no longer decrypt their
tickets. Each key is given to one instance of one gateway, so an owner can issue tickets only in its own name.
"""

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
"""Owners request a new key after this time. A ticket lasts as long as its key, so at least two hours."""

_SECRET_BYTES = 32
_REPEATED_NS = 60_000_000_000
"""A request within this time is a retransmission, and gets the same key."""
_KEYS_A_GATEWAY_MAX = 8
"""One key per hour, and some spare for restarts."""


class _Given(msgspec.Struct, frozen=True):
    to: GatewayInstance
    identity: bytes
    """The recipient's public key. A gateway with the same name but a new key is a different gateway."""
    key: TicketKey
    given_ns: int


class GivenKeys:
    """Creates ticket keys, and looks them up by name."""

    def __init__(self, *, keyring: Keyring, entropy: Callable[[int], bytes]) -> None:
        self._keyring = keyring
        self._entropy = entropy
        self._keys: OrderedDict[bytes, _Given] = OrderedDict()
        """By key name, oldest first."""
        self._marks: dict[bytes, GatewayName] = {}
        """The gateways in `owners`, by their marks (`mark_of`)."""

    def __len__(self) -> int:
        return len(self._keys)

    def owners(self) -> tuple[GatewayName, ...]:
        """The gateways that have a key from us, and whose clients may therefore present tickets here."""
        return tuple(self._marks.values())

    def owner_of(self, mark: bytes) -> GatewayName | None:
        """The gateway in `owners` with this mark; None if there is none, or our own identity is invalid."""
        return self._marks.get(mark) if self._keyring.own_refusal() is None else None

    def give(self, to: GatewayInstance, *, now_ns: int) -> TicketKey | None:
        """Return a ticket key for a gateway; None if its mesh identity is no longer valid."""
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
            # The random name is taken. The gateway will repeat its request.
            return None
        key = TicketKey(name=name, secret=Secret(self._entropy(_SECRET_BYTES)))
        self._keys[name] = _Given(to=to, identity=identity.signing_key, key=key, given_ns=now_ns)
        self._marks[mark_of(to.gateway)] = to.gateway
        return key

    def find(self, name: bytes) -> tuple[GatewayInstance, Secret] | None:
        """Return the recipient and the secret of the key with this name.

        None if the key is unknown, or the recipient's mesh identity or our own was revoked or superseded.
        """
        given = self._keys.get(name)
        if given is None or self._keyring.own_refusal() is not None:
            return None
        identity = self._keyring.identity_of(given.to.gateway)
        if identity is None or identity.signing_key != given.identity:
            return None
        return given.to, given.key.secret

    def forget_old(self, *, now_ns: int) -> None:
        """Forget expired keys. Call periodically."""
        while self._keys:
            name, given = next(iter(self._keys.items()))
            if now_ns - given.given_ns < KEY_LIFE_NS:
                break
            del self._keys[name]
            if all(each.to.gateway != given.to.gateway for each in self._keys.values()):
                del self._marks[mark_of(given.to.gateway)]

    def forget(self, gateway: GatewayName) -> None:
        """Forget the keys of a gateway that is no longer a member of the mesh."""
        for name in [name for name, given in self._keys.items() if given.to.gateway == gateway]:
            del self._keys[name]
        self._marks.pop(mark_of(gateway), None)

    def forget_all(self) -> None:
        """Forget all keys, so that no ticket can be resumed here."""
        self._keys.clear()
        self._marks.clear()
