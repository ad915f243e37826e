"""This version and 0.5.0 always read the ledger that was written last, whichever of them wrote it."""

import sys
from ipaddress import ip_address

import pytest
import trio

from gossipsa.daemon.features.leases.ledger import Ledger, Range
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from tests.releases.earlier_release import FIFTH

_FIFTH = """
import pathlib, sys, trio
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
file = LedgerFile(pathlib.Path(sys.argv[1]))
ledgers = file.read("run")
ledgers["staff"].top += 1
trio.run(file.write, "run", ledgers)
"""


@pytest.fixture
def ledgers():
    return {"staff": Ledger(Range(ip_address("10.99.0.1"), 254))}


async def test_upgrades_and_rollbacks_lose_no_change(tmp_path, ledgers):
    # Without its link, a daemon is one on a read-only or hung disk.
    for count, daemon in enumerate(
        ["linked", "0.5.0", "unlinked", "unlinked", "linked", "linked", "0.5.0", "linked"]
    ):
        if daemon == "0.5.0":
            await trio.run_process([sys.executable, "-c", _FIFTH, tmp_path], cwd=FIFTH.source())
            continue
        file = LedgerFile(tmp_path, tmp_path / "admin.sock")
        assert file.read("another run") == {}
        ledgers = file.read("run") if count else ledgers
        assert ledgers["staff"].top == count
        ledgers["staff"].top += 1
        await file.write("run", ledgers)
        if daemon == "linked":
            await file.link()


async def test_a_failed_write_is_repeated_without_a_change(tmp_path, ledgers, caplog):
    file = LedgerFile(tmp_path, tmp_path / "run/admin.sock")
    for _ in range(2):
        await file.write("run", ledgers)
    (tmp_path / "run").mkdir()
    await file.write("run", ledgers)
    assert (file.read("run"), len(caplog.records)) == (ledgers, 1)
