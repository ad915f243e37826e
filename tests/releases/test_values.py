"""Given the same clients and commands, today's daemon prints every value that a release has printed."""

import re
import shutil
import tempfile
from functools import cache, partial
from pathlib import Path

import pytest
import trio

from tests.releases.earlier_release import BEFORE, FIRST, FOURTH, LATEST, RELEASES, ROOT, SIXTH
from tests.releases.fixed_day import IDENTITIES, play
from tests.releases.values import values

pytestmark = pytest.mark.alone

_CHANGED_AFTER = {
    BEFORE: r"/draining_because$",
    FOURTH: r"/explain laptop/.*/(movable|unprotected_because|usable|because)$|no-lane|/health/unprotected$",
    SIXTH: r"^/new owner/.*(/movable|/unprotected_because|/rehearsal/|/health/protected|rehearsal_carried)",
}
"""The paths whose values a later release has changed, by the last release with the old value.

These were released, and so stay. Nothing may be added: the latest release has no exceptions.
"""
_RENAMED_IN_0_7 = ("0x6272616e63682d37", "2a864886f70d010902=branch7", "550409=y, ")
"""How the identities began whose text version 0.7.0 has changed."""


@cache
def values_of(source, *, has_service_address=True):
    # A path in pytest's directory can be too long for the admin socket.
    with tempfile.TemporaryDirectory() as directory:
        return values(
            trio.run(partial(play, source, Path(directory), has_service_address=has_service_address))
        )


def changes(released, current):
    now = {path: current.get(path, "missing") for path in released}
    return {path: (value, now[path]) for path, value in released.items() if repr(value) != repr(now[path])}


@pytest.mark.parametrize(
    "release",
    [pytest.param(it, marks=[] if it in (FIRST, SIXTH, LATEST) else [pytest.mark.long]) for it in RELEASES],
    ids=str,
)
def test_released_values_are_kept(release):
    later = RELEASES[RELEASES.index(release) :]
    # Earlier versions refuse a service address on loopback.
    options = {"has_service_address": False} if FOURTH in later[1:] else {}
    released = values_of(release.source(), **options)
    assert len(released) > 50 * len(IDENTITIES)
    found = [
        f"{path}: {before!r} is now {after!r}"
        for path, (before, after) in changes(released, values_of(ROOT, **options)).items()
        if not any(re.search(_CHANGED_AFTER[each], path) for each in later if each in _CHANGED_AFTER)
        and not (SIXTH in later and str(before).startswith(_RENAMED_IN_0_7) and after != "missing")
    ]
    assert not found, "\n".join(found)


def test_another_text_of_an_identity_is_found(tmp_path):
    shutil.copytree(ROOT / "gossipsa", tmp_path / "gossipsa")
    file = tmp_path / "gossipsa/ikev2/identity_text.py"
    file.write_text(file.read_text().replace('"unstructuredName"', '"UN"'))
    found = changes(values_of(LATEST.source()), values_of(tmp_path))
    assert set(found.values()) == {("unstructuredName=branch7", "UN=branch7")}
    assert {"status", "clients", "status request"} <= {path.split("/")[2] for path in found}
