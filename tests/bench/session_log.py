"""The `sessions` table: queries of a million logged sessions, and the daemon's longest turn meanwhile.

The daemon is real, with the in-memory kernel. Its log has 30 days of 50,000 users. One more user reconnects
all the time, and has a tenth of the sessions.
"""

import os
import tempfile
import time
from collections.abc import Iterator
from ipaddress import IPv4Address
from itertools import batched
from pathlib import Path
from random import Random
from typing import Any

import trio
from rich.table import Table

from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.session_facts import Login
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.sessions.database import Change, Database
from gossipsa.daemon.features.sessions.entries import End, Entry, Leg
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayName
from gossipsa.ipsec.security_association import Identity
from tests.daemon.test_three_gateways import _power_up

SESSIONS = 1_000_000
_USERS = 50_000
_DAY_S = 86_400
_EPOCH = Epoch(1, BootId(bytes(16)))


class _Turns(trio.abc.Instrument):
    """Measures the longest time between two looks of the loop at its sockets."""

    longest_s = _woken_s = 0.0

    def after_io_wait(self, timeout: float) -> None:
        self._woken_s = time.perf_counter()

    def before_io_wait(self, timeout: float) -> None:
        if self._woken_s:
            self.longest_s = max(self.longest_s, time.perf_counter() - self._woken_s)


def sessions_table(sessions: int = SESSIONS) -> Table:
    with tempfile.TemporaryDirectory() as directory:
        (files,) = write_mesh(
            Path(directory), count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom
        )
        state = load_configuration(files.configuration).state_directory
        database, began_s = Database(state), time.process_time()
        database.begin(now_ms=0)
        for some in batched(_changes(sessions), 20_000, strict=False):
            database.write(some, {})
        each_us, file = (time.process_time() - began_s) * 1e6 / sessions, state / "sessions.db"
        table = Table(
            title=f"{sessions:,} sessions: {file.stat().st_size >> 20} MiB, {each_us:.0f} µs to write one"
        )
        for heading in ("query", "rows", "not cached, ms", "cached, ms", "longest turn of the loop, ms"):
            table.add_column(heading, justify="right")
        trio.run(_ask, files, file, table)
    return table


def _changes(count: int) -> Iterator[Change]:
    random, first_ms = Random(1), int((time.time() - 29.5 * _DAY_S) * 1_000)
    for index in range(count):
        user = random.randrange(1, _USERS) if index % 10 else 0
        start_ms = first_ms + index * 29 * _DAY_S * 1_000 // count
        end = End(_EPOCH, EndReason.CLIENT, start_ms + random.randrange(8 * 3_600_000), True, True)
        name = Identity(3, f"first.last{user}@example.org".encode())
        login = Login(name, None, "staff", (IPv4Address("10.99.0.0") + random.randrange(_USERS),))
        leg = Leg(_EPOCH, 1, start_ms, GatewayName("amsterdam"), IPv4Address("100.64.0.0") + user)
        entry = Entry(ClientId(random.randbytes(16)), login, (leg,), start_ms, end.time_ms, (end,))
        yield Change(entry, end.time_ms, None)


async def _ask(files: GatewayFiles, file: Path, table: Table) -> None:
    day: dict[str, Any] = {"since": time.time() - 20 * _DAY_S, "until": time.time() - 19 * _DAY_S}
    queries: dict[str, dict[str, Any]] = {
        "the latest": {},
        "a user": {"user": "first.last7"},
        "a virtual IP on one day": {"virtual_ip": "10.99.0.7", **day},
        "the busy user": {"about": "first.last0"},
        "the only connection": {"connection": "staff"},
        "one day": day,
        "the busy user, in the last week": {"user": "first.last0", "since": time.time() - 7 * _DAY_S},
        "a user on that connection": {"user": "first.last7", "connection": "staff"},
        "the last minute, without a match": {"since": time.time() - 60},
        "current sessions, without a match": {"current": True},
        "current sessions of that connection": {"current": True, "connection": "staff"},
        "a client ID, without a match": {"about": "0123456789ab"},
        "the latest 10,000": {"limit": 10_000},
    }
    turns = _Turns()
    async with trio.open_nursery() as nursery:
        host, _ = await nursery.start(_power_up, files, nursery)
        await host.start()
        await trio.sleep(5)
        trio.lowlevel.add_instrument(turns)
        for title, search in queries.items():
            with file.open("rb") as opened:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            turns.longest_s, times_ms = 0, []
            for _ in range(2):
                began_s = time.perf_counter()
                found = await host.ask({"op": "sessions", "search": search})
                times_ms.append(f"{(time.perf_counter() - began_s) * 1e3:.0f}")
                if found["gaps"]:
                    raise RuntimeError(f"{title}: {found['gaps']}")
            table.add_row(title, f"{len(found['sessions']):,}", *times_ms, f"{turns.longest_s * 1e3:.0f}")
        nursery.cancel_scope.cancel()
