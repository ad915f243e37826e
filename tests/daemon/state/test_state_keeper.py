from ipaddress import IPv4Address, ip_address, ip_network
from pathlib import Path

import pytest
import trio

from gossipsa.core.model.effects import (
    RememberCalledOwners,
    RememberMembers,
    RememberPins,
    RememberTrust,
    Report,
)
from gossipsa.core.model.inputs import DrainRequested
from gossipsa.daemon.state.state_files import (
    DRAINED_FILE,
    MEMBERS_FILE,
    PINNED_FILE,
    REDIRECTED_OWNERS_FILE,
    SITES_FILE,
    TRUST_FILE,
    RememberSites,
    is_drained,
    newest_trust_list,
    read_gateways,
    read_members,
    read_pins,
    read_redirected_owners,
    read_sites,
)
from gossipsa.daemon.state.state_keeper import StateKeeper
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName
from gossipsa.wire.authority import revoke
from gossipsa.wire.codec import encode
from tests.authorities import AUTHORITY, NOW_S, TRUST

NEWER = revoke(TRUST, AUTHORITY, names=("x",), now_s=NOW_S)
MEMBERS = (Endpoint(IPv4Address("192.0.2.1"), 1), Endpoint(IPv4Address("192.0.2.2"), 2))
OWNERS = (
    GatewayInstance(GatewayName("alpha"), BootId(bytes(range(16)))),
    GatewayInstance(GatewayName("site 2, zürich"), BootId(bytes(16))),
)


async def until_there(file: Path) -> None:
    with trio.fail_after(5):
        # What a thread writes tells nobody.
        while not await trio.Path(file).exists():  # noqa: ASYNC110
            await trio.sleep(0.01)


async def test_what_is_kept_is_read_after_a_restart(tmp_path: Path, nursery: trio.Nursery) -> None:
    directory = tmp_path / "made" / "state"
    keeper = StateKeeper(directory, report=lambda _: None)
    nursery.start_soon(keeper.run)
    keeper.keep(RememberTrust(trust_list=encode(NEWER)))
    keeper.keep(RememberMembers(endpoints=MEMBERS))
    await until_there(directory / TRUST_FILE)
    await until_there(directory / MEMBERS_FILE)
    assert newest_trust_list(TRUST, directory) == NEWER
    assert read_members(directory) == MEMBERS
    keeper.keep(RememberCalledOwners(owners=OWNERS))
    await until_there(directory / REDIRECTED_OWNERS_FILE)
    assert read_redirected_owners(directory) == OWNERS
    pins = (ip_address("198.51.100.1"), ip_address("2001:db8::1"))
    keeper.keep(RememberPins(addresses=pins))
    await until_there(directory / PINNED_FILE)
    assert read_pins(directory) == pins
    nursery.cancel_scope.cancel()


async def test_disk_that_takes_nothing_is_reported_and_tried_again(
    tmp_path: Path, nursery: trio.Nursery
) -> None:
    directory, reports = tmp_path / "state", list[Report]()
    reported = trio.Event()

    def report(event: Report) -> None:
        reports.append(event)
        reported.set()

    keeper = StateKeeper(directory, report=report, retry_s=0.01)
    directory.rmdir()
    nursery.start_soon(keeper.run)
    keeper.keep(RememberMembers(endpoints=MEMBERS))
    with trio.fail_after(5):
        await reported.wait()
    directory.mkdir()
    await until_there(directory / MEMBERS_FILE)
    assert reports[0].event == "state-write-failed"
    assert read_members(directory) == MEMBERS
    nursery.cancel_scope.cancel()


async def test_drain_outlasts_a_restart_until_it_is_undone(tmp_path: Path, nursery: trio.Nursery) -> None:
    keeper = StateKeeper(tmp_path, report=lambda _: None)
    nursery.start_soon(keeper.run)
    assert not is_drained(tmp_path)
    for draining in (True, True, False, False):
        assert await keeper.keep_now(DrainRequested(draining=draining)) == ""
        assert is_drained(tmp_path) is draining
    nursery.cancel_scope.cancel()


async def test_operator_hears_that_a_drain_would_not_outlast_a_restart(
    tmp_path: Path, nursery: trio.Nursery
) -> None:
    directory = tmp_path / "state"
    keeper = StateKeeper(directory, report=lambda _: None, retry_s=0.01)
    directory.rmdir()
    nursery.start_soon(keeper.run)
    reason = await keeper.keep_now(DrainRequested(draining=True))
    assert reason == f"{directory}: No such file or directory"
    directory.mkdir()
    await until_there(directory / DRAINED_FILE)
    nursery.cancel_scope.cancel()


def test_directory_that_cannot_be_made_is_a_mistake_of_the_configuration(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    with pytest.raises(ConfigurationError, match="state_directory"):
        StateKeeper(file / "state", report=lambda _: None)


def test_state_that_cannot_be_used_is_done_without(tmp_path: Path) -> None:
    (tmp_path / TRUST_FILE).write_text("rubbish")
    (tmp_path / MEMBERS_FILE).write_text("rubbish")
    (tmp_path / REDIRECTED_OWNERS_FILE).write_text("rubbish")
    assert newest_trust_list(TRUST, tmp_path) == TRUST
    assert read_members(tmp_path) == ()
    assert read_redirected_owners(tmp_path) == ()
    assert newest_trust_list(TRUST, tmp_path / "nowhere") == TRUST
    assert read_members(tmp_path / "nowhere") == ()


def test_blank_lines_of_a_list_are_passed_over(tmp_path: Path) -> None:
    (tmp_path / MEMBERS_FILE).write_text("\n 192.0.2.1:1 \n\n192.0.2.2:2\n\n")
    assert read_members(tmp_path) == MEMBERS


async def test_moved_sites_are_read_back_in_order(tmp_path: Path, nursery: trio.Nursery) -> None:
    sites = (ip_network("fd00::/64"), ip_network("10.50.1.0/24"), ip_address("10.50.2.1"))
    keeper = StateKeeper(tmp_path, report=print)
    nursery.start_soon(keeper.run)
    keeper.keep(RememberSites(sites))
    await until_there(tmp_path / SITES_FILE)
    assert read_sites(tmp_path) == sites


def test_a_list_of_zeros_costs_one_short_line_in_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / PINNED_FILE).write_bytes(bytes(4096))
    assert read_pins(tmp_path) == ()
    (line,) = caplog.messages
    assert line.startswith(f"{tmp_path / PINNED_FILE}: cannot be used")
    assert len(line) < len(str(tmp_path)) + 300


def test_a_directory_that_cannot_be_searched_is_not_taken_for_a_new_one(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    # A name that is too long fails like a missing permission or a bad disk, and for root too.
    directory = tmp_path / ("x" * 256)
    assert read_gateways(directory) == ()
    assert not is_drained(directory)
    assert f"cannot check whether {directory / DRAINED_FILE} exists" in caplog.text
