"""A resumed run repeats only the tests that failed or did not run."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests.resume import summary

TESTS = """
import pathlib, pytest

@pytest.fixture
def cleanup():
    yield
    assert pathlib.Path(__file__).with_name("fixed").exists()

@pytest.mark.xdist_group("group")
def test_first(): pass
def test_second(cleanup): pass
def test_third(): pass
def test_fourth():
    if not pathlib.Path(__file__).with_name("installed").exists():
        pytest.skip()
"""


def test_resuming_runs_only_the_rest(tmp_path):
    (tmp_path / "test_sample.py").write_text(TESTS)
    record = tmp_path / "results"

    def run(*options):
        command = [
            sys.executable,
            "-m",
            "pytest",
            "--disable-plugin-autoload",
            "-p",
            "tests.resume",
            *("-p", "xdist.plugin"),
            tmp_path,
        ]
        done = subprocess.run(
            [*command, f"--record={record}", *options], cwd=Path(__file__).parents[1], check=False
        )
        lines = record.read_text().splitlines()
        return done.returncode, [f"{line.rpartition('_')[2]} {line.split()[0]}" for line in lines]

    before, after = ["first passed", "second failed"], ["second passed", "third passed"]
    assert run("--exitfirst") == (1, before)
    assert 'with_name("fixed")' in (tmp_path / "results.failures").read_text()
    assert "1 passed, 1 failed, 0 skipped, NOT FINISHED" in summary(record)
    (tmp_path / "fixed").touch()
    assert run("--resume", "-n1", "--dist=loadgroup") == (0, [*before, *after, "fourth skipped"])
    (tmp_path / "installed").touch()
    assert run("--resume") == run("--resume") == (0, [*before, *after, "fourth skipped", "fourth passed"])
    assert "4 passed, 0 failed" in summary(record)
    assert run() == (0, ["first passed", *after, "fourth passed"])
    assert not (tmp_path / "results.failures").exists()
    assert run("mistyped.py") == (4, ["first passed", *after, "fourth passed"])
    (tmp_path / "fixed").unlink()
    assert run()[0] == 1
    assert run("--resume", "-k", "first")[0] == 0
    assert "3 passed, 1 failed" in summary(record)
    (tmp_path / "test_sample.py").write_text(TESTS.replace("second(cleanup)", "renamed()"))
    assert run("--resume")[0] == 0
    assert "4 passed, 0 failed" in summary(record)
    assert "NOT FINISHED" not in summary(record)
    (tmp_path / "test_broken.py").write_text("import missing")
    assert run("--resume", "-n1")[0]
    assert "NOT FINISHED" in summary(record)


def test_a_second_run_leaves_the_results_of_a_running_one_alone(tmp_path):
    (tmp_path / "tests").mkdir()
    (results := tmp_path / "out/test/lab").mkdir(parents=True)
    script = shutil.copy(Path(__file__).with_name("run"), tmp_path / "tests")
    done = subprocess.run(["flock", tmp_path / "out", script], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "Another run" in done.stderr
    assert results.exists()
