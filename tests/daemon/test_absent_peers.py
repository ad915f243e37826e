"""`members` and `rehearse` on real daemons, in the cases where some gateway cannot answer."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
import trio

from gossipsa.cli import main
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from tests.daemon.admin.test_mesh_questions import CLIENTS, four_gateways
from tests.daemon.test_three_gateways import _power_up, until


async def test_lone_gateway_shows_its_own_address(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        host = (await nursery.start(_power_up, files, nursery))[0]
        await host.start()
        assert await trio.to_thread.run_sync(main, ["members", "--config", str(files.configuration)]) == 0
        nursery.cancel_scope.cancel()
    assert capsys.readouterr().out.splitlines()[1].split()[:3] == [files.name, "alive", str(files.mesh)]


async def test_clients_of_a_gateway_that_has_left_are_not_predicted_to_fail_over(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with four_gateways(tmp_path) as (gone, *others):
        name = gone.files.name
        await gone.ask({"op": "leave"})

        async def all_know_that_it_left() -> bool:
            return all([(await host.members())[name] == "left" for host in others])

        await until(all_know_that_it_left)
        unprotected = 0
        for host in others:
            command = ["rehearse", name, "--config", str(host.files.configuration)]
            assert await trio.to_thread.run_sync(main, command) == 0
            assert f"no client of {name} can fail over: gossipsa is stopped" in capsys.readouterr().out
            assert await trio.to_thread.run_sync(main, [*command, "--json"]) == 0
            predicted = json.loads(capsys.readouterr().out)
            assert predicted["carried"] == {}
            unprotected += sum(predicted["left"].values())
    assert unprotected == 2 * CLIENTS, "each client has two replicas"
