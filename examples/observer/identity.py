"""Keys, mesh identities and trust lists, and the files that hold them."""

import base64
import hashlib
import os
import stat
import time
from pathlib import Path
from typing import NamedTuple

from nacl.exceptions import CryptoError
from nacl.signing import SigningKey, VerifyKey

from examples.observer.form import Garbage, array, blob, fields, number, pack, text, unpack
from examples.observer.noise import public_key

IDENTITY = b"gossipsa identity 1\0"
TRUST_LIST = b"gossipsa trust list 1\0"
SUCCESSION = b"gossipsa succession 1\0"
MEMBERSHIP = b"gossipsa membership 1\0"
ENDPOINT = b"gossipsa endpoint 1\0"

_KEY, _SERIAL, _SIGNATURE = blob(32), blob(8), blob(64)
_SECONDS = number(1 << 40)
_IDENTITY = fields(text(), text(), _SERIAL, _KEY, _KEY, text(), text(), _SECONDS, _SECONDS, _KEY, _SIGNATURE)
_TRUST = fields(
    text(), number(1 << 62, least=1), array(_KEY, 8), array(fields(_KEY, _KEY, _SIGNATURE), 16),
    array(_SERIAL, 1024), array(fields(text(), _SECONDS), 1024), _KEY, _SIGNATURE,
)  # fmt: skip
_CLOCK_TOLERANCE_S = 300


class Keys:
    """A member's signing key and key-exchange key, both derived from the secret in its key file."""

    def __init__(self, seed: bytes) -> None:
        self._signing = SigningKey(_derive(seed, b"gossipsa ed25519"))
        self.signing_key = bytes(self._signing.verify_key)
        self.exchange = _derive(seed, b"gossipsa x25519")

    def sign(self, domain: bytes, statement: bytes) -> bytes:
        return self._signing.sign(domain + statement).signature


def _derive(seed: bytes, purpose: bytes) -> bytes:
    return hashlib.blake2b(key=seed, digest_size=32, person=purpose).digest()


def is_signed(key: bytes, domain: bytes, statement: bytes, signature: bytes) -> bool:
    try:
        VerifyKey(key).verify(domain + statement, signature)
    except CryptoError, ValueError:
        return False
    return True


class Identity(NamedTuple):
    """A gateway's mesh identity, signed by an authority."""

    mesh: str
    name: str
    serial: bytes
    signing_key: bytes
    exchange_key: bytes
    site: str
    zone: str
    not_before_s: int
    not_after_s: int
    authority: bytes
    signature: bytes


class Trust(NamedTuple):
    """A trust list: the mesh's authorities and its revocations."""

    mesh: str
    version: int
    authorities: list[bytes]
    successions: list[list[bytes]]
    revoked_serials: list[bytes]
    revoked_names: list[list[object]]
    signer: bytes
    signature: bytes

    def admits(self, identity: Identity, now_s: float) -> bool:
        return (
            identity.mesh == self.mesh
            and identity.authority in self.authorities
            and identity.serial not in self.revoked_serials
            and not any(self._takes_back(entry, identity) for entry in self.revoked_names)
            and identity.not_before_s - _CLOCK_TOLERANCE_S <= now_s <= identity.not_after_s
        )

    @staticmethod
    def _takes_back(entry: list[object], identity: Identity) -> bool:
        name, until_s = entry
        return name == identity.name and isinstance(until_s, int) and identity.not_before_s <= until_s

    def gives_way_to(self, newer: Trust) -> bool:
        """True if `newer` is a valid successor of this list."""
        followed = set(self.authorities)
        for predecessor, successor, signature in newer.successions:
            said = pack([self.mesh, successor])
            if predecessor in followed and is_signed(predecessor, SUCCESSION, said, signature):
                followed.add(successor)
        return newer.mesh == self.mesh and newer.version > self.version and newer.signer in followed


def read_identity(data: bytes) -> Identity:
    """Decode a mesh identity. Raises Garbage unless the authority that it names has signed it."""
    identity = Identity(*_IDENTITY(unpack(data)))
    _check(data, identity, IDENTITY, identity.authority)
    return identity


def read_trust(data: bytes) -> Trust:
    """Decode a trust list. Raises Garbage unless one of its authorities has signed it."""
    trust = Trust(*_TRUST(unpack(data)))
    if trust.signer not in trust.authorities:
        raise Garbage("a trust list that trusts its signer is expected")
    _check(data, trust, TRUST_LIST, trust.signer)
    return trust


def _check(data: bytes, signed: Identity | Trust, domain: bytes, signer: bytes) -> None:
    """Verify a signature. It covers the encoded value with the signature field set to zeros."""
    if pack(signed) != data:
        raise Garbage("not in its shortest form")
    if not is_signed(signer, domain, pack((*signed[:-1], bytes(64))), signed.signature):
        raise Garbage("a forged signature")


