"""The benchmarks' command line."""

import pytest

from tests.bench.__main__ import _parser


def test_no_table_has_to_be_named():
    assert _parser().parse_args([]).tables == []


def test_unknown_table_is_refused(capsys):
    with pytest.raises(SystemExit):
        _parser().parse_args(["mas"])
    assert "choose from failover, mass" in capsys.readouterr().err
