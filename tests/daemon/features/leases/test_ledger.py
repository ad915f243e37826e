"""The ledger follows charon's leases, and its file gives a restarted daemon nothing outdated."""

import errno
from ipaddress import IPv6Address

import pytest

from gossipsa.daemon.features.leases.ledger import WINDOW, Ledger, Range, bits_of
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from tests.daemon.features.leases.one_host import POOL, user


def test_addresses_outside_the_pool_have_no_offset():
    outside = [POOL.first - 1, POOL.first + 100, IPv6Address(int(POOL.first))]
    assert [POOL.offset(each) for each in (*outside, POOL.first + 99)] == [None, None, None, 99]
    assert POOL.offsets(each.packed for each in (*outside, POOL.first)) == [0]
    assert [POOL.overlap(Range(each, 3)) for each in (*outside, POOL.first + 99)] == [0b11, 0, 0, 1 << 99]
    assert Range(POOL.first, 2 * WINDOW).offset(POOL.first + WINDOW) is None
    assert bits_of([-1, 2, WINDOW]) == 0b100


def test_client_with_a_held_address_has_no_lease():
    ledger = Ledger(POOL, top=2, held=0b01, given=0b10)
    for offset in (2, 1, 0):
        ledger.note_lease(offset, user(offset))
    assert ledger == Ledger(POOL, top=3, held=1, leased=0b110, lessees={1: user(1), 2: user(2)})


@pytest.mark.parametrize(("offset", "asked", "given", "top"), [(0, 1, 0b10, 2), (2, 1, 0, 3), (0, 2, 0, 100)])
def test_answer_shows_which_offline_leases_the_placeholder_has_left(offset, asked, given, top):
    ledger = Ledger(POOL, top=2, held=0b11, leased=1 << offset)
    ledger.gave(0b11)
    ledger.took([offset], asked=asked, lessee=None)
    assert ledger == Ledger(POOL, top=top, held=1 << offset, given=given)


@pytest.mark.parametrize(("offset", "known"), [(0, [0, 1]), (5, [1])])
def test_lessee_that_gets_another_address_has_lost_its_old_one(offset, known):
    ledger = Ledger(POOL, top=5, lessees={0: user(0), 1: user(1)})
    ledger.took([offset], asked=1, lessee=user(0))
    assert (ledger.parked, list(ledger.lessees), ledger.held) == ({offset: user(0)}, known, 0)


def file_in(directory):
    return LedgerFile(directory, directory / "admin")


async def test_file_is_private_and_valid_only_for_the_same_charon(tmp_path):
    ledgers = {"p": Ledger(POOL, top=3, held=1, given=0b110, parked={1: user(1)}, is_unsure=True)}
    await file_in(tmp_path).write("run", ledgers)
    assert [file_in(tmp_path).read(each) for each in ("run", "next")] == [ledgers, {}]
    assert (tmp_path / "admin.leases").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    "ledger",
    [
        Ledger(POOL, top=101),
        Ledger(POOL, held=1 << 100),
        Ledger(POOL, parked={100: user(1)}),
        Ledger(Range(POOL.first, 2**32)),
    ],
)
async def test_damaged_file_is_ignored(tmp_path, ledger):
    await file_in(tmp_path).write("run", {"p": ledger})
    assert file_in(tmp_path).read("run") == {}


async def test_failed_write_leaves_no_outdated_ledger(tmp_path, monkeypatch):
    def fail(*_, **__):
        raise OSError(errno.ENOSPC, "full")

    file, ledgers = file_in(tmp_path), {"p": Ledger(POOL)}
    await file.write("run", ledgers)
    with monkeypatch.context() as patch:
        patch.setattr("gossipsa.daemon.features.leases.ledger_file.replace_file", fail)
        await file.write("run", {})
    assert file.read("run") == {}
    await file.write("run", ledgers)
    assert file.read("run") == ledgers


async def test_file_of_an_earlier_release_counts_until_it_is_superseded(tmp_path):
    theirs, ours = {"old": Ledger(POOL)}, {"new": Ledger(POOL)}
    earlier = file_in(tmp_path)
    await earlier.write("run", theirs)
    (tmp_path / "admin.leases").rename(tmp_path / "leases")
    await earlier.write("run", {"before the rollback": Ledger(POOL)})
    file = file_in(tmp_path)
    assert file.read("run") == theirs
    await file.write("run", ours)
    assert file_in(tmp_path).read("run") == ours


async def test_a_failed_write_is_repeated_without_a_change(tmp_path, caplog):
    file, ledgers = LedgerFile(tmp_path, tmp_path / "run/admin.sock"), {"p": Ledger(POOL)}
    for _ in range(2):
        await file.write("run", ledgers)
    (tmp_path / "run").mkdir()
    await file.write("run", ledgers)
    assert (file.read("run"), len(caplog.records)) == (ledgers, 1)
