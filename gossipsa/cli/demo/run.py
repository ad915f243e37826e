"""One run of the demo: start the mesh, connect the clients, kill a gateway, and check the result."""

import gc
import os
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO, Protocol

import trio

from gossipsa.cli.demo.analysis import Run, Verdict, judge
from gossipsa.cli.demo.arguments import DemoOptions
from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import (
    GatewayProcess,
    comes_true,
    have_copies,
    know_each_other,
    run_gateways,
)
from gossipsa.cli.demo.happenings import EventFiles
from gossipsa.cli.demo.interruption import run_interruptibly
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_new_mesh
from gossipsa.cli.demo.picture import AddressMove, draw_picture
from gossipsa.cli.demo.report import report, slowness_of, summary_of
from gossipsa.cli.demo.stage import Stage
from gossipsa.cli.demo.terminal import Terminal
from gossipsa.cli.demo.timeline import client_timeline, reported_timeline
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ipsec.security_association import ClientState

_NS_PER_S = 1_000_000_000
_START_TIMEOUT_S = 45.0
_COPIES_TIMEOUT_S = 30.0
_TAKEOVER_TIMEOUT_S = 20.0
_POLL_INTERVAL_S = 0.1
_SCREEN_INTERVAL_S = 0.2
_BEFORE_START_S = 1.0
_INDENT = "   "
_SILENT_PACKETS = 3
_SERVED_WITHIN_NS = 2 * _NS_PER_S


class DemoError(GossipsaError):
    """The demo could not be set up or could not save its result. This says nothing about failover."""


class Output(Protocol):
    """Anything that has a text file to print to."""

    @property
    def file(self) -> IO[str]: ...


def run_until_interrupted(options: DemoOptions, *, pair: Sequence[AddressMove] = ()) -> Verdict:
    """Run the demo on standard output. Raises GossipsaError, or KeyboardInterrupt after a signal."""
    return run_interruptibly(partial(run_demo, options, console=Terminal(sys.stdout), pair=pair))


async def run_demo(options: DemoOptions, *, console: Output, pair: Sequence[AddressMove] = ()) -> Verdict:
    """Run the demo, explain each step, and write the picture, which starts with the moves of `pair`.

    Raises:
        DemoError: the mesh did not form, or did not replicate its clients.
        GatewayDiedError: a daemon exited unexpectedly.
    """
    terminal = Terminal(console.file)
    terminal.say(
        "This demo runs a small VPN on the loopback interface and kills one of its gateways. The gateways "
        "are real gossipsa daemons, with an in-memory kernel in place of XFRM and strongSwan. The clients "
        "are simulated, and exchange real ESP packets and IKEv2 messages with them."
    )
    interval_s = 1 / options.packets_a_second
    addresses = LoopbackAddresses(os.urandom)
    with tempfile.TemporaryDirectory(prefix="gossipsa-demo-") as directory, ClientSockets() as sockets:
        places = write_new_mesh(Path(directory), count=options.gateways, addresses=addresses)
        states: list[tuple[ClientId, ClientState]] = []
        for index in range(options.clients):
            home = await sockets.open(addresses.client(index))
            gateway = places[index % len(places)].ike
            states.append(invent_client(index=index, client=home, gateway=gateway, draw=os.urandom))
        async with run_gateways(places) as gateways:
            stage = Stage(
                gateways=gateways,
                clients=[Client(client=client, state=state) for client, state in states],
                events=EventFiles(places),
                silent_after_ns=round(_SILENT_PACKETS * interval_s * _NS_PER_S),
            )
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_watch_processes, gateways)
                await _bring_up(stage, states, terminal)
                with _no_garbage_collection():
                    nursery.start_soon(exchange_packets, stage.clients, sockets.sockets, interval_s)
                    nursery.start_soon(_keep_screen, stage, terminal)
                    run = await _kill_one(stage, options, terminal)
                nursery.cancel_scope.cancel()
            # The complete timeline follows in the report.
            terminal.show(replace(stage.look(now_ns=time.monotonic_ns()), happenings=()))
    return _conclude(stage, run, options, terminal, pair)


