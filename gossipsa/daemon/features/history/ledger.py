"""The latest accounts of all gateways, and their form in the file and in messages: one JSON object a line."""

import logging
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from gossipsa.daemon.features.history.entries import Account, join
from gossipsa.identifiers import Secret
from gossipsa.status import Failover
from gossipsa.wire.codec import SECRET_BYTES_MAX

ACCOUNTS_MAX = 500
_FILE_BYTES_MAX = 4 << 20

logger = logging.getLogger(__name__)


class Ledger:
    """Keeps the highest version of each account."""

    def __init__(self) -> None:
        self._accounts: dict[tuple[float, str, str], Account] = {}
        self._entries: tuple[Failover, ...] | None = None

    def __iter__(self) -> Iterator[Account]:
        return iter(self._accounts.values())

    def add(self, accounts: Iterable[Account]) -> bool:
        """Returns True if anything was new."""
        merged = dict(self._accounts)
        for account in accounts:
            key = (account.time, account.author, account.origin)
            if key not in merged or _rank(merged[key]) < _rank(account):
                merged[key] = account
        merged = {key: merged[key] for key in sorted(merged)[-ACCOUNTS_MAX:]}
        if merged == self._accounts:
            return False
        self._accounts, self._entries = merged, None
        return True

    def entries(self) -> tuple[Failover, ...]:
        if self._entries is None:
            self._entries = join(self)
        return self._entries

    def last_holder(self, address: str) -> str:
        """The gateway to which an address last moved; empty if no move is recorded."""
        arrivals = [it.author for it in self if address in it.addresses and it.author != it.origin]
        return arrivals[-1] if arrivals else ""


def _rank(account: Account) -> tuple[int, bool]:
    """The previous release passes an account on without the fields that it does not know."""
    return account.version, bool(account.instance)


def encode(accounts: Iterable[Account]) -> bytes:
    return b"".join(msgspec.json.encode(each) + b"\n" for each in accounts)


def in_messages(accounts: Iterable[Account]) -> Iterator[Secret]:
    """Encode accounts as bodies of `AskGateway`. Leaves out an account that is too long for one."""
    body = b""
    for line in (encode([each]) for each in accounts):
        if len(body) + len(line) <= SECRET_BYTES_MAX:
            body += line
        elif len(line) <= SECRET_BYTES_MAX:
            yield Secret(body)
            body = line
    if body:
        yield Secret(body)


def decode(data: bytes) -> Iterator[Account]:
    """Skips damaged lines. Other gateways supply those accounts again."""
    for line in data.split(b"\n", ACCOUNTS_MAX)[:ACCOUNTS_MAX]:
        try:
            yield msgspec.json.decode(line, type=Account)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            continue


def read(file: Path) -> list[Account]:
    try:
        with file.open("rb") as opened:
            return list(decode(opened.read(_FILE_BYTES_MAX)))
    except FileNotFoundError:
        return []
    except OSError as error:
        logger.warning("cannot read the failover history in %s: %s", file, error.strerror)
        return []
