"""Creates and opens the authority's private key, with a passphrase from the terminal or a file."""

import argparse
import codecs
import contextlib
import getpass
import os
import sys
from pathlib import Path

from nacl import pwhash

from gossipsa.cli.authority.authority_key_file import is_sealed, read_authority_key, write_authority_key
from gossipsa.config_files.input_files import path_exists
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import open_input
from gossipsa.plain_text import saved_text
from gossipsa.wire.signing import SigningKey

_PASSPHRASE_BYTES_MAX = 4096


def add_passphrase(parser: argparse.ArgumentParser, prefix: str, whose: str) -> None:
    """Adds the options that say where a passphrase comes from."""
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        f"--{prefix}passphrase-file",
        type=Path,
        metavar="FILE",
        help=f"read the passphrase {whose} from the first line of FILE (- for standard input)",
    )
    source.add_argument(
        f"--no-{prefix}passphrase",
        action="store_true",
        help=f"when creating the file {whose}, do not encrypt it",
    )


def make_key(file: Path, seed: bytes, passphrase_file: Path | None, *, no_passphrase: bool) -> None:
    """Creates the file of a new authority key. Raises ConfigurationError."""
    if path_exists(file):
        raise ConfigurationError(
            f"{file}: already exists, and a key is never overwritten. Use another path, or move "
            "that file away"
        )
    passphrase = None
    if not no_passphrase:
        passphrase = _read_passphrase(passphrase_file, file, is_new=True)[0]
    write_authority_key(file, seed, passphrase=passphrase, salt=os.urandom(pwhash.argon2id.SALTBYTES))


def open_key(options: argparse.Namespace) -> SigningKey:
    """Reads the key that `--key` names. Raises ConfigurationError."""
    if not os.path.lexists(options.key):
        raise ConfigurationError(
            f"{options.key}: cannot be read: the file does not exist. Run this command where the authority's "
            "key is kept, or name the key with --key"
        )
    if not is_sealed(options.key):
        return read_authority_key(options.key, passphrase=None)
    *others, last = _read_passphrase(options.passphrase_file, options.key, is_new=False)
    for passphrase in others:
        with contextlib.suppress(ConfigurationError):
            return read_authority_key(options.key, passphrase=passphrase)
    return read_authority_key(options.key, passphrase=last)


def _read_passphrase(file: Path | None, key: Path, *, is_new: bool) -> tuple[bytes, ...]:
    """The passphrases to try. Version 0.1.0 took a file's byte-order mark as part of the passphrase."""
    if file is not None:
        try:
            with open_input(file) as opened:
                data = opened.read(_PASSPHRASE_BYTES_MAX)
        except OSError as error:
            raise ConfigurationError(f"{file}: cannot be read: {error.strerror}") from None
        passphrases: tuple[bytes, ...] = (data.partition(b"\n")[0].rstrip(b"\r\n"),)
        if data.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            passphrases = (saved_text(data).partition("\n")[0].rstrip("\r\n").encode(), *passphrases)
    elif not sys.stdin.isatty():
        raise ConfigurationError(
            f"there is no terminal to ask for the passphrase of {key}. Use --passphrase-file FILE"
            + (", or --no-passphrase to store the key unencrypted" if is_new else "")
        )
    else:
        passphrases = (
            getpass.getpass(f"{'New passphrase' if is_new else 'Passphrase'} for {key}: ").encode(),
        )
        if is_new and getpass.getpass("Repeat the passphrase: ").encode() != passphrases[0]:
            raise ConfigurationError("the two passphrases differ. Nothing was written")
    if not passphrases[0]:
        raise ConfigurationError(
            "the passphrase is empty"
            + (". To store the key unencrypted, use --no-passphrase" if is_new else "")
        )
    return passphrases
