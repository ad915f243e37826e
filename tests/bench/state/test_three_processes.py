"""The benchmark's own driver still fits the daemon's run loop."""

import pytest

from tests.bench.state.three_processes import measure_replication


@pytest.mark.long
def test_a_few_records_are_replicated_and_recovered():
    found = measure_replication(records=100, requests=100, rekeys=100)
    assert (found.records, found.verdicts) == (100, 0)
    assert found.rekeys.a_second > 0
