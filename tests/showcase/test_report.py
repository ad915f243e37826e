"""The table, the verdict and the picture follow the measurements."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.showcase import picture, report
from tests.showcase.findings import GOSSIPSA, KEEPALIVED, Outcome

pytestmark = pytest.mark.quick

KEPT = Outcome(
    client="laptop",
    replies_s=[-0.1, 0.4, 0.5],
    ended_s=0.6,
    has_traffic=True,
    kept_session=True,
    kept_download=True,
    download_pause_s=0.8,
)
LOST = replace(
    KEPT, replies_s=[0, 30], ended_s=30, kept_session=False, kept_download=False, download_pause_s=9
)


def test_table_has_the_longest_gap_and_the_pause_of_surviving_downloads() -> None:
    assert report.table(
        {GOSSIPSA: {"Reboot": [KEPT, LOST]}, KEEPALIVED: {"Reboot": [LOST]}}
    ).splitlines() == [
        "Fault    Pair               Longest gap   Sessions kept   Downloads kept",
        "Reboot   gossipsa           30.0 s        1 of 2          1 of 2, paused for 0.8 s",
        "Reboot   keepalived alone   30.0 s        0 of 1          0 of 1",
    ]


def test_gap_that_never_ends_has_no_duration() -> None:
    assert report.longest_gap([KEPT, replace(KEPT, has_traffic=False)]) == "no recovery"


@pytest.mark.parametrize(
    ("field", "words"),
    [("has_traffic", "no traffic"), ("kept_session", "session lost"), ("kept_download", "download lost")],
)
def test_each_loss_is_a_failure(field: str, words: str) -> None:
    (failure,) = report.failures({"Power cut": [KEPT], "Reboot": [KEPT, replace(KEPT, **{field: False})]})
    assert failure.startswith("Reboot, laptop: ")
    assert words in failure


def test_picture_reaches_the_end_of_the_longest_gap(tmp_path: Path) -> None:
    file = tmp_path / "picture.svg"
    picture.draw(file, {GOSSIPSA: {"Reboot": [KEPT]}, KEEPALIVED: {"Reboot": [LOST]}}, ["the timers"])
    for words in ("gap of 0.5 s, session kept", "gap of 30.0 s, session lost", ">32 s<", "the timers"):
        assert words in file.read_text()
