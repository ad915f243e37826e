"""`members` and `rehearse` on real daemons, in the cases where some gateway cannot answer."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from gossipsa.cli import main
from gossipsa.demo.mesh_files import LoopbackAddresses, write_mesh
from tests.daemon.test_three_gateways import _power_up


async def test_lone_gateway_shows_its_own_address(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        host = (await nursery.start(_power_up, files, nursery))[0]
        await host.start()
        assert await trio.to_thread.run_sync(main, ["members", "--config", str(files.configuration)]) == 0
        nursery.cancel_scope.cancel()
    assert capsys.readouterr().out.splitlines()[1].split()[:3] == [files.name, "alive", str(files.mesh)]
