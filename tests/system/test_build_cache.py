"""The lab's cache never returns a stale or partial result, and stays bounded. Needs no kernel."""

import pytest

from tests.lab.acceptance.job import package_key
from tests.lab.build_cache import KEPT_MAX, copy_built
from tests.lab.debian_root import CACHE_ENVIRONMENT_NAME


@pytest.fixture
def get(tmp_path, monkeypatch):
    """Return a function that gives what is kept for a source, and what it builds if nothing is."""
    monkeypatch.setenv(CACHE_ENVIRONMENT_NAME, str(tmp_path / "cache"))

    def get(text, built, meanwhile=lambda source: None):
        def build(directory):
            (directory / "result").write_text(built)
            meanwhile(source)

        (source := tmp_path / "source").write_text(text)
        copy_built("things", source.read_text, build, tmp_path)
        return (tmp_path / "result").read_text()

    return get


def test_the_least_recently_used_results_are_deleted(get, tmp_path):
    get("often", "first")
    for number in range(2 * KEPT_MAX):
        get(str(number), "first")
        assert get("often", "again") == "first"
    assert get("0", "again") == "again"
    assert len(list((tmp_path / "cache/things").iterdir())) == KEPT_MAX


def test_a_failed_build_is_not_kept(get):
    with pytest.raises(ZeroDivisionError):
        get("one", "half", lambda source: 1 / 0)
    assert get("one", "whole") == "whole"


def test_a_build_that_met_an_edit_is_kept_for_neither_version(get):
    assert get("old", "mixed", lambda source: source.write_text("new")) == "mixed"
    assert (get("old", "old"), get("new", "new")) == ("old", "new")


@pytest.mark.parametrize(
    "name", ["gossipsa/cli/sim/new.py", "packaging/postinst", "unforeseen/file", "setup.cfg"]
)
def test_any_change_of_a_source_makes_another_package(tmp_path, name):
    (file := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    keys = {package_key(tmp_path)}
    for change in (
        file.touch,
        lambda: file.write_text("x"),
        lambda: file.chmod(0o755),
        lambda: file.rename(f"{file}2"),
    ):
        change()
        keys.add(package_key(tmp_path))
    assert len(keys) == 5


@pytest.mark.parametrize(
    "name", ["tests/test_new.py", "out/chaos/timeline.txt", "gossipsa/__pycache__/x.pyc"]
)
def test_tests_and_results_are_no_sources(tmp_path, name):
    before = package_key(tmp_path)
    (file := tmp_path / name).parent.mkdir(parents=True)
    file.touch()
    assert package_key(tmp_path) == before
