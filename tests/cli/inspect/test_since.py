"""The values of `--since`."""

import argparse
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
    ],
)
def test_time_is_the_latest_that_fits(monkeypatch, text, expected):
    monkeypatch.setattr(times, "now_s", datetime(2026, 2, 2, 8).timestamp)
    assert times.local_time(parse(text)) == f"2026-02-{expected}:00"


@pytest.mark.parametrize("text", ["", "12", "25:00", "2026-02-30", "0001-01-01", "9" * 99 + "d"])
def test_anything_else_gets_examples(text):
    with pytest.raises(argparse.ArgumentError, match="such as 30m"):
        parse(text)
