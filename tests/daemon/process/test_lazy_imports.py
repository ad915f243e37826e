"""A daemon that is ready imports nothing more."""

import os
import sys
from functools import partial

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import comes_true, know_each_other, run_gateways
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.identifiers import Endpoint

WAIT_S = 60


def imported(gateway):
    lines = gateway.files.log.read_text().splitlines()
    return {line.rpartition("|")[2].strip() for line in lines if line.startswith("import time:")}


async def test_takeover_and_requests_import_nothing(tmp_path):
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom)
    python = (sys.executable, "-X", "importtime")
    async with run_gateways(files[1:], python=python) as (standby,):
        assert await comes_true(partial(know_each_other, [standby]), WAIT_S)
        when_ready = imported(standby)
        assert "trio" in when_ready

        async def has_copy():
            return (await owner.summary()).copies == {"1": 1}

        async def takes_over():
            return "gateway-failed" in (await standby.summary()).counts

        async with run_gateways(files[:1]) as (owner,):
            assert await comes_true(partial(know_each_other, [owner, standby]), WAIT_S)
            client = Endpoint(addresses.client(0), 4500)
            await owner.offer([invent_client(index=0, client=client, gateway=files[0].ike, draw=os.urandom)])
            assert await comes_true(has_copy, WAIT_S)
            owner.kill()
            assert await comes_true(takes_over, WAIT_S)
        for request in ("status", "metrics", "doctor"):
            await standby.ask(request)
        assert imported(standby) - when_ready == set()
