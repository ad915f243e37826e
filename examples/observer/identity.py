"""Keys, mesh identities and trust lists, and the files that hold them (section 4)."""

from __future__ import annotations

import base64
import hashlib
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from nacl.exceptions import CryptoError
from nacl.signing import SigningKey, VerifyKey

from examples.observer.form import U64, Bytes8, Garbage, Name, PublicKey, Signature, pack, read, unpack
from examples.observer.noise import public_key

IDENTITY = b"gossipsa identity 1\0"
TRUST_LIST = b"gossipsa trust list 1\0"
SUCCESSION = b"gossipsa succession 1\0"
MEMBERSHIP = b"gossipsa membership 1\0"
ENDPOINT = b"gossipsa endpoint 1\0"
_CLOCK_TOLERANCE_S = 300


class Keys:
    """A member's signing key and key-exchange key, both derived from the secret in its key file."""

    def __init__(self, seed: bytes) -> None:
        self._signing = SigningKey(
            hashlib.blake2b(key=seed, digest_size=32, person=b"gossipsa ed25519").digest()
        )
        self.signing_key = bytes(self._signing.verify_key)
        self.exchange = hashlib.blake2b(key=seed, digest_size=32, person=b"gossipsa x25519").digest()

    def sign(self, domain: bytes, statement: bytes) -> bytes:
        return self._signing.sign(domain + statement).signature


def is_signed(key: bytes, domain: bytes, statement: bytes, signature: bytes) -> bool:
    try:
        VerifyKey(key).verify(domain + statement, signature)
    except (CryptoError, ValueError):
        return False
    return True


class Identity(NamedTuple):
    """A mesh identity that an authority has signed. Enrolled identities are optional, and not supported."""

    mesh: Name
    name: Name
    serial: Bytes8
    signing_key: PublicKey
    exchange_key: PublicKey
    site: Name
    zone: Name
    not_before_s: U64
    not_after_s: U64
    authority: PublicKey
    signature: Signature

    @property
    def hint(self) -> bytes:
        """The short hash that identifies the sender of a hello."""
        data = prefixed(self.mesh) + prefixed(self.name) + self.exchange_key
        return hashlib.blake2b(data, digest_size=8, person=b"gossipsa hint").digest()


class Trust(NamedTuple):
    """A trust list: the mesh's authorities and its revocations."""

    mesh: Name
    version: U64
    authorities: list[PublicKey]
    successions: list[tuple[PublicKey, PublicKey, Signature]]
    revoked_serials: list[Bytes8]
    revoked_names: list[tuple[Name, U64]]
    signer: PublicKey
    signature: Signature

    def admits(self, identity: Identity, now_s: float) -> bool:
        return (
            identity.mesh == self.mesh
            and identity.authority in self.authorities
            and identity.serial not in self.revoked_serials
            and identity.not_before_s > dict(self.revoked_names).get(identity.name, -1)
            and identity.not_before_s - _CLOCK_TOLERANCE_S <= now_s <= identity.not_after_s
        )

    def gives_way_to(self, newer: Trust) -> bool:
        """True if `newer` is a valid successor of this list."""
        trusted = set(self.authorities)
        for predecessor, successor, signature in newer.successions:
            statement = pack([self.mesh, successor])
            if predecessor in trusted and is_signed(predecessor, SUCCESSION, statement, signature):
                trusted.add(successor)
        return newer.mesh == self.mesh and newer.version > self.version and newer.signer in trusted


def read_identity(data: bytes) -> Identity:
    """Decode a mesh identity. Raises Garbage unless the authority that it names has signed it."""
    identity = read(Identity, unpack(data))
    if not _is_genuine(data, identity, IDENTITY, identity.authority):
        raise Garbage("the mesh identity is not signed by its authority")
    return identity


def read_trust(data: bytes) -> Trust:
    """Decode a trust list. Raises Garbage unless one of its authorities has signed it."""
    trust = read(Trust, unpack(data))
    if trust.signer not in trust.authorities or not _is_genuine(data, trust, TRUST_LIST, trust.signer):
        raise Garbage("the trust list is not signed by one of its authorities")
    return trust


def _is_genuine(data: bytes, signed: Identity | Trust, domain: bytes, signer: bytes) -> bool:
    statement = pack(signed._replace(signature=bytes(64)))
    return pack(signed) == data and is_signed(signer, domain, statement, signed.signature)


class Acquaintances:
    """The observer's own credentials, its trust list, and the mesh identities that it has seen."""

    def __init__(self, keys: Keys, identity: bytes, trust: bytes) -> None:
        """Raises Garbage if key, identity and trust list do not belong together."""
        self.keys, self.own, self.trust = keys, read_identity(identity), read_trust(trust)
        if not self._has_our_keys(self.own):
            raise Garbage(f"the identity of {self.own.name} belongs to another private key")
        if not self.trust.admits(self.own, time.time()):
            raise Garbage(f"the identity of {self.own.name} is revoked, out of date, or of another mesh")
        self._known: dict[str, Identity] = {}
        self._names_by_hint: dict[bytes, str] = {}

    @property
    def encoded(self) -> bytes:
        return pack(self.own)

    def __getitem__(self, name: str) -> Identity | None:
        """Return another member's identity, if it is known and still valid."""
        identity = self._known.get(name)
        return identity if identity and self.trust.admits(identity, time.time()) else None

    def by_hint(self, hint: bytes) -> Identity | None:
        return self[self._names_by_hint.get(hint, "")]

    def meet(self, encoded: bytes) -> Identity | None:
        """Verify and remember a mesh identity. Returns the newest one of that member, if it is another."""
        try:
            identity = read_identity(encoded)
        except Garbage:
            return None  # It may be an enrolled identity, so the rest of the packet still counts.
        if not self.trust.admits(identity, time.time()):
            return None
        known = self[identity.name]
        if identity.name == self.own.name:
            if self._has_our_keys(identity) and identity.not_before_s > self.own.not_before_s:
                self.own = identity
        elif known is None or identity.not_before_s > known.not_before_s:
            self._known[identity.name], self._names_by_hint[identity.hint] = identity, identity.name
        return self[identity.name]

    def _has_our_keys(self, identity: Identity) -> bool:
        ours = self.keys.signing_key, public_key(self.keys.exchange)
        return (identity.signing_key, identity.exchange_key) == ours


def prefixed(label: str) -> bytes:
    """A string with a length prefix: `text(x)` in the specification."""
    encoded = label.encode()
    return len(encoded).to_bytes(2, "big") + encoded


def read_files(key: Path, identity: Path, trust: Path) -> Acquaintances:
    """Read the private key, the mesh identity and the trust list. Raises Garbage or OSError."""
    if key.stat().st_mode & 0o077:
        raise Garbage(f"{key}: is accessible to other users; run chmod 600")
    if len(seed := _decode(key)) != 32:
        raise Garbage(f"{key}: is not a private key from `gossipsa genkey`")
    return Acquaintances(
        Keys(seed), _decode(identity, "gossipsa-identity:"), _decode(trust, "gossipsa-trust:")
    )


def _decode(file: Path, prefix: str = "") -> bytes:
    line = file.read_text(errors="replace").strip()
    with suppress(ValueError):
        if line.startswith(prefix):
            return base64.b64decode(line.removeprefix(prefix), validate=True)
    raise Garbage(f"{file}: must hold one line that begins with {prefix or 'a private key in base64'}")
