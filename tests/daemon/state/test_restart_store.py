"""The restart store, on the kernel's real shared memory where this process has the rights."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import RememberRecords
from gossipsa.daemon.state import restart_store
from gossipsa.daemon.state.locked_memory import SIZE_BYTES, LockedMemory, delete_memory
from gossipsa.daemon.state.restart_store import RecordBlocks, RestartStore, UnusableStoreError, store_file
from gossipsa.wire.codec import encode
from tests.core.failover.recovery.test_adoption import BEFORE
from tests.hostile.test_misbehaving_gateway import client_of, make_record

RECORDS = ONE, OTHER = make_record(BEFORE, 0), make_record(BEFORE, 1)
NOBODY = 65534


def blocks_in(memory, owner="a"):
    blocks = RecordBlocks(memoryview(memory), owner=owner)
    return blocks, set(blocks.read())


def filled(*records, size=8192):
    memory = bytearray(size)
    blocks, _ = blocks_in(memory)
    assert all(map(blocks.write, records))
    return memory, blocks


def test_latest_version_is_read_and_deleted_keys_are_overwritten():
    memory, blocks = filled(*RECORDS, *(replace(ONE, sequence=each) for each in range(2, 100)))
    assert OTHER.state.ike_sa.shared_secret in memory
    blocks.delete(OTHER.client)
    assert OTHER.state.ike_sa.shared_secret not in memory
    assert blocks_in(memory)[1] == {replace(ONE, sequence=99)}


def test_kill_at_any_line_leaves_the_old_or_the_new_version():
    memory, blocks = filled(*RECORDS)
    states = []

    def note(*_):
        states.append(bytearray(memory))
        return note

    before = sys.gettrace()
    sys.settrace(note)
    for sequence in (2, 3):
        blocks.write(replace(ONE, sequence=sequence))
    sys.settrace(before)
    found = [blocks_in(each)[1] for each in states]
    assert {frozenset(each) for each in found} == {
        frozenset((OTHER, replace(ONE, sequence=sequence))) for sequence in (1, 2, 3)
    }


def test_no_damaged_byte_yields_another_record():
    memory, _ = filled(*RECORDS)
    for position in range(len(memory.rstrip(b"\0"))):
        damaged = bytearray(memory)
        damaged[position] ^= 0x10
        with contextlib.suppress(UnusableStoreError):
            assert blocks_in(damaged)[1] <= set(RECORDS)


def test_full_store_keeps_no_outdated_version():
    memory, blocks = filled(ONE, size=len(encode(ONE)) // 4 * 6 // 4 * 4 + 4 * 64)
    assert not blocks.write(replace(ONE, sequence=2))
    assert blocks_in(memory)[1] == set()


@pytest.fixture
def socket(tmp_path):
    path = tmp_path / "admin.sock"
    try:
        LockedMemory(store_file(path), label=b"none").close()
    except OSError as error:
        pytest.skip(f"no lockable shared memory: {error}")
    yield path
    for file in tmp_path.glob("*.records"):
        delete_memory(file)


def run(socket, *records, owner="", error=None):
    """Start and end an instance, and return what it has inherited."""
    with contextlib.suppress(RuntimeError), (store := RestartStore(socket)):
        inherited = store.open(owner=owner or str(socket))
        store.keep(RememberRecords(records=records))
        if error:
            raise error
    return set(inherited)


def run_and_kill(socket):
    script = (
        "import os, pathlib, sys; from gossipsa.daemon.state.restart_store import RestartStore;"
        "print(len(RestartStore(pathlib.Path(sys.argv[1])).open(owner=sys.argv[1])), flush=True);"
        "os.kill(os.getpid(), 9)"
    )
    done = subprocess.run([sys.executable, "-c", script, socket], capture_output=True, check=False)
    assert done.returncode == -signal.SIGKILL
    return int(done.stdout)


def segment_of(socket):
    return store_file(socket).read_text().split()[0]


def listed(segment):
    rows = map(str.split, Path("/proc/sysvipc/shm").read_text().splitlines())
    return next((row for row in rows if row[1] == segment), None)


def test_daemons_on_one_host_have_their_own_stores(socket):
    other = socket.with_name("other.sock")
    assert (run(socket, ONE), run(other, OTHER)) == (set(), set())
    assert [run(socket), run(other), run(socket)] == [{ONE}, {OTHER}, {ONE}]


def test_memory_is_locked_and_only_for_root(socket):
    run(socket, ONE)
    key, _, mode, *_ = listed(segment_of(socket))
    assert (key, mode) == ("0", "2600")
    assert len(store_file(socket).read_bytes()) < 32


def test_segment_of_another_user_gets_no_keys(socket):
    os.seteuid(NOBODY)
    try:
        assert RestartStore(socket).open(owner=str(socket)) == ()
        made = subprocess.run(["ipcmk", "-M", str(SIZE_BYTES), "-p", "600"], capture_output=True, check=True)
    finally:
        os.seteuid(0)
    theirs = made.stdout.split()[-1].decode()
    try:
        delete_memory(store_file(socket))
        store_file(socket).write_text(f"{theirs} {listed(theirs)[13]}\n")
        run(socket, ONE)
        assert segment_of(socket) != theirs
        assert listed(theirs)[11] == "0", "it was attached"
    finally:
        subprocess.run(["ipcrm", "-m", theirs], check=True)


def test_store_whose_file_is_lost_is_found_and_can_be_wiped(socket):
    run(socket, ONE)
    segment = segment_of(socket)
    store_file(socket).unlink()
    with (store := RestartStore(socket)):
        assert store.open(owner=str(socket)) == (ONE,)
        store_file(socket).unlink()
        store.wipe()
    assert listed(segment) is None


def test_package_looks_for_a_segment_of_this_size():
    assert (
        f"$4 == {SIZE_BYTES} " in (Path(__file__).parents[3] / "packaging/debian/control/postrm").read_text()
    )


def test_foreign_store_is_replaced(socket, caplog):
    run(socket, ONE)
    segment = segment_of(socket)
    assert (run(socket, OTHER, owner="b"), run(socket, owner="b")) == (set(), {OTHER})
    assert "another gateway" in caplog.text
    assert listed(segment) is None


def test_store_survives_a_kill_but_not_two_after_reading_it(socket):
    run(socket, ONE)
    assert [run_and_kill(socket) for _ in range(3)] == [1, 1, 0]


def test_only_crashes_in_a_row_count(socket):
    run(socket, ONE)
    errors = (RuntimeError, None, RuntimeError, RuntimeError, None)
    assert [len(run(socket, error=each)) for each in errors] == [1, 1, 1, 1, 0]


async def test_kill_counts_only_soon_after_the_start(socket, autojump_clock):
    run(socket, ONE)
    for _ in range(3):
        store = RestartStore(socket)
        assert store.open(owner=str(socket)) == (ONE,)
        started_s = trio.current_time()
        await store.end_probation()
        assert trio.current_time() - started_s == restart_store.PROBATION_S


@pytest.mark.parametrize("is_wiped", [True, False], ids=["wiped", "empty"])
def test_wiped_or_empty_store_leaves_nothing(socket, is_wiped):
    segment = segment_of(socket)
    with (store := RestartStore(socket)):
        store.open(owner=str(socket))
        store.keep(RememberRecords(records=(ONE,)))
        if is_wiped:
            store.wipe()
        else:
            store.keep(RememberRecords(gone=(ONE.client,)))
    assert (listed(segment), store_file(socket).exists()) == (None, False)


def test_without_a_writable_directory_there_is_no_store(tmp_path, caplog):
    assert [run(tmp_path / "missing/admin.sock", ONE) for _ in range(2)] == [set(), set()]
    assert "there is no restart store" in caplog.text


def test_store_holds_50_000_clients(socket):
    records = [replace(ONE, client=client_of(number)) for number in range(50_000)]
    run(socket, *records)
    with (store := RestartStore(socket)):
        assert list(store.open(owner=str(socket))) == records
