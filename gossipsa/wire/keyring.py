"""This gateway's keys and mesh identity, the trust list, and the known identities of other gateways."""

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.wire.calendar import Calendar
from gossipsa.wire.codec import encode
from gossipsa.wire.gateway_keys import GatewayKeys
from gossipsa.wire.handshake import key_hint
from gossipsa.wire.identity import EnrolledIdentity, IdentityError, MeshIdentity, decode_identity
from gossipsa.wire.introduction import endpoint_statement
from gossipsa.wire.key_pair import KeyPair
from gossipsa.wire.signing import Domain, is_signed
from gossipsa.wire.trust import CLOCK_TOLERANCE_S, Refusal, TrustList

PEERS_MAX = 4_096
"""Maximum number of peers. Each needs an identity signed by an authority, and a name has one entry."""
_REFUSALS_KEPT_MAX = 64


class UnknownGatewayError(CallerError):
    """No mesh identity is known for this gateway name."""


class Peer(msgspec.Struct, frozen=True):
    """Another gateway of the mesh."""

    identity: MeshIdentity
    encoded: bytes
    """The identity in its wire encoding."""

    @property
    def name(self) -> GatewayName:
        return self.identity.name


class Met(msgspec.Struct, frozen=True):
    """A validly signed identity of this mesh that was presented to us, not necessarily by its owner."""

    identity: MeshIdentity
    is_admitted: bool
    """False if the identity was refused."""
    refusal: str = ""
    """The reason, as in `RefusedIdentity`."""


class RefusedIdentity(msgspec.Struct, frozen=True):
    """A mesh identity that was refused. `reason` is one of a fixed set of strings."""

    name: str
    reason: str


