"""Asks a pair of real daemons with in-memory kernels in every way, and measures each."""

import os
import pty
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from ipaddress import IPv4Address
from pathlib import Path
from typing import NamedTuple

import trio

from gossipsa.api import AdminClient
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import GatewayProcess, comes_true, know_each_other, run_gateways
from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_new_mesh
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.identifiers import Endpoint
from tests.bench.asking.metered_gateway import CPU, LONGEST_TURN, PYTHON, open_meter
from tests.bench.takeover.measure import BenchError

_USER = "client-0007"
_COMMANDS = (
    "status",
    "status --ready",
    "status --safe-to-stop",
    f"status --client {_USER}",
    "status --all",
    "status --json",
    "clients",
    f"clients {_USER}",
    "clients --unprotected",
    "clients --json",
    "doctor",
    "members",
    f"explain {_USER}",
    "history",
    "sessions",
    f"sessions {_USER}",
    "events",
    "rehearse",
    "metrics",
    "enrolled",
    "undrain",
)
_REFUSED = ("addresses", "verify", "disconnect nobody")
"""These may fail, after their work: the pair has no service address, no real kernel and no such user."""
_OF_STANDBY = ("status", "clients", "clients --copies", "doctor")
_PAGE_PATHS = ("outlook", "events", "history", "films", "clients", f"client?about={_USER}")
_METRICS_PORT = 7947
_AT_ONCE = 8
_OFFERING = 24
_SETTLE_S = 180.0


class Cost(NamedTuple):
    """Seconds. The last two are of the daemon that had the most."""

    elapsed: float
    cpu: float
    longest_turn: float


async def measure(clients: int, *, repetitions: int = 3, only: str = "") -> dict[str, Cost]:
    """The cost of each way of asking that matches the pattern `only`.

    Each figure is the lowest of the repetitions, which leaves out the daemons' periodic work.
    """
    with tempfile.TemporaryDirectory() as name:
        places = write_new_mesh(Path(name), count=2, addresses=LoopbackAddresses(os.urandom))
        for each in places:
            with each.configuration.open("a") as file:
                file.write(f'\n[metrics]\nlisten = "{each.mesh.address}:{_METRICS_PORT}"\n')
        async with run_gateways(places, python=PYTHON) as pair:
            await _populate(pair, clients)
            return await trio.to_thread.run_sync(_measure_all, places, repetitions, only)


async def _populate(pair: Sequence[GatewayProcess], clients: int) -> None:
    owner, remote = pair[0], Endpoint(IPv4Address("127.0.0.1"), 9)

    async def are_protected() -> bool:
        rehearsal = (await owner.summary()).rehearsal
        return rehearsal is not None and sum(rehearsal.carried.values()) == clients

    if not await comes_true(partial(know_each_other, pair), _SETTLE_S):
        raise BenchError("the gateways did not find each other")
    invent = partial(invent_client, client=remote, gateway=owner.files.ike, draw=os.urandom)
    async with trio.open_nursery() as nursery:
        # A connection adds one client in several turns of the loop.
        for first in range(_OFFERING):
            nursery.start_soon(owner.offer, [invent(index=at) for at in range(first, clients, _OFFERING)])
    if not await comes_true(are_protected, _SETTLE_S):
        raise BenchError("not all clients became protected")


def _measure_all(places: Sequence[GatewayFiles], repetitions: int, only: str) -> dict[str, Cost]:
    meters = [open_meter(each.configuration) for each in places]

    def cost(ask: Callable[[], object]) -> Cost:
        for meter in meters:
            meter[LONGEST_TURN] = 0.0
        begun_s, before = time.monotonic(), [meter[CPU] for meter in meters]
        ask()
        elapsed_s = time.monotonic() - begun_s
        # The last turn ends after its answer has arrived.
        time.sleep(0.02)
        cpu_s = max(meter[CPU] - earlier for meter, earlier in zip(meters, before, strict=True))
        return Cost(elapsed_s, cpu_s, max(meter[LONGEST_TURN] for meter in meters))

    costs = {}
    for title, prepare in _ways(*places):
        if re.search(only, title):
            runs = []
            for _ in range(repetitions):
                with ExitStack() as stack:
                    runs.append(cost(prepare(stack)))
            costs[title] = Cost(*map(min, zip(*runs, strict=True)))
    return costs


def _ways(
    owner: GatewayFiles, standby: GatewayFiles
) -> Iterator[tuple[str, Callable[[ExitStack], Callable[[], object]]]]:
    """Each title, with a function that prepares one run and returns it."""

    def call(ask: Callable[..., object], *arguments: object) -> Callable[[ExitStack], Callable[[], object]]:
        return lambda _: partial(ask, *arguments)

    def browse(path: str, stack: ExitStack) -> Callable[[], object]:
        # A new server has no cached answers.
        host, key = stack.enter_context(_page(owner))
        return partial(_get, host, f"/{key}/{path}")

    yield "nothing, for a second", call(time.sleep, 1)
    yield "status, in a terminal", call(_type_in_terminal, owner, "status")
    for command in (*_COMMANDS, *_REFUSED):
        yield command, call(_type, owner, command)
    for command in _OF_STANDBY:
        yield f"{command}, on the standby", call(_type, standby, command)
    yield "Prometheus", call(_get, f"{owner.mesh.address}:{_METRICS_PORT}", "/metrics")
    for path in _PAGE_PATHS:
        yield f"page: {path}", partial(browse, path)
    yield "API: the snapshot of a watch", call(AdminClient(owner.admin_socket).clients)
    yield f"API: {_AT_ONCE} snapshots at once", call(_at_once, AdminClient(owner.admin_socket).clients)
    everything = partial(ask_daemon, owner.admin_socket, {"op": "status"})
    yield f"API: {_AT_ONCE} lists of all clients at once", call(_at_once, everything)


def _at_once(ask: Callable[[], object]) -> None:
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        list(pool.map(lambda _: ask(), range(_AT_ONCE)))


def _command(gateway: GatewayFiles, words: str) -> list[str]:
    return [sys.executable, "-m", "gossipsa", *words.split(), "--config", str(gateway.configuration)]


def _type(gateway: GatewayFiles, words: str) -> None:
    done = subprocess.run(_command(gateway, words), capture_output=True, text=True, check=False)
    if done.returncode and (words not in _REFUSED or "Traceback" in done.stderr):
        raise BenchError(f"gossipsa {words}: {done.stdout[:1000]}{done.stderr}")


def _type_in_terminal(gateway: GatewayFiles, words: str) -> None:
    screen, terminal = pty.openpty()
    with subprocess.Popen(_command(gateway, words), stdout=terminal) as process, open(screen, "rb") as shown:
        os.close(terminal)
        # A terminal reports its end as an error.
        with suppress(OSError):
            shown.read()
    if process.returncode:
        raise BenchError(f"gossipsa {words} failed")


@contextmanager
def _page(gateway: GatewayFiles) -> Iterator[tuple[str, str]]:
    """Serve the page, and give its address and access key."""
    command = _command(gateway, "page --listen 127.0.0.1:0")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            if not (url := re.search(r"http://([^/]+)/([^/ ]+)", process.stdout.readline())):
                raise BenchError("gossipsa page did not start")
            yield url[1], url[2]
        finally:
            process.terminate()


def _get(host: str, path: str) -> None:
    connection = HTTPConnection(host, timeout=_SETTLE_S)
    connection.request("GET", path)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    if response.status == 504:
        # The page's query to the daemon is still running.
        time.sleep(0.1)
        _get(host, path)
    elif response.status != 200:
        raise BenchError(f"{path}: {body[:200]!r}")
