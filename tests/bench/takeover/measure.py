"""One death, or drain, after the other, each in a mesh of its own."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path

import msgspec
import trio

from gossipsa.cli.demo.analysis import FailureKind
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import GatewayProcess, comes_true, run_gateways
from gossipsa.cli.demo.happenings import EventFiles
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.codec import encode
from tests.bench.takeover import timed_gateway
from tests.bench.takeover.figures import ClientsSaw, Takeover
from tests.bench.takeover.floor import measure_floor

_COPIES = 2
_OWN_CLIENTS = 20
"""Of each taker, with ten packets a second: what they miss is measured."""
_OWN_PACKETS_A_SECOND = 10
_START_TIMEOUT_S = 60.0
_COPIES_TIMEOUT_S = 120.0
_STANDSTILL_S = 60.0
"""A run ends when no further client has moved for this long."""
_ASKED_EVERY_S = 0.5
_COUNTED_EVERY_S = 0.1
_BEFORE_S = 4.0
_AFTER_S = 4.0
_TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")


_FLOOR_CLIENTS = 2_000
_OF_A_DEATH = (FailureKind.SERVED_AFTER_KILL.value, FailureKind.UNINVITED.value)
"""A gateway that is drained serves a client until it hears that the target does (rule R9)."""

SIZES = (100, 1_000, 10_000)
TAKERS = (1, 2, 4)


class BenchError(GossipsaError):
    """The run could not be brought to its point."""


class ClientProcess:
    """Clients in a process of their own: see client_process.py."""

    def __init__(self, process: trio.Process, port: int) -> None:
        self._process = process
        self.endpoint = Endpoint(IPv4Address("127.0.0.1"), port)

    async def ask(self, question: str) -> bytes:
        """One line of JSON."""
        assert self._process.stdin is not None
        # An answer that nobody read would pass for that to the next question.
        with trio.CancelScope(shield=True):
            await self._process.stdin.send_all(question.encode() + b"\n")
            return await self._line()

    async def begin(self, clients: Sequence[tuple[ClientId, ClientState]], file: Path) -> None:
        assert self._process.stdin is not None
        await trio.Path(file).write_bytes(encode(list(clients)))
        await self._process.stdin.send_all(f"{file}\n".encode())

    async def _line(self) -> bytes:
        assert self._process.stdout is not None
        received = b""
        while not received.endswith(b"\n"):
            chunk = await self._process.stdout.receive_some()
            if not chunk:
                raise BenchError("the clients' process has ended")
            received += chunk
        return received


def measure(sizes: Sequence[int], takers: Sequence[int], results: Path) -> list[Takeover]:
    """A death for each pair, and a drain for each size. Results stay in `results` as takeover.json."""
    found = []
    for clients in sizes:
        for count in takers:
            print(f"takeover: {clients} clients, {count} takers", file=sys.stderr, flush=True)
            found.append(trio.run(partial(measure_takeover, clients=clients, takers=count)))
    for clients in sizes:
        print(f"drain: {clients} clients, {_COPIES} takers", file=sys.stderr, flush=True)
        found.append(trio.run(partial(measure_takeover, clients=clients, takers=_COPIES, is_drain=True)))
    results.mkdir(parents=True, exist_ok=True)
    (results / "takeover.json").write_bytes(msgspec.json.format(msgspec.json.encode(found)))
    return found


@asynccontextmanager
async def _client_process(packets_a_second: float) -> AsyncIterator[ClientProcess]:
    process = await trio.lowlevel.open_process(
        [sys.executable, "-m", "tests.bench.takeover.client_process", str(packets_a_second)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    try:
        clients = ClientProcess(process, 0)
        port = int(await clients._line())
        clients.endpoint = Endpoint(IPv4Address("127.0.0.1"), port)
        yield clients
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


async def measure_takeover(
    *,
    clients: int,
    takers: int,
    is_drain: bool = False,
    packets_a_second: float = 1.0,
    python: Sequence[str] = timed_gateway.PYTHON,
) -> Takeover:
    """Kill a gateway with so many clients, or drain it.

    Raises:
        BenchError: the mesh did not come up, or did not get hold of its clients.
    """
    addresses = LoopbackAddresses(os.urandom)
    with tempfile.TemporaryDirectory(prefix="gossipsa-bench-") as name:
        directory = Path(name)
        places = write_mesh(directory, count=1 + takers, addresses=addresses, draw=os.urandom)
        async with (
            _client_process(packets_a_second) as crowd,
            _client_process(_OWN_PACKETS_A_SECOND) as others,
            run_gateways(places, python=python) as gateways,
        ):
            meet = partial(_know_each_other, gateways)
            await _demand(meet, "gateways that see each other", _START_TIMEOUT_S)
            victim, *living = gateways
            orphans = [
                invent_client(index=index, client=crowd.endpoint, gateway=victim.files.ike, draw=os.urandom)
                for index in range(clients)
            ]
            served = [
                invent_client(
                    index=clients + index,
                    client=others.endpoint,
                    gateway=living[index % takers].files.ike,
                    draw=os.urandom,
                )
                for index in range(takers * _OWN_CLIENTS)
            ]
            for gateway in gateways:
                own = [each for each in (*orphans, *served) if each[1].ike_sa.local == gateway.files.ike]
                await gateway.offer(own)
            copied = partial(_have_copies, gateways, min(_COPIES, takers))
            await _demand(copied, "copies of all clients", _COPIES_TIMEOUT_S)
            await crowd.begin(orphans, directory / "orphans")
            await others.begin(served, directory / "served")
            events = EventFiles(places)
            return await _kill(
                victim, living, crowd=crowd, others=others, clients=clients, events=events, is_drain=is_drain
            )


async def _kill(
    victim: GatewayProcess,
    living: Sequence[GatewayProcess],
    *,
    crowd: ClientProcess,
    others: ClientProcess,
    clients: int,
    events: EventFiles,
    is_drain: bool,
) -> Takeover:
    takers = len(living)
    if is_drain:
        living = (victim, *living)
    await trio.sleep(1)
    started_at_ns = time.monotonic_ns()
    cpu_before_s = [cpu_s(gateway.pid) for gateway in living]
    await trio.sleep(_BEFORE_S)
    killed_at_ns = time.monotonic_ns()
    cpu_killed_s = [cpu_s(gateway.pid) for gateway in living]
    if is_drain:
        await victim.ask("drain")
    else:
        victim.kill()

    moved = 0

    async def more_have_moved() -> bool:
        nonlocal moved
        await trio.sleep(_COUNTED_EVERY_S)
        before, moved = moved, int(await crowd.ask("moved"))
        return moved > before

    answers_s = [0.0]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_ask_on, living[0], answers_s)
        while moved < clients and await comes_true(more_have_moved, _STANDSTILL_S):
            pass
        nursery.cancel_scope.cancel()
    moved_at_ns = time.monotonic_ns()
    cpu_moved_s = [cpu_s(gateway.pid) for gateway in living]
    await trio.sleep(_AFTER_S)
    ended_at_ns = time.monotonic_ns()
    saw = await _saw(crowd, victim, started_at_ns, killed_at_ns, ended_at_ns)
    before = await _saw(others, victim, started_at_ns, killed_at_ns, killed_at_ns)
    around = await _saw(others, victim, killed_at_ns, killed_at_ns, ended_at_ns)
    events.look()
    verdicts_ns = events.times_of("takeover-begun", gateway=victim.files.name, since_ns=killed_at_ns)
    if not verdicts_ns and not is_drain:
        raise BenchError("nobody took the killed gateway for dead")
    verdict_ns = killed_at_ns if is_drain else verdicts_ns[0]
    busy_s = sum(cpu_moved_s) - sum(cpu_killed_s)
    at_rest = (sum(cpu_killed_s) - sum(cpu_before_s)) / (killed_at_ns - started_at_ns)
    idle_s = at_rest * (moved_at_ns - killed_at_ns)
    steps_ms = [
        step_ms
        for gateway in living
        for step_ms in timed_gateway.steps_ms(gateway.files.log, since_ns=killed_at_ns, until_ns=ended_at_ns)
    ]
    return Takeover(
        clients=clients,
        takers=takers,
        is_drain=is_drain,
        verdict_s=(verdict_ns - killed_at_ns) / 1e9,
        first_s=(saw.answered_ns[0] - verdict_ns) / 1e9 if saw.answered_ns else 0,
        answered_s=(saw.answered_ns[-1] - verdict_ns) / 1e9 if saw.answered_ns else 0,
        served_s=(saw.served_ns[-1] - verdict_ns) / 1e9 if saw.served_ns else 0,
        lost=clients - min(len(saw.answered_ns), len(saw.served_ns)),
        failures={
            kind: count for kind, count in saw.failures.items() if not (is_drain and kind in _OF_A_DEATH)
        },
        cpu_ms_a_client=(busy_s - idle_s) * 1e3 / clients,
        floor_ms_a_client=measure_floor(_FLOOR_CLIENTS),
        silence_before_s=before.longest_silences_ns[-1] / 1e9,
        silence_s=around.longest_silences_ns[-1] / 1e9,
        longest_step_ms=max(steps_ms, default=0),
        longest_status_s=max(answers_s),
        peak_rss_mib=max(_peak_mib(gateway.pid) for gateway in living),
    )


async def _ask_on(gateway: GatewayProcess, answers_s: list[float]) -> None:
    """As an operator who watches: notes how long each answer takes."""
    while True:
        await trio.sleep(_ASKED_EVERY_S)
        asked_s = trio.current_time()
        await gateway.summary()
        answers_s.append(trio.current_time() - asked_s)


async def _saw(
    process: ClientProcess, victim: GatewayProcess, started_at_ns: int, killed_at_ns: int, ended_at_ns: int
) -> ClientsSaw:
    question = f"saw {victim.files.ike} {started_at_ns} {killed_at_ns} {ended_at_ns}"
    return msgspec.json.decode(await process.ask(question), type=ClientsSaw)


async def _know_each_other(gateways: Sequence[GatewayProcess]) -> bool:
    for gateway in gateways:
        status = await gateway.status()
        alive = {member.name for member in status.members if member.state == "alive"}
        if len(alive | {status.name}) < len(gateways):
            return False
    return True


async def _have_copies(gateways: Sequence[GatewayProcess], wanted: int) -> bool:
    for gateway in gateways:
        copies = (await gateway.summary()).copies
        if not copies or any(int(count) < wanted and clients for count, clients in copies.items()):
            return False
    return True


async def _demand(holds: Callable[[], Awaitable[bool]], what: str, timeout_s: float) -> None:
    if not await comes_true(holds, timeout_s):
        raise BenchError(f"waited {timeout_s:.0f} s in vain for {what}")


def cpu_s(pid: int) -> float:
    """User and system time: fields 14 and 15 of proc(5)'s stat, the name before them may hold blanks."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS_A_SECOND


def _peak_mib(pid: int) -> float:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) / 1024
    raise BenchError("no VmHWM")
