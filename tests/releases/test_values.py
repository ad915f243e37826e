"""Given the same clients and commands, today's daemon prints every value of the previous release."""

import shutil
import tempfile
from functools import cache
from pathlib import Path

import pytest
import trio

from tests.releases.earlier_release import LATEST, ROOT
from tests.releases.fixed_day import IDENTITIES, play
from tests.releases.values import values

pytestmark = pytest.mark.alone


_ANNOUNCED = "gossipsa_counter_dumps"
"""The metrics whose removal the changelog lists."""


@cache
def values_of(source):
    # A path in pytest's directory can be too long for the admin socket.
    with tempfile.TemporaryDirectory() as directory:
        return values(trio.run(play, source, Path(directory)))


def changes(released, current):
    now = {path: current.get(path, "missing") for path in released if _ANNOUNCED not in path}
    return {
        path: (released[path], value) for path, value in now.items() if repr(value) != repr(released[path])
    }


def test_released_values_are_kept():
    released = values_of(LATEST.source())
    assert len(released) > 50 * len(IDENTITIES)
    assert changes(released, values_of(ROOT)) == {}


def test_another_text_of_an_identity_is_found(tmp_path):
    shutil.copytree(ROOT / "gossipsa", tmp_path / "gossipsa")
    file = tmp_path / "gossipsa/ikev2/identity_text.py"
    file.write_text(file.read_text().replace('"unstructuredName"', '"UN"'))
    found = changes(values_of(LATEST.source()), values_of(tmp_path))
    assert set(found.values()) == {("unstructuredName=branch7", "UN=branch7")}
    assert {"status", "clients", "status request"} <= {path.split("/")[2] for path in found}
