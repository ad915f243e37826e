"""`gossipsa verify` in a mesh with gateways of earlier releases."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from tests.releases.earlier_release import BEFORE, FIRST, NoHistoryError
from tests.releases.gateway_process import ROOT, Gateway


@pytest.mark.alone
async def test_an_earlier_release_is_reported_as_not_checked(tmp_path: Path) -> None:
    try:
        sources = (FIRST.source(), BEFORE.source(), ROOT)
    except NoHistoryError as error:
        pytest.skip(str(error))
    files = write_mesh(tmp_path, count=3, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    *earlier, current = mesh = [Gateway(each) for each in files]
    try:
        for gateway, source in zip(mesh, sources, strict=True):
            await gateway.start(source)
        for gateway in mesh:
            await gateway.until_it_sees(2)
        answer = await current.ask({"op": "verify"})
    finally:
        for gateway in mesh:
            gateway.kill()
    assert not answer["works"]
    assert {each["owner"]: (each["outcome"], each["remedy"]) for each in answer["results"]} == {
        **{gateway.files.name: ("not-checked", "upgrade it") for gateway in earlier},
        current.files.name: (
            "not-checked",
            "run `gossipsa verify ADDRESS`, or set `[verify] targets` there and reload",
        ),
    }
