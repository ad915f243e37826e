"""Reads keys, mesh identities and trust lists, and writes them atomically."""

import base64
import logging
import os
import stat
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import BinaryIO

from gossipsa.config_files.input_files import path_exists
from gossipsa.errors import ConfigurationError, PeerError
from gossipsa.file_kinds import KINDS, recognise, wrong_kind
from gossipsa.plain_text import saved_text
from gossipsa.wire.enrolment_key import EnrolmentKey, decode_enrolment_key
from gossipsa.wire.gateway_keys import SEED_BYTES, GatewayKeys
from gossipsa.wire.identity import MeshIdentity, decode_identity
from gossipsa.wire.text_form import (
    LaterFormatError,
    TextFormError,
    TextKind,
    from_bare_text,
    from_text,
    kind_of,
    split_texts,
    to_text,
)
from gossipsa.wire.trust import TRUST_LIST_BYTES_MAX, TrustList, decode_trust_list

STANDARD_INPUT = Path("-")
"""Stands for standard input wherever a command reads a text from a file."""

_PRIVATE_FILE_BYTES_MAX = 4096
_TEXT_BYTES_MAX = 4 * TRUST_LIST_BYTES_MAX
"""Base64 saved as UTF-16 takes 2.7 bytes for each byte of data."""

_IDENTITIES_BYTES_MAX = 8 << 20
"""Enough for the identities of the largest possible mesh."""

_REMEDIES = {
    TextKind.REQUEST: "Use the complete output of `gossipsa init` or `gossipsa request` on the gateway",
    TextKind.IDENTITY: "Use the complete identity from `gossipsa authority issue` or `authority renew`",
    TextKind.TRUST_LIST: "Use a complete copy of the authority's file `trust`",
    TextKind.TOKEN: "Use the complete token that `gossipsa authority admit` printed",
    TextKind.ENROLMENT_KEY: "Use the complete output of `gossipsa authority enrolment-key`",
    TextKind.AUTHORITY: "Use the complete public key that `gossipsa authority show` prints",
    TextKind.AUTHORITY_KEY: "Use the key file that `gossipsa authority init` or `rotate` created",
}
_RENEWED_REMEDY = "Use the complete file that `gossipsa authority renew` wrote, by default `trust.renewed`"
_PRIVATE_KEY_REMEDY = (
    "Restore a backup, or delete the file, create a key with `gossipsa genkey`, and get a new identity for it"
)
_PRIVATE_KINDS = (KINDS[TextKind.GATEWAY_KEY], KINDS[TextKind.AUTHORITY_KEY])


logger = logging.getLogger(__name__)


def take_text[Decoded](
    kind: TextKind, text: str, decode: Callable[[bytes], Decoded], *, whence: object, remedy: str = ""
) -> Decoded:
    """Decode a text that an operator pasted or saved.

    Args:
        decode: parses the bytes, and raises PeerError if they are invalid.
        whence: the file or option that supplied the text, for the error message.
        remedy: replaces the usual advice for this kind of text.

    Raises:
        ConfigurationError: the text is invalid. The message gives the cause and the remedy.
    """
    try:
        return decode(from_text(kind, text))
    except LaterFormatError as error:
        raise ConfigurationError(f"{whence}: {error}") from None
    except PeerError as error:
        raise ConfigurationError(
            f"{whence}: {wrong_kind(text, kind) or error}. {remedy or _REMEDIES[kind]}"
        ) from None


