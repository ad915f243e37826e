"""The demo's first part: two gateways share a service address, through a reboot and a power cut."""

import os
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

import trio

from gossipsa.cli.demo.analysis import FailureKind, Run, judge
from gossipsa.cli.demo.arguments import DemoOptions
from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import GatewayProcess, comes_true, run_gateways
from gossipsa.cli.demo.interruption import run_interruptibly
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_new_mesh
from gossipsa.cli.demo.picture import AddressMove
from gossipsa.cli.demo.service_address import PathTestedClient, add_service_address, holds_address
from gossipsa.cli.demo.terminal import Terminal
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plural

_TIMEOUT_S = 45.0
_CALM_S = 0.6
"""How long traffic is recorded before and after a move, for the picture."""
_INDENT = "   "


def show_pair(options: DemoOptions) -> list[AddressMove]:
    """Run this part on standard output. Raises GossipsaError, or KeyboardInterrupt after a signal."""
    return run_interruptibly(partial(run_pair, options, Terminal(sys.stdout)))


async def run_pair(options: DemoOptions, terminal: Terminal) -> list[AddressMove]:
    """Run with as many clients as one gateway of the second part has. Raises GossipsaError."""
    step = partial(terminal.say, indent=_INDENT)
    count = options.clients // options.gateways
    addresses = LoopbackAddresses(os.urandom)
    terminal.say(
        "Part 1: a pair. Two gossipsa daemons on the loopback interface share a service address: a floating "
        "IP that moves together with its clients' SAs. This also protects clients that are behind a NAT or "
        "lack MOBIKE. The clients and the kernel are simulated."
    )
    with tempfile.TemporaryDirectory(prefix="gossipsa-demo-") as directory, ClientSockets() as sockets:
        places = write_new_mesh(Path(directory), count=2, addresses=addresses)
        service = add_service_address(places, addresses)
        homes = [await sockets.open(addresses.client(index)) for index in range(count)]
        states = [
            invent_client(index=index, client=home, gateway=service, draw=os.urandom)
            for index, home in enumerate(homes)
        ]
        clients = [PathTestedClient(client=client, state=state) for client, state in states]
        step(
            f"1. Starting a pair of gateways, with {plural(count, 'client')} on the service address "
            f"{service.address}."
        )
        async with run_gateways(places) as (home, standby), trio.open_nursery() as nursery:
            await _demand(partial(holds_address, home), "no gateway took the address", home, standby)
            await home.offer(states)
            nursery.start_soon(exchange_packets, clients, sockets.sockets, 1 / options.packets_a_second)
            await _await_protection(clients, home, standby)

            step(f"2. Rebooting {home.files.name}, which holds the address. It drains before it shuts down.")
            reboot = await _checked_move(clients, home, standby, terminal, is_planned=True)
            async with run_gateways(places[:1]) as (rebooted,):
                await _await_protection(clients, standby, rebooted)
                terminal.print(f"{_INDENT}{home.files.name} is back, and is now the standby.")

                step(f"3. Killing {standby.files.name} without warning, as in a power cut.")
                power_cut = await _checked_move(clients, standby, rebooted, terminal, is_planned=False)
            nursery.cancel_scope.cancel()
    terminal.say("No client reconnected or was redirected, and no sequence number or IV was used twice.")
    return [reboot, power_cut]


async def _checked_move(
    clients: Sequence[Client],
    old: GatewayProcess,
    new: GatewayProcess,
    terminal: Terminal,
    *,
    is_planned: bool,
) -> AddressMove:
    """Shut the holder down or kill it, check what the clients saw, and print their outage."""
    await _await_traffic(clients, old)
    began_ns = time.monotonic_ns()
    await trio.sleep(_CALM_S)
    caused_ns = time.monotonic_ns()
    if is_planned:
        await old.shut_down()
    else:
        old.kill()
    await _demand(partial(holds_address, new), f"{new.files.name} did not take over", new)
    await _await_traffic(clients, new)
    await trio.sleep(_CALM_S)
    ended_ns = time.monotonic_ns()
    run = Run(
        killed=old.files.ike,
        started_at_ns=began_ns,
        killed_at_ns=caused_ns,
        ended_at_ns=ended_ns,
        served_within_ns=ended_ns - caused_ns,
    )
    # No client uses the gateway's own address, so all must pass the checks for unaffected clients.
    observations = [client.observation() for client in clients]
    verdict = judge(observations, run)
    for failure in verdict.failures:
        if failure.kind is not FailureKind.NOTHING_AT_STAKE:
            raise GossipsaError(f"the demo's checks failed. {failure.kind.value}: {failure.detail}")
    gap_ns = max(each.length_ns for each in verdict.undisturbed)
    terminal.print(
        f"{_INDENT}The address and {plural(len(clients), 'client')} moved to {new.files.name}. "
        f"Longest gap in traffic: {gap_ns / 1e9:.2f} s."
    )
    cause = f"{old.files.name} {'reboots' if is_planned else 'is killed'}"
    return AddressMove(cause=cause, holder=new.files.name, observations=observations, run=run, gap_ns=gap_ns)


async def _await_traffic(clients: Sequence[Client], holder: GatewayProcess) -> None:
    """Wait until each client gets a sequence number above all earlier ones, which no replay window drops."""
    tops = [max((packet.sequence for packet in client.packets), default=0) for client in clients]

    async def flows() -> bool:
        return all(
            each.packets and each.packets[-1].sequence > top for each, top in zip(clients, tops, strict=True)
        )

    await _demand(flows, "some clients got no traffic", holder)


async def _await_protection(
    clients: Sequence[Client], holder: GatewayProcess, standby: GatewayProcess
) -> None:
    async def is_protected() -> bool:
        status = await holder.summary()
        return any(each.kept.get(standby.files.name) == len(clients) for each in status.addresses)

    await _demand(is_protected, "the clients were not replicated", holder, standby)


async def _demand(holds: Callable[[], Awaitable[bool]], failure: str, *running: GatewayProcess) -> None:
    async def holds_while_running() -> bool:
        for gateway in running:
            gateway.check_alive()
        return await holds()

    if not await comes_true(holds_while_running, _TIMEOUT_S):
        raise GossipsaError(f"{failure} within {_TIMEOUT_S:.0f} s. Try fewer --clients")
