"""The standard campaign: seeds are drawn, run on several processes, judged, and made short if they fail."""

from pathlib import Path

import pytest

from gossipsa.core.replication.store import RecordStore
from sim.__main__ import main
from sim.campaigns.runner import run_seed, run_seeds
from sim.campaigns.standard import draw_schedule, run_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule

_AHEAD = pytest.mark.xfail(strict=True, reason="known-races.md: A client is ahead of every copy")
SEEDS = [pytest.param(seed, marks=[_AHEAD] * (seed == 4)) for seed in range(17)]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_seed_breaks_a_promise(seed: int) -> None:
    result = run_seed(seed)
    assert result.checker is None, f"{result.violation}\n{result.reproduction}"


def test_processes_change_nothing_of_what_a_seed_finds() -> None:
    alone = [run_seed(seed) for seed in range(2)]
    together = sorted(run_seeds(range(2), jobs=2), key=lambda result: result.seed)
    assert alone == together


def test_run_ends_once_the_mesh_has_been_at_rest_but_one_in_ten_runs_on() -> None:
    schedule = parse_schedule("g3 c2; 0 roam c1")
    ends_s = [run_schedule(schedule, seed).cluster.clock.now_ns // SECOND_NS for seed in (9, 10)]
    assert ends_s[0] < ends_s[1] - 10


def test_reproduction_of_a_seed_is_the_same_run() -> None:
    schedule = draw_schedule(3)
    first = run_schedule(schedule, 3)
    again = run_schedule(parse_schedule(str(schedule)), 3)
    assert first.cluster.trace.digest() == again.cluster.trace.digest()


def test_failing_seed_is_made_short_drawn_and_kept(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def fails(*_: object) -> tuple[()]:
        raise AssertionError("planted")

    monkeypatch.setattr(RecordStore, "put", fails)
    directory = tmp_path / "does" / "not-exist"
    assert main(["campaign", "--seeds", "5..5", "--keep", str(directory)]) == 1
    printed = capsys.readouterr().out
    (kept,) = directory.iterdir()
    assert kept.stem == "nothing_raises_5"
    seed, text = kept.read_text().split(":", 1)
    assert len(parse_schedule(text.strip()).faults) <= 1 < len(draw_schedule(5).faults)
    assert f"python -m sim replay '{parse_schedule(text)}' --seed {seed}" in printed
    assert "msgs" in printed
    assert "failing seeds: 5:NothingRaises" in printed


@pytest.mark.parametrize("command", ["campaign --seeds 0..0 --keep", "kill --seed 0 --trace"])
def test_unusable_output_path_is_refused_before_the_run(
    command: str, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    (tmp_path / "file").touch()
    path = tmp_path / "file" / "output"
    with pytest.raises(SystemExit, match="2"):
        main([*command.split(), str(path)])
    printed = capsys.readouterr()
    assert str(path) in printed.err
    assert not printed.out


@pytest.mark.parametrize("options", ["--seeds 9..3", "--jobs 0", "--seeds 1 --without no-such-mark"])
def test_a_campaign_that_cannot_run_is_no_success_and_no_violation(options):
    with pytest.raises(SystemExit, match="2"):
        main(["campaign", *options.split()])


def test_a_replay_names_the_nodes_that_it_ignores(capsys):
    main(["replay", "g2 c1; 500 crash g3 +400"])
    assert "ignored: g3" in capsys.readouterr().out


def test_trace_file_is_written_to_a_new_directory(tmp_path: Path) -> None:
    path = tmp_path / "new" / "trace"
    assert main(["kill", "--seed", "0", "--trace", str(path)]) == 0
    assert path.stat().st_size


def test_campaign_tells_which_seeds_miss_a_line_of_the_core(capsys: pytest.CaptureFixture[str]) -> None:
    seeds = ["campaign", "--seeds", "5..5", "--shrink", "0"]
    assert main([*seeds, "--without", "copies-stored"]) == 1
    assert "failing seeds: 5:" in capsys.readouterr().out
    assert main(seeds) == 0


def test_command_draws_one_seed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--seed", "2"]) == 0
    printed = capsys.readouterr().out
    assert "is owner, epoch 1." in printed
    assert "nothing violated" in printed


def test_command_replays_a_schedule(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["replay", "g3 c2; 500 crash g1 +4000", "--seed", "4"]) == 0
    printed = capsys.readouterr().out
    assert "moved from g1" in printed
    assert "again: python -m sim replay 'g3 c2; 500 crash g1 +4000' --seed 4" in printed
    assert "c1 served" in printed
