"""Daemons of both releases, as processes on loopback, form one mesh."""

from pathlib import Path

import pytest

from tests.releases.earlier_release import LATEST, NoHistoryError
from tests.releases.rolling_upgrade import HARMLESS, upgrade

PATIENT = "[swim]\nsuspicion_min_ms = 3000\nsuspicion_max_ms = 4000\nlate_ack_ms = 4000\n"
"""On a busy machine a restart outlasts the default suspicion, and no charon answers in the meantime."""


@pytest.mark.alone
async def test_gateways_are_upgraded_one_by_one_and_back(tmp_path: Path) -> None:
    """Whoever is not restarted keeps its clients, with two copies each, and nobody is taken for dead."""
    try:
        LATEST.source()
    except NoHistoryError as error:
        pytest.skip(str(error))
    found = await upgrade(tmp_path, LATEST, gateways=3, clients=4, settings=PATIENT)
    assert not any(found.wrong.values()), found
    assert found.refusals <= HARMLESS
    assert [len(silences_s) for silences_s in found.silences_s] == [3, 3]