class Acquaintances:
    """The observer's own credentials, its trust list, and the mesh identities that it has seen."""

    def __init__(self, keys: Keys, identity: bytes, trust: bytes) -> None:
        """Raises Garbage if key, identity and trust list do not belong together."""
        self.keys = keys
        self.encoded = identity
        self.own = read_identity(identity)
        self.encoded_trust = trust
        self.trust = read_trust(trust)
        if (self.own.signing_key, self.own.exchange_key) != (keys.signing_key, public_key(keys.exchange)):
            raise Garbage(f"the identity of {self.own.name} belongs to another private key")
        if not self.trust.admits(self.own, time.time()):
            raise Garbage(f"the identity of {self.own.name} is revoked, out of date, or of another mesh")
        self._known: dict[str, tuple[bytes, Identity]] = {}
        self._by_hint = {self.hint(self.own): self.own.name}

    def __getitem__(self, name: str) -> Identity | None:
        known = self._known.get(name)
        return known[1] if known else None

    def encoded_identity(self, name: str) -> bytes:
        return self._known[name][0]

    def hint(self, identity: Identity) -> bytes:
        """The short hash that identifies the sender of a hello."""
        said = prefixed(identity.mesh) + prefixed(identity.name) + identity.exchange_key
        return hashlib.blake2b(said, digest_size=8, person=b"gossipsa hint").digest()

    def by_hint(self, hint: bytes) -> str | None:
        return self._by_hint.get(hint)

    def meet(self, encoded: bytes) -> Identity | None:
        """Verify and remember a mesh identity. Returns None if it is not trusted. Raises Garbage."""
        if encoded == self.encoded:
            return self.own
        if isinstance(value := unpack(encoded), list) and len(value) > len(Identity._fields):
            return None  # An enrolled identity, which is optional. The rest of the packet still counts.
        identity = read_identity(encoded)
        if not self.trust.admits(identity, time.time()):
            return None
        known = self._known.get(identity.name)
        if identity.name == self.own.name or (known and known[1].not_before_s > identity.not_before_s):
            return known[1] if known else None
        if known:
            del self._by_hint[self.hint(known[1])]
        self._known[identity.name] = encoded, identity
        self._by_hint[self.hint(identity)] = identity.name
        return identity

    def renew(self, encoded: bytes) -> bool:
        """Handle a renewed mesh identity. True if it replaced the observer's own. Raises Garbage."""
        newer = read_identity(encoded)
        if newer.name != self.own.name:
            self.meet(encoded)
            return False
        is_ours = newer[3:5] == self.own[3:5] and newer.not_before_s > self.own.not_before_s
        if is_ours and self.trust.admits(newer, time.time()):
            self.own, self.encoded = newer, encoded
        return self.encoded == encoded and is_ours

    def follow(self, encoded: bytes) -> list[str]:
        """Adopt a trust list if it succeeds ours, and return the revoked members. Raises Garbage."""
        newer = read_trust(encoded)
        if not self.trust.gives_way_to(newer):
            return []
        self.trust, self.encoded_trust = newer, encoded
        gone = [name for name, (_, each) in self._known.items() if not newer.admits(each, time.time())]
        for name in gone:
            del self._by_hint[self.hint(self._known.pop(name)[1])]
        return gone


def prefixed(label: str) -> bytes:
    """A string with a length prefix: `text(x)` in the protocol specification."""
    encoded = label.encode()
    return len(encoded).to_bytes(2, "big") + encoded


def read_files(key: Path, identity: Path, trust: Path) -> Acquaintances:
    """Read the private key, the mesh identity and the trust list. Raises Garbage or OSError."""
    with key.open("rb") as opened:
        if stat.S_IMODE(os.fstat(opened.fileno()).st_mode) & 0o077:
            raise Garbage(f"{key}: others than its owner have rights on it: chmod 600")
        try:
            seed = base64.b64decode(opened.read(4096).strip(), validate=True)
        except ValueError:
            seed = b""
    if len(seed) != 32:
        raise Garbage(f"{key}: is no private key as `gossipsa genkey` makes it")
    return Acquaintances(Keys(seed), _read(identity, "gossipsa-identity"), _read(trust, "gossipsa-trust"))


def _read(file: Path, kind: str) -> bytes:
    """Decode a file that holds one line of the form `kind:base64`."""
    word, _, encoded = file.read_text(errors="replace").strip().partition(":")
    try:
        if word == kind:
            return base64.b64decode(encoded, validate=True)
    except ValueError:
        pass
    raise Garbage(f"{file}: must hold one line that begins with {kind}:")
