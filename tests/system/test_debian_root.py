"""A system that cannot be made says why, and a broken attempt leaves nothing in the way of the next."""

import dataclasses
import os
import shutil
from pathlib import Path

import pytest

from tests.lab.debian_root import (
    CACHE_ENVIRONMENT_NAME,
    MIRROR_ENVIRONMENT_NAME,
    DebianRoot,
    RootUnavailableError,
    _resolved,
)

ROOT = DebianRoot(name="tried", suite="trixie", packages=("busybox",))


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv(CACHE_ENVIRONMENT_NAME, str(tmp_path))
    return tmp_path


@pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("debootstrap") is None, reason="needs root and debootstrap"
)
def test_broken_attempt_says_why_and_leaves_nothing(cache: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(MIRROR_ENVIRONMENT_NAME, f"file://{cache}/no-mirror")
    leftover = cache / "tried-0123456789ab.partial"
    leftover.mkdir()
    of_another = cache / "tried-too-0123456789ab.partial"
    of_another.mkdir()
    with pytest.raises(RootUnavailableError, match=r"(?s)tried: the base system failed; .*no-mirror"):
        ROOT.make()
    assert [path.name for path in cache.iterdir() if path.is_dir()] == [of_another.name]


def test_missing_debootstrap_is_named_with_its_remedy(monkeypatch: pytest.MonkeyPatch, cache: Path) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setenv("PATH", str(cache))
    assert ROOT.why_unavailable() == "tried is made by debootstrap: apt-get install debootstrap"


def test_root_of_another_recipe_is_another_directory(cache: Path) -> None:
    other = dataclasses.replace(ROOT, packages=("busybox", "kmod"))
    assert ROOT.path.parent == other.path.parent == cache
    assert ROOT.path != other.path


def test_mirrors_of_a_cloud_image_are_read_from_their_file(cache: Path) -> None:
    (cache / "debian.list").write_text("# nearest first\nhttps://example.org/debian\tpriority:1\n")
    assert _resolved(f"mirror+file:{cache}/debian.list/") == ["https://example.org/debian"]
