"""`gossipsa addresses move --to` works on the gateway that it names, with real daemons."""

import os

import trio

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.service_address import add_service_address
from tests.daemon.features.history.test_running_mesh import run
from tests.daemon.test_three_gateways import _power_up, until


async def test_standby_fetches_an_address_unless_it_is_pinned(tmp_path, capsys):
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom)
    address, name = str(add_service_address(files, addresses).address), files[1].name

    async def holder_and_standbys():
        views = [(await host.ask({"op": "summary"}))["addresses"] for host in hosts]
        return all(view and view[0]["holder"] and view[0]["takers"] for view in views)

    async def says(host, *words):
        return await run(host, "addresses", *words), "".join(capsys.readouterr())

    async with trio.open_nursery() as nursery:
        hosts = holder, standby = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()
        await until(holder_and_standbys)
        here = (address, "--to", name)
        assert await says(standby, "rehearse", *here) == (
            0,
            f"{address} would move to {name} with 0 of its 0 clients.\n",
        )
        await says(holder, "pin", address)
        status, text = await says(standby, "move", *here)
        assert (status, "is pinned to" in text) == (1, True)
        await says(holder, "unpin", address)
        status, text = await says(standby, "move", *here)
        assert (status, text.splitlines()[-1]) == (0, f"Moved {address} to {name}.")
        assert await says(standby, "move", *here) == (0, f"{name} already holds {address}.\n")
        nursery.cancel_scope.cancel()
