"""A crash in a journal fails a lab run, unless the run caused it. Needs no kernel."""

import pytest

from tests.lab.acceptance.incidents import Expected, unexpected

JOURNAL = """\
[    9.000000] systemd[1]: Started gossipsa.service.
[   10.000000] systemd[1]: gossipsa.service: Main process exited, code=killed, status=9/KILL
[   11.000000] gossipsa[70]: Traceback (most recent call last):
[   12.000000] systemd[1]: strongswan.service: Failed with result 'exit-code'.
-- Boot 0123456789abcdef0123456789abcdef --
[   30.000000] systemd[1]: gossipsa.service: Killing process 80 (gossipsa) with signal SIGKILL.
"""


@pytest.mark.parametrize(
    ("expected", "found_s"),
    [([], [10, 11, 12, 30]), ([Expected("gossipsa", 9, 14)], [11, 12, 30]), ([Expected("", 0, 20)], [30])],
    ids=["nothing expected", "gossipsa is killed", "an earlier release until its upgrade"],
)
def test_only_what_the_run_caused_is_excused(expected, found_s):
    assert [at_s for at_s, _ in unexpected(JOURNAL, expected)] == found_s


def test_empty_journal_is_not_free_of_crashes():
    assert list(unexpected("-- No entries --\n", []))
