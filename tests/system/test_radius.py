"""A RADIUS session is one closed row in FreeRADIUS's SQL table, whatever happens to its gateways."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_LATE_S_MAX = 3


@pytest.fixture(scope="module")
def moves(run_scenario: RunScenario) -> Findings:
    return run_scenario("radius_moves", timeout_s=300)


def assert_whole(findings: Findings) -> None:
    rows = [(row["user"], row["is_closed"], row["bytes_in"], row["bytes_out"]) for row in findings["rows"]]
    assert rows == [(user, True, *carried) for user, carried in sorted(findings["carried"].items())]
    assert findings["files_with_secret"] == []


def test_each_session_is_one_closed_row_with_the_exact_bytes(moves: Findings) -> None:
    assert len(moves["carried"]) == 3
    assert_whole(moves)


def test_each_stop_has_its_cause(moves: Findings) -> None:
    assert [row["cause"] for row in moves["rows"]] == ["User-Request", "Session-Timeout", "Lost-Service"]


def test_session_timeout_ends_a_moved_session(moves: Findings) -> None:
    late_s = moves["rows"][1]["seconds"] - moves["timeout_s"]
    assert late_s >= 0
    expect_in_time(late_s <= _LATE_S_MAX, late_s, has_ended=not moves["connected"])
    assert moves["connected"] == []


def test_one_gateway_stops_the_session_without_an_owner(moves: Findings) -> None:
    assert moves["events"] == {"radius-session-expired": 1, "radius-session-stopped": 1}


@pytest.mark.long
def test_sessions_survive_rekeys_restarts_and_a_failback(run_scenario: RunScenario) -> None:
    findings = run_scenario("radius_restarts", timeout_s=400)
    assert_whole(findings)
    assert findings["rekeyed"] == ["c000", "c001", "n000"]
    assert "RADIUS accounting requests are not answered" in findings["status"]
    after_restart, without_server = (" ".join(text.split()) for text in findings["doctor"])
    assert "would not survive a move for 1 client" in after_restart
    assert "RADIUS accounting requests are not answered" in without_server
