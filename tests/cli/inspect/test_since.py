"""The values of `--since`, `--until` and `--at`."""

import argparse
import time
from datetime import datetime

import pytest

from gossipsa.cli.common import times


def parse(text):
    parser = argparse.ArgumentParser(exit_on_error=False)
    times.add_since(parser)
    return parser.parse_args(["--since", text]).since


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("90m", "02 06:30"),
        ("3:00", "02 03:00"),
        ("18:00", "01 18:00"),
        ("yesterday", "01 00:00"),
        ("2026-02-01 22:00", "01 22:00"),
        ("yesterday 23:15", "01 23:15"),
        ("Sunday", "01 00:00"),
        ("mon 7:30", "02 07:30"),
    ],
)
def test_time_is_the_latest_that_fits(monkeypatch, text, expected):
    monkeypatch.setattr(times, "now_s", datetime(2026, 2, 2, 8).timestamp)
    assert times.local_time(parse(text)) == f"2026-02-{expected}:00"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "12",
        "25:00",
        "UTC",
        "someday",
        "3:00 Mars/Base",
        "3:00 +99",
        "2026-02-30",
        "0001-01-01",
        "9" * 99 + "d",
    ],
)
def test_anything_else_gets_examples(text):
    with pytest.raises(argparse.ArgumentError, match="such as 30m"):
        parse(text)


@pytest.fixture
def tuesday_in_berlin(monkeypatch):
    """Two days after the clocks went forward."""
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        patch.setattr(times, "now_s", datetime.fromisoformat("2026-03-31 08:00+02:00").timestamp)
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("tuesday_in_berlin")
@pytest.mark.parametrize(
    ("text", "first", "length_s"),
    [
        ("tuesday", "31 00:00+02", 86_400),
        ("last tuesday", "24 00:00+01", 86_400),
        ("tuesday 14:30", "24 14:30+01", 60),
        ("sunday", "29 00:00+01", 82_800),
        ("03:00 UTC", "31 03:00Z", 60),
        ("07:00 utc", "30 07:00Z", 60),
        ("2026-03-01T22:00:05.5Z", "01 22:00:05Z", 1),
        ("2026-03-01 22:00 -0500", "01 22:00-05", 60),
        ("Fri 2026-03-20 17:07:00 UTC", "20 17:07Z", 1),
        ("2026-03-20 18:07 CET", "20 18:07+01", 60),
        ("2026-03-30 18:07 CEST", "30 18:07+02", 60),
        ("2026-03-20 UTC", "20 00:00Z", 86_400),
        ("2026-03-20 9:00 America/New_York", "20 09:00-04", 60),
    ],
)
def test_time_covers_the_day_minute_or_second_in_its_zone(text, first, length_s):
    first_s = datetime.fromisoformat(f"2026-03-{first}").timestamp()
    assert times.past_span(text) == (first_s, first_s + length_s - 0.001)
