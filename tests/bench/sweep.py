"""What it costs to check the host, and to repair it, with the routes and policies of 10,000 clients.

It runs in a network namespace and needs no ESP. The check of SAs makes no request of its own: it uses the
listing from which the sequence numbers are read.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import IPv4Address

import trio
import trio.testing
from msgspec.structs import replace
from rich.table import Table

from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel, XfrmSettings, open_xfrm_kernel
from gossipsa.backends.reconciler.client_parts import client_routes
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.model.effects import Report
from gossipsa.daemon.clients.upkeep import SWEEP_S, Upkeep
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import ClientState
from tests.backends.kernel.rigs import prepare_network, run
from tests.backends.kernel.samples import GATEWAY
from tests.backends.reconciler.bench import outbound_blocks
from tests.bench.takeover.measure import BenchError

CLIENTS = 10_000
_FIRST_CLIENT = IPv4Address("100.64.0.1")


def sweep_table() -> Table:
    """Needs root."""
    seconds = json.loads(subprocess.check_output(["unshare", "--net", sys.executable, "-m", __name__]))
    table = Table("", "CPU time", "goal", title=f"Checking and repairing a host with {CLIENTS:,} clients")
    sweep_s = seconds["sweep"]
    table.add_row("Sweep", f"{sweep_s:.2f} s every {SWEEP_S:.0f} s: {sweep_s / SWEEP_S:.1%} of a core", "2%")
    watched = f"{seconds['watched']:.2f} s; {seconds['unwatched']:.2f} s without notifications"
    table.add_row("Blocking, routing and unblocking all", watched, "the same")
    table.add_row("Restoring all routes", f"{seconds['repair']:.2f} s", "2 s")
    return table


async def _measure() -> dict[str, float]:
    prepare_network()
    run("ip xfrm policy set hthresh4 0 32")
    gateway = Endpoint(GATEWAY, 4500)
    states = [
        invent_client(
            index=index, client=Endpoint(_FIRST_CLIENT + index, 4500), gateway=gateway, draw=os.urandom
        )[1]
        for index in range(CLIENTS)
    ]
    _add_policies(states)
    async with open_xfrm_kernel(XfrmSettings()) as kernel, trio.open_nursery() as nursery:
        await _install(kernel, states)
        seconds = {"unwatched": await _cpu_s(lambda: _install(kernel, states))}
        tell, reports = trio.open_memory_channel[Report](CLIENTS)
        nursery.start_soon(
            Upkeep(
                kernel,
                served=lambda: states,
                report=tell.send_nowait,
                suspect=lambda *_: None,
                unrepaired_clients=lambda *_: {},
                absent_clients=lambda *_: frozenset(),
            ).run
        )
        # It starts with a sweep.
        seconds["sweep"] = await _cpu_s(trio.testing.wait_all_tasks_blocked)
        seconds["watched"] = await _cpu_s(lambda: _install(kernel, states))
        run("ip route flush proto 118")
        with trio.fail_after(60):
            seconds["repair"] = await _cpu_s(reports.receive)
        if len(run("ip route show proto 118").splitlines()) != CLIENTS:
            raise BenchError("the routes are not all back")
        nursery.cancel_scope.cancel()
    return seconds


def _add_policies(states: Sequence[ClientState]) -> None:
    lines = []
    for reqid, state in enumerate(states, start=1):
        inner, outer = state.ike_sa.virtual_addresses[0], state.ike_sa.remote.address
        spi, tunnel = state.children[0].outbound_spi, f"proto esp mode tunnel reqid {reqid}"
        lines.append(f"dst {inner} dir out priority 9 tmpl src {GATEWAY} dst {outer} spi {spi} {tunnel}")
        lines += [f"src {inner} dir {way} tmpl src {outer} dst {GATEWAY} {tunnel}" for way in ("in", "fwd")]
    batch = "".join(f"xfrm policy add {line}\n" for line in lines)
    subprocess.run(["ip", "-batch", "-"], input=batch, text=True, check=True)


async def _install(kernel: XfrmKernel, states: Sequence[ClientState]) -> None:
    blocks = [block for state in states for block in outbound_blocks(state)]
    routes = [replace(route, carriers=()) for state in states for route in client_routes(state)]
    await kernel.delete_routes([route.destination for route in routes])
    answers = await kernel.block_outbound(blocks) + await kernel.add_routes(routes)
    if error := next(filter(None, answers + await kernel.unblock_outbound(blocks)), None):
        raise error


async def _cpu_s(work: Callable[[], Awaitable[object]]) -> float:
    began_s = time.process_time()
    await work()
    return time.process_time() - began_s


if __name__ == "__main__":
    print(json.dumps(trio.run(_measure)))
