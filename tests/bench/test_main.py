"""The benchmarks' command line."""

import os
import sys

import pytest

from tests.bench.__main__ import _parser, main


def test_no_table_has_to_be_named():
    assert _parser().parse_args([]).tables == []


def test_unknown_table_is_refused(capsys):
    with pytest.raises(SystemExit):
        _parser().parse_args(["mas"])
    assert "choose from failover, mass" in capsys.readouterr().err


def test_failed_table_does_not_stop_the_others(capsys, monkeypatch, tmp_path):
    # Without a PATH, keepalived is missing.
    monkeypatch.setattr(os, "environ", {**os.environ, "PATH": ""})
    monkeypatch.setattr(sys, "argv", ["bench", "failover", "netlink", "--results", str(tmp_path)])
    assert main() == 1
    printed = capsys.readouterr()
    assert "pyroute2" in printed.out
    assert printed.err.endswith(
        "failover failed: keepalived is missing: install Debian's package keepalived\n"
    )
