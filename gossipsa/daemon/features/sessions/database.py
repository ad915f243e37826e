"""The file `sessions.db` in the state directory, an SQLite database. Every method blocks.

It uses a rollback journal, because SQLite maps a write-ahead log's index into memory, where a disk error
would kill the daemon. Each call has its own connection, so a call that hangs shares nothing with the daemon.
"""

import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gossipsa.daemon.features.sessions.entries import Entry, merge
from gossipsa.daemon.features.sessions.messages import HELD, ID_SHIFT, Find
from gossipsa.daemon.features.sessions.names import names_of
from gossipsa.daemon.state.state_files import SESSION_FILES
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import CLIENT_ID_BYTES, BootId, ClientId
from gossipsa.wire.codec import Decoder, MessageDecodeError, encode

BYTES_MAX = 512 << 20
_FORMAT = 1
_EXPIRED_AT_ONCE = 1_000
_ENTRY_DECODER = Decoder[Entry](Entry)
_MANY = 20_000
_OF_NAME = "SELECT id FROM names WHERE name = ? AND id < ?"
_IN_SPAN = "SELECT id FROM sessions INDEXED BY by_end WHERE until_ms >= ? AND id < ?"
_SCHEMA = f"""
PRAGMA auto_vacuum = FULL;
BEGIN;
-- id: see ID_SHIFT. until_ms: when this gateway ceased to have the record, or HELD.
-- owner: while the record is held, its owner's instance ID.
CREATE TABLE sessions (
    id INTEGER PRIMARY KEY, until_ms INTEGER NOT NULL, client BLOB NOT NULL UNIQUE, owner BLOB,
    seen_ms INTEGER NOT NULL DEFAULT 0, entry BLOB NOT NULL
);
CREATE INDEX by_end ON sessions (until_ms);
CREATE TABLE names (name INTEGER, id INTEGER, PRIMARY KEY (name, id)) WITHOUT ROWID;
-- When each owner was last known to run. This dates all its sessions without a write for each.
CREATE TABLE owners (owner BLOB PRIMARY KEY, seen_ms INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE log (begins_ms INTEGER NOT NULL);
PRAGMA user_version = {_FORMAT};
"""


class SessionLogError(GossipsaError):
    """The session log cannot be read or written."""


class Change(NamedTuple):
    """What to merge into a session's row."""

    entry: Entry
    time_ms: int
    owner: BootId | None
    """None if this gateway no longer has the record."""


class Database:
    """Every method raises SessionLogError. A damaged file is set aside, and `begin` creates a new one."""

    def __init__(self, directory: Path, *, bytes_max: int = BYTES_MAX) -> None:
        self._file, self._journal, self._damaged = (directory / each for each in SESSION_FILES)
        self._bytes_max = bytes_max

    def begin(self, *, now_ms: int) -> None:
        """Create the file, or close the rows that are held. The caller then writes its current records."""
        with self._connection(may_create=True) as db:
            if not db.execute("PRAGMA user_version").fetchone()[0]:
                db.executescript(f"{_SCHEMA} INSERT INTO log VALUES ({now_ms}); COMMIT;")
            db.execute(
                "UPDATE sessions SET until_ms = ?, owner = NULL, seen_ms = max(seen_ms, coalesce("
                "(SELECT seen_ms FROM owners WHERE owner = sessions.owner), 0)) WHERE until_ms = ?",
                (now_ms, HELD),
            )
            db.execute("DELETE FROM owners")

    def write(self, changes: Iterable[Change], owners: Mapping[BootId, int]) -> None:
        """Store changes, and when their owners were last known to run, in one transaction."""
        with self._connection() as db:
            for change in changes:
                _store(db, change)
            db.executemany("REPLACE INTO owners VALUES (?, ?)", owners.items())

    def expire(self, *, before_ms: int) -> bool:
        """Delete some sessions that ended before a time, or do not fit. Returns False if there are none."""
        with self._connection() as db:
            is_full = self._file.stat().st_size > self._bytes_max
            rows = db.execute(
                "SELECT id, until_ms, entry FROM sessions WHERE until_ms < ? ORDER BY until_ms LIMIT ?",
                (HELD if is_full else before_ms, _EXPIRED_AT_ONCE),
            ).fetchall()
            for number, _, data in rows:
                _index(db, number, names_of(_ENTRY_DECODER.decode(data)), set())
                db.execute("DELETE FROM sessions WHERE id = ?", (number,))
            if rows:
                db.execute("UPDATE log SET begins_ms = max(begins_ms, ?)", (rows[-1][1],))
            with suppress(FileNotFoundError):
                if self._damaged.stat().st_mtime * 1_000 < before_ms:
                    self._damaged.unlink()
        return bool(rows)

    def delete(self) -> None:
        try:
            for file in (self._file, self._journal, self._damaged):
                if file.exists():
                    file.unlink()
        except OSError as error:
            raise SessionLogError(f"{error.filename}: {error.strerror}") from None

    def find(self, find: Find) -> tuple[int, list[tuple[int, ClientId]]]:
        """Return when the log begins, and the row and client IDs of the sessions that match, latest first."""
        with self._connection() as db:
            (begins_ms,) = db.execute("SELECT begins_ms FROM log").fetchone()
            rows = {row for sql, values in _queries(db, find) for row in db.execute(sql, values)}
        return begins_ms, sorted(rows, reverse=True)[: find.count]

    def fetch(self, clients: Iterable[ClientId]) -> list[Entry]:
        """Return the entries of those clients that the log has."""
        sql = "SELECT entry, seen_ms FROM sessions WHERE client = ?"
        with self._connection() as db:
            rows = [row for client in clients for row in db.execute(sql, (client,))]
            entries = [(_ENTRY_DECODER.decode(data), seen_ms) for data, seen_ms in rows]
        return [replace(each, seen_ms=max(each.seen_ms, seen_ms)) for each, seen_ms in entries]

    @contextmanager
    def _connection(self, *, may_create: bool = False) -> Iterator[sqlite3.Connection]:
        try:
            try:
                if may_create:
                    self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                    # SQLite gives the journal the same mode.
                    self._file.touch(mode=0o600)
                    self._file.chmod(0o600)
                with (
                    closing(sqlite3.connect(f"{self._file.absolute().as_uri()}?mode=rw", uri=True)) as db,
                    db,
                ):
                    if db.execute("PRAGMA user_version").fetchone()[0] > _FORMAT:
                        raise SessionLogError(
                            f"{self._file} is from a later release. Upgrade gossipsa, or move the file away"
                        )
                    db.execute("PRAGMA temp_store = MEMORY")
                    db.execute("PRAGMA secure_delete = ON")
                    yield db
            except (sqlite3.Error, MessageDecodeError) as error:
                # Python raises the subclasses of DatabaseError for everything but a damaged file.
                if type(error) not in (sqlite3.DatabaseError, sqlite3.IntegrityError, MessageDecodeError):
                    raise SessionLogError(f"{self._file}: {error}") from None
                self._file.replace(self._damaged)
                self._journal.unlink(missing_ok=True)
                raise SessionLogError(f"{self._file} is damaged, and was moved to {self._damaged}") from None
        except OSError as error:
            raise SessionLogError(f"{self._file}: {error.strerror}") from None


