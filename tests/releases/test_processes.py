"""Daemons of both releases, as processes on loopback, form one mesh."""

import os
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.identifiers import Endpoint
from tests.daemon.test_three_gateways import until
from tests.releases.earlier_release import LATEST, NoHistoryError
from tests.releases.gateway_process import ROOT, WITHIN_S, Gateway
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


@pytest.mark.alone
async def test_standby_logs_the_sessions_of_a_gateway_that_cannot_be_asked(tmp_path: Path) -> None:
    try:
        source = LATEST.source()
    except NoHistoryError as error:
        pytest.skip(str(error))
    addresses = LoopbackAddresses(os.urandom)
    old, new = map(Gateway, write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom))
    try:
        await old.start(source)
        await new.start(ROOT)
        await old.offer(0, Endpoint(addresses.client(0), 4500))
        await until(lambda: old.has_copies({"1": 1}), within_s=WITHIN_S)
        found = await new.ask({"op": "sessions"})
    finally:
        old.kill()
        new.kill()
    assert found["gaps"] == {old.files.name: "its version of gossipsa has no session log"}
    assert [(each["state"], each["start"]) for each in found["sessions"]] == [("current", None)]
