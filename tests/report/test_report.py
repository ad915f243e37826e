"""The page says what was recorded, and a repeated run cannot hide a failed history."""

import subprocess
import sys

import pytest
from msgspec.structs import replace

from sim.campaigns.results import Source
from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.summary import summarise
from tests.report.ledger import LEDGER, SuiteSummary, check, keep_if_unfinished, merged, read
from tests.report.page import PAGE, filled


def history(seed, *, product="a", fails=False):
    failed = summarise(f"seed-{seed}", History("client pc"), None, Source("c", product))
    return replace(failed, ended_s=int(fails), violations=failed.violations * fails)


def test_the_page_has_the_recorded_figures():
    page = PAGE.read_text()
    # Until this version has results, the page has those of the previous one.
    (ledger,) = LEDGER.parent.glob("*.jsonl")
    assert page == filled(page, read(ledger), ledger.stem), "run python -m tests.report"


def test_a_repeated_run_does_not_hide_a_failure():
    runs = merged([history(1), history(2, fails=True), history(2)] * 2)
    assert "and 1 of those failed" in filled(PAGE.read_text(), runs)


def test_an_unfinished_suite_is_shown_as_such(tmp_path):
    (tmp_path / "lab.results").write_text("passed 1.0 abc one\nfailed 2.0 def two\n")
    (tmp_path / "lab.results.unfinished").touch()
    page = filled(PAGE.read_text(), read(tmp_path / "lab.results"))
    assert "| `lab` (not finished) | 1 | 1 | 0 |" in page


def test_single_results_are_kept_until_their_suite_has_passed(tmp_path):
    record, kept = tmp_path / "lab.results", tmp_path / "kept/lab.results"
    record.write_text("passed 1.0 abc one\nfailed 2.0 abc two\n")
    keep_if_unfinished(record, *read(record), kept.parent)
    assert kept.read_text() == record.read_text()
    record.write_text(record.read_text() + "passed 2.0 def two\n")
    keep_if_unfinished(record, *read(record), kept.parent)
    assert not kept.exists()


def test_a_part_of_a_suite_does_not_replace_it():
    whole = SuiteSummary(name="lab", commits=[], outcomes={"passed": 9, "failed": 1}, is_finished=True)
    part = replace(whole, outcomes={"passed": 1})
    check(whole, kept=[part], added=[])
    with pytest.raises(ValueError, match="would replace 10"):
        check(part, kept=[whole], added=[])
    with pytest.raises(ValueError, match="same name"):
        check(whole, kept=[], added=[part])


@pytest.mark.skipif(not (PAGE.parents[2] / ".git").exists(), reason="needs a git checkout")
def test_results_of_the_previous_version_are_refused(monkeypatch):
    monkeypatch.setattr("tests.report.ledger.__version__", "99.0.0")
    with pytest.raises(ValueError, match="is version"):
        check(replace(history(1), source=Source("HEAD", "a")), kept=[], added=[])


def test_a_fault_counts_once_for_all_its_targets():
    runs = [replace(history(seed), faults=["reboot.owner", "reboot.standby"]) for seed in (7, 1, 2, 3)]
    assert "contained 1 kinds of fault. Of the 4 histories, 4 were" in filled(PAGE.read_text(), runs)


def test_a_campaign_is_recorded(tmp_path):
    command = ["campaign", "--tickets", "--seeds", "7103002..7103002", "--record", tmp_path / "any-name"]
    subprocess.run([sys.executable, "-m", "sim", *command], cwd=PAGE.parents[2], check=False)
    assert "| tickets | 1 | " in filled(PAGE.read_text(), read(tmp_path / "any-name"))
