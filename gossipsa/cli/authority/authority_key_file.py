"""The file of an authority's private key: encrypted with a passphrase (Argon2id, XSalsa20-Poly1305)."""

from pathlib import Path
from typing import Annotated

from msgspec import Meta
from nacl import pwhash
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from gossipsa.errors import ConfigurationError
from gossipsa.key_files import read_private_file, take_text, write_private_file
from gossipsa.wire.codec import Decoder, Value, encode
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text

_OPERATIONS_MAX = 16
_MEMORY_BYTES_MAX = 1 << 30
"""Limits for Argon2id, so that a crafted file cannot exhaust the operator's machine."""


class _SealedKey(Value, frozen=True):
    salt: Annotated[bytes, Meta(max_length=pwhash.argon2id.SALTBYTES)]
    """Empty if the key is not encrypted."""
    operations: Annotated[int, Meta(ge=0, le=_OPERATIONS_MAX)]
    memory_bytes: Annotated[int, Meta(ge=0, le=_MEMORY_BYTES_MAX)]
    key: Annotated[bytes, Meta(min_length=SIGNING_KEY_BYTES, max_length=256)]


_DECODER: Decoder[_SealedKey] = Decoder(_SealedKey)


def write_authority_key(file: Path, seed: bytes, *, passphrase: bytes | None, salt: bytes) -> None:
    """Creates the file of an authority key.

    Args:
        seed: 32 fresh random bytes.
        passphrase: None leaves the key unencrypted.
        salt: 16 fresh random bytes.

    Raises:
        ConfigurationError: the file already exists, or cannot be written.
    """
    if passphrase is None:
        sealed = _SealedKey(salt=b"", operations=0, memory_bytes=0, key=seed)
    else:
        operations, memory_bytes = pwhash.argon2id.OPSLIMIT_MODERATE, pwhash.argon2id.MEMLIMIT_MODERATE
        box = _box(passphrase, salt, operations, memory_bytes)
        sealed = _SealedKey(
            salt=salt, operations=operations, memory_bytes=memory_bytes, key=bytes(box.encrypt(seed))
        )
    write_private_file(file, to_text(TextKind.AUTHORITY_KEY, encode(sealed)))


def authority_key_text(seed: bytes) -> str:
    """An unencrypted key as one line. Saved to a file, it is an authority's key file."""
    return to_text(
        TextKind.AUTHORITY_KEY, encode(_SealedKey(salt=b"", operations=0, memory_bytes=0, key=seed))
    )


def take_authority_key(text: str, *, whence: str) -> SigningKey:
    """Decode a pasted `authority_key_text`. Raises ConfigurationError."""
    remedy = "Paste the whole line that `gossipsa setup` printed"
    sealed = take_text(TextKind.AUTHORITY_KEY, text, _DECODER.decode, whence=whence, remedy=remedy)
    if sealed.salt or len(sealed.key) != SIGNING_KEY_BYTES:
        raise ConfigurationError(f"{whence}: is encrypted or damaged. {remedy}, or name the key's file")
    return SigningKey.from_seed(sealed.key)


def is_sealed(file: Path) -> bool:
    """True if the key needs a passphrase. Raises ConfigurationError."""
    return bool(_read(file).salt)


def read_authority_key(file: Path, *, passphrase: bytes | None) -> SigningKey:
    """Reads the file of an authority key.

    Raises:
        ConfigurationError: missing, readable by others, not an authority key, or a wrong passphrase.
    """
    sealed = _read(file)
    if not sealed.salt:
        seed = sealed.key
    elif passphrase is None:
        raise ConfigurationError(f"{file}: the key is encrypted, and no passphrase was given")
    else:
        box = _box(passphrase, sealed.salt, sealed.operations, sealed.memory_bytes)
        try:
            seed = box.decrypt(sealed.key)
        except CryptoError:
            raise ConfigurationError(f"{file}: wrong passphrase") from None
    if len(seed) != SIGNING_KEY_BYTES:
        raise ConfigurationError(f"{file}: the authority key is damaged. Restore it from a backup")
    return SigningKey.from_seed(seed)


def _read(file: Path) -> _SealedKey:
    return take_text(TextKind.AUTHORITY_KEY, read_private_file(file), _DECODER.decode, whence=file)


def _box(passphrase: bytes, salt: bytes, operations: int, memory_bytes: int) -> SecretBox:
    try:
        key = pwhash.argon2id.kdf(
            SecretBox.KEY_SIZE, passphrase, salt, opslimit=operations, memlimit=memory_bytes
        )
    except CryptoError, ValueError, TypeError, RuntimeError:
        raise ConfigurationError(
            "cannot derive a key from the passphrase: not enough free memory, or a damaged key file"
        ) from None
    return SecretBox(key)