def read_private_file(file: Path) -> str:
    """The text of a key file, which only its owner may have access to.

    Raises:
        ConfigurationError: missing, not a regular file, or readable by others. Never quotes the content.
    """
    try:
        with file.open("rb") as opened:
            # Examine the open file, not the path, so that the file cannot be swapped after the check.
            status = os.fstat(opened.fileno())
            mode = status.st_mode
            if not stat.S_ISREG(mode):
                raise ConfigurationError(f"{file}: is not a regular file")
            if mode & (stat.S_IRWXG | stat.S_IRWXO):
                found = recognise(saved_text(opened.read(_PRIVATE_FILE_BYTES_MAX)))
                if found is not None and found not in _PRIVATE_KINDS:
                    raise ConfigurationError(f"{file}: is {found.name}, not a private key of gossipsa")
                raise ConfigurationError(
                    f"{file}: other users have access to this private key (mode {stat.S_IMODE(mode):04o}). "
                    f"Run `chmod 600 {file}`"
                )
            if status.st_uid not in (0, os.geteuid()):
                # Only a warning: version 0.1.0 accepted this, and an upgrade must not stop a gateway.
                logger.warning(
                    "%s: belongs to user %d, who can read the key. Give it to this user with `chown %d`",
                    file,
                    status.st_uid,
                    os.geteuid(),
                )
            return _read_saved(opened, file, _PRIVATE_FILE_BYTES_MAX)
    except OSError as error:
        raise _file_error(file, "read", error) from None


def write_private_file(file: Path, text: str) -> None:
    """Create a file with mode 0600, and its directory. After a failure no partial file remains.

    Raises:
        ConfigurationError: the file already exists, or cannot be written.
    """
    try:
        make_directory(file.parent)
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    except FileExistsError:
        raise ConfigurationError(
            f"{file}: already exists, and a key is never overwritten. Use another path, or move "
            "that file away"
        ) from None
    except OSError as error:
        raise _file_error(file, "written", error) from None
    try:
        with os.fdopen(descriptor, "w", encoding="ascii") as opened:
            opened.write(text + "\n")
            opened.flush()
            os.fsync(opened.fileno())
        sync_directory(file)
    except OSError as error:
        # A partial key is useless, and would block the next attempt.
        file.unlink(missing_ok=True)
        raise _file_error(file, "written", error) from None


def replace_file(file: Path, data: bytes, *, mode: int = 0o666) -> None:
    """Replace a file's content atomically. Raises OSError."""
    beside = file.with_name(f".{file.name}.{os.getpid()}")
    try:
        with open(beside, "wb", opener=lambda path, flags: os.open(path, flags, mode)) as opened:
            opened.write(data)
            opened.flush()
            os.fsync(opened.fileno())
        beside.replace(file)
        sync_directory(file)
    except OSError:
        beside.unlink(missing_ok=True)
        raise


def write_file(file: Path, data: bytes) -> None:
    """As `replace_file`, for a file that an operator named. Raises ConfigurationError."""
    try:
        replace_file(file, data)
    except OSError as error:
        raise _file_error(file, "written", error) from None


def append_to_file(file: Path, text: str) -> None:
    """Add lines to a file, creating it if necessary. Raises ConfigurationError."""
    try:
        with file.open("a", encoding="utf-8") as opened:
            opened.write(text)
            opened.flush()
            os.fsync(opened.fileno())
        sync_directory(file)
    except OSError as error:
        raise _file_error(file, "written", error) from None


def remove_file(file: Path) -> None:
    """Delete a file durably, if it exists. Raises OSError."""
    file.unlink(missing_ok=True)
    sync_directory(file)


def make_directory(directory: Path) -> None:
    """Create a directory and its missing parents durably. Raises OSError."""
    missing = [each for each in (directory, *directory.parents) if not path_exists(each)]
    directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    for each in missing:
        sync_directory(each)


