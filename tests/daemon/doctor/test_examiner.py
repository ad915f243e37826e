"""When the daemon examines its gateway. The checks are scripted, and time is virtual."""

from types import SimpleNamespace

import pytest
import trio

from gossipsa.daemon.doctor import conntrack_check as _conntrack_check
from gossipsa.daemon.doctor import examiner
from gossipsa.findings import Check, Examination, GatewayDigest, problem, warning

NO_PLUGIN = problem(Check.CHARON, "charon runs without its plugin `ha`", "restart charon")
NO_NTP = warning(Check.CLOCK, "the clock is not synchronised", "run chrony")


@pytest.fixture
async def host(monkeypatch, nursery):
    host = SimpleNamespace(findings=(), is_busy=False, examined=0, takes_s=0)

    async def examine_without_thread(_):
        host.examined += 1
        await trio.sleep(host.takes_s)
        return Examination(findings=host.findings, digest=GatewayDigest(unix_s=0))

    # The virtual clock would run ahead of a thread.
    monkeypatch.setattr(trio.to_thread, "run_sync", examine_without_thread)
    host.examiner = examiner.Examiner(
        lambda: SimpleNamespace(xfrm=object()),
        report=lambda _: None,
        is_busy=lambda: host.is_busy,
        examined=lambda: None,
    )
    nursery.start_soon(host.examiner.run)
    return host


async def test_a_corrected_problem_disappears_within_a_minute(host, autojump_clock):
    host.findings = (NO_PLUGIN,)
    await trio.sleep(40)
    assert host.examiner.findings == (NO_PLUGIN,)
    host.findings = ()
    await trio.sleep(60)
    assert host.examiner.findings == ()


@pytest.mark.parametrize("finding", [NO_PLUGIN, NO_NTP])
async def test_a_change_is_followed_by_one_examination(host, finding, autojump_clock):
    host.findings = (finding,)
    await trio.sleep(1_000)
    host.findings, before = (), host.examined
    host.examiner.note_change()
    await trio.sleep(31)
    assert host.examiner.findings == ()
    await trio.sleep(500)
    assert host.examined == before + 1


@pytest.mark.parametrize(("finding", "most"), [(NO_NTP, 6), (NO_PLUGIN, 32)])
async def test_lasting_findings_cost_few_examinations_in_an_hour(host, finding, most, autojump_clock):
    host.findings = (finding,)
    await trio.sleep(3_600)
    assert 6 <= host.examined <= most


async def test_charon_in_a_restart_loop_is_not_examined_continuously(host, autojump_clock):
    for _ in range(50):
        host.examiner.note_change()
        await trio.sleep(12)
    assert host.examined <= 20


async def test_examinations_wait_for_a_takeover_but_not_for_ever(host, autojump_clock):
    host.findings = (NO_PLUGIN,)
    await trio.sleep(40)
    host.is_busy = True
    host.examiner.note_change()
    await trio.sleep(590)
    assert host.examined == 1
    await trio.sleep(600)
    assert host.examined == 2


async def test_a_problem_of_charon_ends_soon_after_charon_is_back(host, autojump_clock):
    host.findings = (NO_PLUGIN,)
    await trio.sleep(31)
    host.findings = ()
    host.examiner.note_change()
    await trio.sleep(6)
    assert host.examiner.findings == ()


@pytest.mark.parametrize(("takes_s", "examinations"), [(0.1, 2), (5, 1)])
async def test_only_a_slow_result_is_kept_for_a_query_three_seconds_later(
    host, takes_s, examinations, autojump_clock
):
    host.takes_s = takes_s
    await host.examiner.examine()
    await trio.sleep(3)
    await host.examiner.examine()
    assert host.examined == examinations


async def test_a_question_about_a_stop_reuses_no_result(host, autojump_clock):
    await host.examiner.examine()
    host.findings, host.is_busy = (NO_PLUGIN,), True
    assert (await host.examiner.recent(0)).findings == (NO_PLUGIN,)


async def test_a_full_conntrack_table_is_noticed_within_seconds(host, tmp_path, monkeypatch, autojump_clock):
    monkeypatch.setattr(_conntrack_check, "_SETTINGS", tmp_path)
    (tmp_path / "nf_conntrack_max").write_text("1000\n")
    for count, findings in ((999, 1), (500, 0)):
        await trio.sleep(100)
        (tmp_path / "nf_conntrack_count").write_text(f"{count}\n")
        host.findings = tuple(_conntrack_check.check_conntrack())
        await trio.sleep(20)
        assert len(host.examiner.findings) == findings
