"""examples/observer, a member that shares no code with the daemon, in a mesh of real daemons on loopback."""

import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from gossipsa.backends.memory.kernel import MemoryKernelSettings, open_memory_kernel
from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.daemon.awaited_lines import AwaitedLines
from tests.daemon.test_three_gateways import Host

ROOT = Path(__file__).parents[2]


class Gateway:
    """A daemon of ours, and what it reports."""

    def __init__(self, host: Host) -> None:
        self.name = host.files.name
        self.events = host.events = AwaitedLines()
        self.start, self.kill = host.start, host.kill

    async def reports(self, event: str, of: str, *, after: int = 0) -> int:
        return await self.events.wait(lambda line: f"event={event} gateway={of}" in line, after=after)


class Observer:
    """A process of its own, with the files of a gateway."""

    def __init__(self, process: trio.Process, name: str) -> None:
        self.name = name
        self.process = process
        self.shown = AwaitedLines()

    async def read(self) -> None:
        assert self.process.stdout is not None
        async for chunk in self.process.stdout:
            self.shown.write(chunk.decode())

    async def shows(self, gateway: str, *states: str, after: int = 0) -> int:
        return await self.shown.wait(
            lambda line: line.split()[1:] in [[gateway, s] for s in states], after=after
        )


@asynccontextmanager
async def running_observer(files: GatewayFiles, seeds: Sequence[GatewayFiles]) -> AsyncIterator[Observer]:
    command = [
        sys.executable,
        "-m",
        "examples.observer",
        "--trust",
        str(files.configuration.parent / "trust"),
    ]
    for kind in ("key", "identity"):
        command += [f"--{kind}", str(files.configuration.with_suffix(f".{kind}"))]
    command += ["--listen", str(files.mesh), *(str(seed.mesh) for seed in seeds)]
    async with trio.open_nursery() as nursery:
        process = await trio.lowlevel.open_process(command, cwd=ROOT, stdout=subprocess.PIPE)
        observer = Observer(process, files.name)
        nursery.start_soon(observer.read)
        try:
            yield observer
        finally:
            process.kill()


async def test_member_of_another_implementation_is_one_like_all_others(tmp_path: Path) -> None:
    files = write_mesh(tmp_path, count=5, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with (
        open_memory_kernel(MemoryKernelSettings(listen=files[0].ike)) as kernel,
        trio.open_nursery() as nursery,
    ):
        gateways = [Gateway(Host(each, kernel, nursery)) for each in files[:4]]
        first, second, third, newcomer = gateways
        for gateway in (first, second, third):
            await gateway.start()
        async with running_observer(files[4], files[:2]) as observer:
            for gateway in (first, second, third):
                await observer.shows(gateway.name, "alive")
                await gateway.reports("gateway-alive", observer.name)

            # It has nothing to tell, and nobody waits for its answer.
            told = await trio.to_thread.run_sync(ask_daemon, files[0].admin_socket, {"op": "members"})
            assert (sorted(told["answers"]), told["silent"]) == (sorted(each.name for each in files[:3]), [])

            await first.kill()
            await observer.shows(first.name, "failed")

            await newcomer.start()
            await observer.shows(newcomer.name, "alive")
            await newcomer.reports("gateway-alive", observer.name)

            seen, known = len(observer.shown.lines), len(second.events.lines)
            await second.kill()
            await second.start()
            await observer.shows(second.name, "restarted", "alive", after=seen)
            await second.reports("gateway-alive", observer.name, after=known)

            observer.process.send_signal(signal.SIGTERM)
            for gateway in (second, third, newcomer):
                await gateway.reports("gateway-left", observer.name)
            assert await observer.process.wait() == 0
        nursery.cancel_scope.cancel()

    for gateway in gateways:
        refused = [line for line in gateway.events.lines if observer.name in line and "refused" in line]
        assert not refused, refused