def sync_directory(file: Path) -> None:
    """Sync the file's directory, so that a creation, rename or deletion survives a power cut."""
    descriptor = os.open(file.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _file_error(file: Path, verb: str, error: OSError) -> ConfigurationError:
    is_denied = isinstance(error, PermissionError) and os.geteuid() != 0
    remedy = ". Run the command with sudo" if is_denied else ""
    return ConfigurationError(f"{file}: cannot be {verb}: {error.strerror}{remedy}")


def read_gateway_keys(file: Path) -> GatewayKeys:
    """Read a gateway's private key: 32 bytes in base64, readable by its owner alone.

    Raises:
        ConfigurationError: missing, readable by others, or not a private key. Never quotes the content.
    """
    text = read_private_file(file)
    try:
        seed = from_bare_text(text)
    except LaterFormatError as error:
        raise ConfigurationError(f"{file}: {error}") from None
    except TextFormError as error:
        # Never advise deleting a file that is something else, such as the authority's key.
        reason = wrong_kind(text, TextKind.GATEWAY_KEY) or f"{error}. {_PRIVATE_KEY_REMEDY}"
        raise ConfigurationError(f"{file}: {reason}") from None
    if len(seed) != SEED_BYTES:
        raise ConfigurationError(
            f"{file}: has {len(seed)} bytes, but a private key has {SEED_BYTES}. {_PRIVATE_KEY_REMEDY}"
        )
    return GatewayKeys.from_seed(seed)


def write_gateway_key(file: Path, seed: bytes) -> None:
    """Create a private key file. Raises ConfigurationError if the file exists."""
    write_private_file(file, base64.b64encode(seed).decode())


def read_identity(file: Path) -> MeshIdentity:
    """Read an identity as `gossipsa authority issue` prints it. Raises ConfigurationError."""
    return take_text(TextKind.IDENTITY, read_text(file), decode_identity, whence=file)


def read_identities(file: Path) -> tuple[MeshIdentity, ...]:
    """Read a file of several identities, one after the other. Raises ConfigurationError."""
    return take_identities(read_text(file, _IDENTITIES_BYTES_MAX), whence=file)


def take_identities(text: str, *, whence: object) -> tuple[MeshIdentity, ...]:
    """Read several identities, one after the other. Raises ConfigurationError."""
    texts = split_texts(TextKind.IDENTITY, text)
    return tuple(
        take_text(TextKind.IDENTITY, each, decode_identity, whence=whence, remedy=_RENEWED_REMEDY)
        for each in texts
    )


def identity_text(identity: bytes) -> bytes:
    """An encoded identity as the content of a file."""
    return to_text(TextKind.IDENTITY, identity).encode() + b"\n"


def read_trust_list(file: Path) -> TrustList:
    """Read a trust list as `gossipsa authority` writes it. Raises ConfigurationError."""
    return take_text(TextKind.TRUST_LIST, read_text(file), decode_trust_list, whence=file)


def trust_list_text(trust_list: bytes) -> bytes:
    """An encoded trust list as the content of a file."""
    return to_text(TextKind.TRUST_LIST, trust_list).encode() + b"\n"


def read_enrolment_key(file: Path) -> EnrolmentKey:
    """Read an enrolment key. Raises ConfigurationError, which never quotes the key."""
    if kind_of(str(file)) is TextKind.ENROLMENT_KEY:
        raise ConfigurationError(
            "the enrolment key was given on the command line, where other users can see it. Name a file that "
            "contains it, or use - and pass it on standard input"
        )
    return take_text(TextKind.ENROLMENT_KEY, read_text(file), decode_enrolment_key, whence=file)


def open_input(file: Path) -> AbstractContextManager[BinaryIO]:
    """Open a file for reading, or standard input for `-`. Raises OSError."""
    return nullcontext(sys.stdin.buffer) if file == STANDARD_INPUT else file.open("rb")


def read_text(file: Path, bytes_max: int = _TEXT_BYTES_MAX) -> str:
    """The text of a file in UTF-8 or UTF-16. Raises ConfigurationError."""
    try:
        with open_input(file) as opened:
            return _read_saved(opened, file, bytes_max)
    except OSError as error:
        raise _file_error(file, "read", error) from None


def pasted_or_saved(pieces: Sequence[str]) -> tuple[str, Path | None]:
    """A text from the command line, and the file that it was read from if the argument names one.

    A text that was wrapped and then pasted without quotes arrives in pieces. Raises ConfigurationError.
    """
    text = " ".join(pieces)
    if text == str(STANDARD_INPUT) or (":" not in text and os.path.exists(text)):
        return read_text(Path(text)), Path(text)
    return text, None


def _read_saved(opened: BinaryIO, file: Path, bytes_max: int) -> str:
    data = opened.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise ConfigurationError(
            f"{file}: has more than {bytes_max} bytes, too many for this kind of file. Check the path"
        )
    return saved_text(data)