async def _bring_up(stage: Stage, states: list[tuple[ClientId, ClientState]], terminal: Terminal) -> None:
    """Start the mesh and connect the clients. Raises DemoError."""
    gateways = tuple(stage.gateways.values())
    terminal.say(
        f"1. Starting {len(gateways)} gateways. They find each other and form a mesh.", indent=_INDENT
    )
    await _demand(partial(know_each_other, gateways), "the gateways did not form a mesh", _START_TIMEOUT_S)
    terminal.say(
        f"2. Connecting {len(states)} clients. Each client's IKE and ESP state is copied to two standbys.",
        indent=_INDENT,
    )
    for endpoint, gateway in stage.gateways.items():
        await gateway.offer([each for each in states if each[1].ike_sa.local == endpoint])
    await _demand(partial(have_copies, gateways), "the clients were not replicated", _COPIES_TIMEOUT_S)


async def _kill_one(stage: Stage, options: DemoOptions, terminal: Terminal) -> Run:
    """Let traffic flow, kill the first gateway, and wait until its clients have failed over or time is up."""
    terminal.say(
        f"3. Each client sends an ESP packet every {1000 / options.packets_a_second:.0f} ms, and its gateway "
        "sends it back.",
        indent=_INDENT,
    )
    await trio.sleep(_BEFORE_START_S)
    started_at_ns = time.monotonic_ns()
    await trio.sleep(options.before_kill_s)
    victim_at, victim = next(iter(stage.gateways.items()))
    terminal.show(stage.look(now_ns=time.monotonic_ns()))
    terminal.say(f"4. Killing {victim.files.name} without warning, and watching its clients.", indent=_INDENT)
    killed_at_ns = time.monotonic_ns()
    victim.kill()
    stage.killed = (victim_at, killed_at_ns)
    await comes_true(partial(_has_left, victim_at, stage.clients), _TAKEOVER_TIMEOUT_S)
    await trio.sleep(options.after_takeover_s)
    return Run(
        killed=victim_at,
        started_at_ns=started_at_ns,
        killed_at_ns=killed_at_ns,
        ended_at_ns=time.monotonic_ns(),
        served_within_ns=_SERVED_WITHIN_NS,
    )


def _conclude(
    stage: Stage, run: Run, options: DemoOptions, terminal: Terminal, pair: Sequence[AddressMove]
) -> Verdict:
    observations = [client.observation() for client in stage.clients]
    verdict = judge(observations, run)
    killed = stage.legend.names[run.killed]
    timeline = (
        *reported_timeline(stage.events, name=killed, killed_at_ns=run.killed_at_ns),
        *client_timeline(observations, run),
    )
    terminal.print("\n" + report(verdict, timeline=timeline, killed=killed))
    interval_ns = round(_NS_PER_S / options.packets_a_second)
    if slowness := slowness_of(verdict, packet_interval_ns=interval_ns):
        terminal.say(slowness)
    if options.picture is None:
        return verdict
    try:
        draw_picture(
            options.picture,
            title=summary_of(verdict, killed=killed),
            observations=observations,
            run=run,
            timeline=timeline,
            legend=stage.legend,
            packet_interval_ns=interval_ns,
            warning=slowness,
            pair=pair,
        )
    except OSError as error:
        raise DemoError(f"cannot write {options.picture}: {error.strerror}. Choose another --out") from None
    terminal.print(f"\nA picture of this run is in {options.picture}")
    return verdict


@contextmanager
def _no_garbage_collection() -> Iterator[None]:
    """A garbage collection pauses all clients at once, which would be measured as an outage."""
    gc.collect()
    gc.freeze()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
        gc.unfreeze()


async def _has_left(gateway: Endpoint, clients: Sequence[Client]) -> bool:
    return all(client.gateway != gateway for client in clients)


async def _demand(holds: Callable[[], Awaitable[bool]], what: str, timeout_s: float) -> None:
    if not await comes_true(holds, timeout_s):
        raise DemoError(f"{what} within {timeout_s:.0f} s. Try fewer --gateways or --clients")


async def _keep_screen(stage: Stage, terminal: Terminal) -> None:
    while True:
        began_s = trio.current_time()
        terminal.show_live(stage.look(now_ns=time.monotonic_ns()))
        # The clients run in this process too, so drawing may take at most a tenth of its time.
        await trio.sleep(max(_SCREEN_INTERVAL_S, 9 * (trio.current_time() - began_s)))


async def _watch_processes(gateways: Sequence[GatewayProcess]) -> None:
    while True:
        for gateway in gateways:
            gateway.check_alive()
        await trio.sleep(_POLL_INTERVAL_S)