class Keyring:
    """This gateway's keys and identity, the trust list, and the peers admitted so far.

    A gateway changes its keys by getting a new identity for its name. As soon as a peer sees the identity
    with the later `not_before_s`, from any source and whatever the serials, it rejects the old keys. Of two
    identities issued in the same second for different keys, the first one seen wins. A restart forgets this,
    so revoke the old identity to disable its keys permanently.

    A peer is removed only when its identity is revoked, expires or loses its authority. A flood of valid
    identities can fill the keyring up to PEERS_MAX, but evicts no peer.

    The holder of an expired enrolment key could backdate new identities. Once a key has expired, a gateway
    that it enrolled is therefore admitted only if it is vouched for: by a member that has admitted it, by
    this gateway's stored state, or by answering at the address of a seed. A seed's address counts only
    for a gateway that has never been in the mesh, because it has no other way in.

    The same holds once a revocation has closed the key (`TrustList.closed_s`), except that the revoked host
    may be a seed. A seed's address then counts only for a gateway that was authorised after the revocation.

    Implements `swim.credentials.Credentials`.

    Args:
        unix_s: the host's wall clock at startup.

    Raises:
        CallerError: the identity is for other keys, or is not valid under the trust list.
    """

    def __init__(self, *, keys: GatewayKeys, identity: MeshIdentity, trust: TrustList, unix_s: int) -> None:
        if (identity.signing_key, identity.exchange_key) != (keys.signing.public, keys.exchange.public):
            raise CallerError(
                f"the mesh identity of {identity.name} was issued for another private key; install the "
                "matching key, or request a new identity"
            )
        self.calendar = Calendar(unix_s, earliest_s=identity.not_before_s, latest_s=identity.not_after_s)
        refusal = trust.refusal(identity, now_s=self.calendar.now_s)
        if refusal is not None:
            raise CallerError(
                f"the mesh identity of {identity.name} is not valid ({refusal.value}); {refusal.remedy}"
            )
        self.own = identity
        self._identity = encode(identity)
        self._keys = keys
        self._trust = trust
        self._peers: dict[GatewayName, Peer] = {}
        self._by_hint: dict[bytes, Peer] = {}
        self._by_encoded: dict[bytes, Peer] = {}
        self._refused: list[RefusedIdentity] = []
        self._last_refusal = ""
        self._is_established = False
        self._enrolled: dict[GatewayName, Peer] = {}
        self._places: dict[bytes, dict[GatewayName, EnrolledIdentity]] = {}
        """By the serial of an enrolment key, the identities that took its places. A renewal frees none."""
        self._take_place(identity)

    @property
    def name(self) -> GatewayName:
        return self.own.name

    @property
    def mesh(self) -> str:
        """The name of the mesh."""
        return self.own.mesh

    @property
    def key_pair(self) -> KeyPair:
        """The static key of our handshakes."""
        return self._keys.exchange

    @property
    def identity(self) -> bytes:
        """Our own mesh identity in its wire encoding."""
        return self._identity

    @property
    def trust(self) -> TrustList:
        return self._trust

    def __contains__(self, name: object) -> bool:
        return name in self._peers

    def __len__(self) -> int:
        return len(self._peers)

    def peer(self, name: GatewayName) -> Peer:
        """Return the peer with this name. Raises UnknownGatewayError if there is none."""
        try:
            return self._peers[name]
        except KeyError:
            raise UnknownGatewayError(f"the mesh identity of {name} is not known") from None

    def peer_of_hint(self, hint: bytes) -> Peer | None:
        """The peer whose handshakes carry this hint."""
        return self._by_hint.get(hint)

    def identity_of(self, name: GatewayName) -> MeshIdentity | None:
        """Return the mesh identity of this gateway or of a peer, or None if the name is unknown."""
        if name == self.name:
            return self.own
        peer = self._peers.get(name)
        return peer.identity if peer else None

    def site_of(self, name: GatewayName) -> str:
        """The site in a gateway's identity; empty if it has none, or is not known."""
        identity = self.identity_of(name)
        return identity.site if identity else ""

    def zone_of(self, name: GatewayName) -> str:
        """The zone in a gateway's identity; empty if it has none, or is not known."""
        identity = self.identity_of(name)
        return identity.zone if identity else ""

    # Credentials

    def sign(self, statement: bytes) -> bytes:
        """Sign a statement of the membership protocol."""
        return self._keys.signing.sign(Domain.MEMBERSHIP, statement)

    def sign_endpoint(self, endpoint: Endpoint) -> bytes:
        """Sign our endpoint, for an introduction."""
        return self._keys.signing.sign(Domain.ENDPOINT, endpoint_statement(self._identity, endpoint))

    def admit(self, name: GatewayName, identity: bytes) -> bool:
        """Validate and store a gateway's identity; see `swim.credentials.Credentials.admit`.

        Of two identities with different keys, the one issued later wins. The identity must come from a
        member, which thereby vouches for it.
        """
        known = self._peers.get(name)
        if known is not None and known.encoded == identity:
            return self._trust.refusal(known.identity, now_s=self.calendar.now_s) is None
        if name == self.name and identity == self._identity:
            return True
        try:
            shown = decode_identity(identity)
        except IdentityError:
            return self._refuse(name, "not genuine")
        if shown.name != name:
            return self._refuse(name, "another name")
        return self._judge(shown, identity, known, is_vouched=True)

    def verify(self, signer: GatewayName, statement: bytes, signature: bytes) -> bool:
        """True if the gateway signed this statement about membership, under the identity known for it."""
        identity = self.identity_of(signer)
        return identity is not None and is_signed(
            identity.signing_key, Domain.MEMBERSHIP, statement, signature
        )

    def meet(self, encoded: bytes, *, is_vouched: bool = False, is_seed: bool = False) -> Met | None:
        """Like `admit`, for the name in the identity. Return None if it is forged or of another mesh."""
        known = self._by_encoded.get(encoded)
        if known is not None:
            refusal = self._trust.refusal(known.identity, now_s=self.calendar.now_s)
            return Met(known.identity, refusal is None, refusal.value if refusal else "")
        if encoded == self._identity:
            return Met(self.own, True)
        try:
            shown = decode_identity(encoded)
        except IdentityError:
            self._refuse("", "not genuine")
            return None
        is_admitted = self._judge(
            shown, encoded, self._peers.get(shown.name), is_vouched=is_vouched, is_seed=is_seed
        )
        reason = "" if is_admitted else self._last_refusal
        return Met(shown, is_admitted, reason) if shown.mesh == self.mesh else None

    # Changes of trust and time

    def note_established(self) -> None:
        """Record that this gateway is in the mesh, or was before a restart."""
        self._is_established = True

    def follow(self, newer: TrustList) -> bool:
        """Switch to a newer trust list if `TrustList.accepts` it. Return whether it was adopted."""
        if not self._trust.accepts(newer):
            return False
        self._trust = newer
        return True

    def renew(self, identity: MeshIdentity) -> bool:
        """Switch to a later, valid identity for our keys. Return whether it was adopted.

        Args:
            identity: an identity whose signature the caller has verified.
        """
        self._note_former(identity, self.own)
        if not identity.renews(self.own):
            return False
        # The issue time comes from the authority's clock, which may be ahead of ours.
        if self._trust.refusal(identity, now_s=max(self.calendar.now_s, identity.not_before_s)) is not None:
            return False
        self.calendar.renew(earliest_s=identity.not_before_s, latest_s=identity.not_after_s)
        self.own = identity
        self._identity = encode(identity)
        self._take_place(identity)
        return True

    def own_refusal(self) -> Refusal | None:
        """Return why our own identity is no longer valid, or None if it is valid."""
        return self._trust.refusal(self.own, now_s=self.calendar.now_s)

    def drop_refused(self) -> tuple[tuple[GatewayName, Refusal], ...]:
        """Remove the peers whose identities are no longer valid, and return their names and the reasons."""
        now_s = self.calendar.now_s
        judged = [
            (peer.name, self._trust.refusal(peer.identity, now_s=now_s)) for peer in self._peers.values()
        ]
        dropped = tuple((name, refusal) for name, refusal in judged if refusal is not None)
        for name, _ in dropped:
            self._remove(name)
        return dropped

    def take_refused(self) -> tuple[RefusedIdentity, ...]:
        """Return and clear the refusals since the last call. Only the first _REFUSALS_KEPT_MAX are kept."""
        refused, self._refused = tuple(self._refused), []
        return refused

    def take_enrolled(self) -> tuple[Peer, ...]:
        """Return and clear the peers with an `EnrolledIdentity` that were admitted since the last call."""
        enrolled, self._enrolled = tuple(self._enrolled.values()), {}
        return enrolled

    def places_in_open_keys(self) -> list[EnrolledIdentity]:
        """The present and former identities of known gateways whose enrolment key has not expired."""
        return [
            identity
            for places in self._places.values()
            for name, identity in places.items()
            if self.identity_of(name) is not None and not self._has_expired_key(identity)
        ]

    def _take_place(self, identity: MeshIdentity) -> None:
        if isinstance(identity, EnrolledIdentity):
            places = self._places.setdefault(identity.serial, {})
            if identity.name in places or len(places) < identity.delegation.gateways_max:
                places[identity.name] = identity

    def _note_former(self, former: MeshIdentity, current: MeshIdentity) -> None:
        """Count the place of an identity that is seen only after its renewal, as after a restart."""
        if (
            former.has_keys_of(current)
            and current.outranks(former)
            and self._trust.refusal(former, now_s=self.calendar.now_s) is None
        ):
            self._take_place(former)

    def _has_expired_key(self, identity: EnrolledIdentity) -> bool:
        return self.calendar.now_s > identity.delegation.closes_s + CLOCK_TOLERANCE_S

    def _judge(
        self,
        shown: MeshIdentity,
        encoded: bytes,
        known: Peer | None,
        *,
        is_vouched: bool,
        is_seed: bool = False,
    ) -> bool:
        refusal = self._trust.refusal(shown, now_s=self.calendar.now_s)
        if refusal is Refusal.EXPIRED and known is not None and known.identity.renews(shown):
            # The gateway was offline when its identity was renewed, and has not received the new one yet.
            return True
        if refusal is not None:
            return self._refuse(shown.name, refusal.value)
        if shown.name == self.name:
            return self._refuse(shown.name, "our own name")
        if known is not None and not shown.outranks(known.identity):
            self._note_former(shown, known.identity)
            return shown.has_keys_of(known.identity) or self._refuse(shown.name, "superseded")
        if isinstance(shown, EnrolledIdentity) and (
            limit := self._limit(shown, is_vouched=is_vouched, is_seed=is_seed)
        ):
            return (known is not None and shown.has_keys_of(known.identity)) or self._refuse(
                shown.name, limit
            )
        if known is None and len(self._peers) >= PEERS_MAX:
            return self._refuse(shown.name, "keyring full")
        self._remove(shown.name)
        peer = Peer(shown, encoded)
        self._peers[shown.name] = peer
        self._by_hint[key_hint(self.mesh, shown.name, shown.exchange_key)] = peer
        self._by_encoded[encoded] = peer
        if isinstance(shown, EnrolledIdentity):
            self._enrolled[shown.name] = peer
            self._take_place(shown)
        return True

    def _limit(self, shown: EnrolledIdentity, *, is_vouched: bool, is_seed: bool) -> str | None:
        """Return the limit of its enrolment key that admitting this identity would exceed, if any."""
        if not is_vouched:
            trusts_seed = is_seed and not self._is_established
            closed_s = self._trust.closed_s(shown.delegation)
            if closed_s is not None and not (trusts_seed and self.own.authorised_s > closed_s):
                return "enrolment key closed"
            if not trusts_seed and self._has_expired_key(shown):
                return "enrolment key expired"
        places = self._places.get(shown.serial, {})
        # Another host needs a free place, even under an enrolled name. A member's decision is followed,
        # so that the mesh agrees on one identity.
        has_place = shown.name in places and (is_vouched or shown.has_keys_of(places[shown.name]))
        return None if has_place or len(places) < shown.delegation.gateways_max else "enrolment key used up"

    def _refuse(self, name: str, reason: str) -> bool:
        self._last_refusal = reason
        if len(self._refused) < _REFUSALS_KEPT_MAX:
            self._refused.append(RefusedIdentity(name, reason))
        return False

    def _remove(self, name: GatewayName) -> None:
        self._enrolled.pop(name, None)
        peer = self._peers.pop(name, None)
        if peer is not None:
            del self._by_hint[key_hint(self.mesh, name, peer.identity.exchange_key)]
            del self._by_encoded[peer.encoded]
