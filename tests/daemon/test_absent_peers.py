"""`members` and `rehearse` on real daemons, in the cases where some gateway cannot answer."""

import json
import os
from collections import Counter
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


async def test_explain_names_the_gateways_that_it_could_not_ask(tmp_path, capsys):
    async with four_gateways(tmp_path) as (owner, asked, *_):
        await owner.kill()

        async def is_explained():
            command = ["explain", "client-0001", "--config", str(asked.files.configuration)]
            await trio.to_thread.run_sync(main, command)
            return f"down or cut off: {owner.files.name}" in capsys.readouterr().err

        await until(is_explained)


async def test_clients_of_a_gateway_that_has_left_are_not_predicted_to_fail_over(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with four_gateways(tmp_path) as (gone, *others):
        name = gone.files.name
        await gone.ask({"op": "leave"})

        async def all_know_that_it_left() -> bool:
            return all([(await host.members())[name] == "left" for host in others])

        await until(all_know_that_it_left)
        copies = Counter()
        for host in others:
            command = ["rehearse", name, "--config", str(host.files.configuration)]
            assert await trio.to_thread.run_sync(main, command) == 0
            assert f"no client of {name} can fail over: gossipsa is stopped" in capsys.readouterr().out
            assert await trio.to_thread.run_sync(main, [*command, "--json"]) == 0
            predicted = json.loads(capsys.readouterr().out)
            assert predicted["carried"] == {}
            held = await host.roles()
            assert sum(predicted["left"].values()) == len(held)
            copies.update(held.keys())
    # A copy that was moving to a nearer gateway when its owner left stays on both.
    assert len(copies) == CLIENTS
    assert min(copies.values()) >= 2