def _queries(db: sqlite3.Connection, find: Find) -> Iterator[tuple[str, tuple[object, ...]]]:
    """Yield a query for each hash of the first list. It reads the index backwards until it has enough."""
    span, first = (find.since_ms, find.below), find.names[0] if find.names else ()
    # The plus sign keeps SQLite from using `by_end`, after which it would have to sort.
    conditions, values = ["+until_ms >= ?", "id < ?"], list(span)
    for names in find.names[1:]:
        marks = ", ".join("?" * len(names))
        conditions.append(f"EXISTS (SELECT 1 FROM names AS n WHERE n.name IN ({marks}) AND n.id = s.id)")
        values += names
    # If few sessions are in the span, a common name would lead through most of the table.
    is_common = not first or any(_has_many(db, _OF_NAME, (name, find.below)) for name in first)
    if is_common and find.since_ms and not _has_many(db, _IN_SPAN, span):
        conditions.append(f"id IN ({_IN_SPAN})")
        values += span
    select, rest = "SELECT id, client FROM", f"{' AND '.join(conditions)} ORDER BY id DESC LIMIT {find.count}"
    if not first:
        yield f"{select} sessions AS s WHERE {rest}", tuple(values)
    for name in first:
        yield f"{select} names CROSS JOIN sessions AS s USING (id) WHERE name = ? AND {rest}", (name, *values)
    if find.client:
        clients = find.client, find.client.ljust(CLIENT_ID_BYTES, b"\xff")
        yield f"{select} sessions AS s WHERE client BETWEEN ? AND ? AND {rest}", (*clients, *values)


def _has_many(db: sqlite3.Connection, sql: str, values: tuple[int, int]) -> bool:
    return db.execute(f"{sql} LIMIT 1 OFFSET {_MANY}", values).fetchone() is not None


def _store(db: sqlite3.Connection, change: Change) -> None:
    entry, until_ms = change.entry, change.time_ms if change.owner is None else HELD
    row = db.execute("SELECT id, entry FROM sessions WHERE client = ?", (entry.client,)).fetchone()
    if row is not None:
        number, known = row[0], _ENTRY_DECODER.decode(row[1])
        entry, indexed = merge(known, entry), names_of(known)
        db.execute(
            "UPDATE sessions SET until_ms = ?, owner = ?, entry = ? WHERE id = ?",
            (until_ms, change.owner, encode(entry), number),
        )
    elif entry.legs:
        number, indexed = (entry.first_ms << ID_SHIFT) + int.from_bytes(entry.client[:2]), set()
        while db.execute("SELECT 1 FROM sessions WHERE id = ?", (number,)).fetchone():
            number += 1
        db.execute(
            "INSERT INTO sessions (id, until_ms, client, owner, entry) VALUES (?, ?, ?, ?, ?)",
            (number, until_ms, entry.client, change.owner, encode(entry)),
        )
    else:
        return
    _index(db, number, indexed, names_of(entry))


def _index(db: sqlite3.Connection, number: int, before: set[int], after: set[int]) -> None:
    db.executemany("DELETE FROM names WHERE name = ? AND id = ?", [(each, number) for each in before - after])
    db.executemany("REPLACE INTO names VALUES (?, ?)", [(each, number) for each in after - before])
