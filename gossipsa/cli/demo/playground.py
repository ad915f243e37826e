"""The playground: the demo's mesh, kept running while the user kills, reboots and disconnects gateways."""

import os
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import trio

from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import (
    GatewayProcess,
    comes_true,
    have_copies,
    know_each_other,
    run_gateways,
)
from gossipsa.cli.demo.hints import typed_command
from gossipsa.cli.demo.interruption import run_interruptibly
from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_new_mesh
from gossipsa.cli.demo.own_network import OwnNetwork
from gossipsa.cli.demo.service_address import PathTestedClient, add_service_address, holds_address
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError, ask_daemon
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Endpoint

_PACKET_INTERVAL_S = 0.5
_START_TIMEOUT_S = 45.0
_FORGET_INTERVAL_S = 10.0
_BOOT_S = 3.0


class DaemonPlayground:
    """A mesh of daemon processes, and the actions that the web page offers for each.

    Args:
        gateways, clients: how many.
    """

    def __init__(self, *, gateways: int, clients: int) -> None:
        self._resources = ExitStack()
        self._gateways, self._clients = gateways, clients
        self._files: dict[str, GatewayFiles] = {}
        self._running: dict[str, GatewayProcess] = {}
        self._paused: set[str] = set()
        self._rebooting: set[str] = set()
        self._alone: set[str] = set()
        self._island: set[str] = set()
        self._is_ready = False
        self._network: OwnNetwork | None = None
        self._addresses: LoopbackAddresses | OwnNetwork
        self._service: Endpoint
        self._token: trio.lowlevel.TrioToken | None = None
        self._nursery: trio.Nursery | None = None

    def prepare(self) -> None:
        """Move this process to a private network if possible, and write the gateways' files."""
        print(
            f"Starting {self._gateways} gateways and {self._clients} simulated clients on this machine.",
            flush=True,
        )
        try:
            self._addresses = self._network = OwnNetwork(self._gateways)
        except OSError as error:
            print(f"The actions Cut off and Partition are not available: {error}.")
            self._addresses = LoopbackAddresses(os.urandom)
        directory = self._resources.enter_context(tempfile.TemporaryDirectory(prefix="gossipsa-playground-"))
        files = write_new_mesh(Path(directory), count=self._gateways, addresses=self._addresses)
        command = None if self._network is None else self._network.address_command
        self._service = add_service_address(files, self._addresses, command=command)
        self._files = {each.name: each for each in files}

    def run(self, ready: Callable[[], None] = lambda: None) -> None:
        """Run gateways and clients until a signal arrives. Calls `ready` once all clients are protected."""
        with self._resources, suppress(KeyboardInterrupt):
            run_interruptibly(partial(self._run, ready))

    def ask(self, op: str, **arguments: object) -> dict[str, Any]:
        """Ask the first gateway that can answer. Raises GossipsaError."""
        able = [name for name in self._running if name not in self._paused | self._alone]
        for name in sorted(able, key=lambda name: (name in self._rebooting, name in self._island)):
            try:
                return ask_daemon(self._files[name].admin_socket, {"op": op, **arguments})
            except DaemonUnreachableError:
                continue
        raise DaemonUnreachableError("no gateway is reachable: start, resume or reconnect one")

    def actions(self) -> Mapping[str, tuple[str, ...]]:
        return {name: tuple(self._acts_of(name)) for name in self._files}

    def act(self, action: str, gateway: str) -> None:
        trio.from_thread.run_sync(self._act, action, gateway, trio_token=self._token)

    def _act(self, action: str, gateway: str) -> None:
        acts = self._acts_of(gateway) if gateway in self._files else {}
        if action not in acts:
            raise GossipsaError(f"{action} is not possible for {gateway} in its current state")
        acts[action]()

    def _acts_of(self, name: str) -> dict[str, Callable[[], None]]:
        acts: dict[str, Callable[[], None]] = {}
        if name in self._rebooting:
            return acts
        if name not in self._running:
            return {"Start": partial(self._start, name)}
        acts["Kill"] = self._running[name].kill
        if name in self._paused:
            acts["Resume"] = partial(self._pause, name, signal.SIGCONT)
        else:
            acts["Reboot"] = partial(self._begin_reboot, name)
            acts["Pause"] = partial(self._pause, name, signal.SIGSTOP)
        if self._network is not None:
            acts["Reconnect" if name in self._alone else "Cut off"] = partial(self._cut_off, name)
            acts["Rejoin" if name in self._island else "Partition"] = partial(self._part, name)
        return acts

    def _start(self, name: str) -> None:
        assert self._nursery is not None
        self._rebooting.add(name)
        self._nursery.start_soon(self._keep, name)

    def _begin_reboot(self, name: str) -> None:
        assert self._nursery is not None
        self._rebooting.add(name)
        self._nursery.start_soon(self._reboot, self._running[name])

    async def _reboot(self, gateway: GatewayProcess) -> None:
        try:
            await gateway.shut_down()
        except OSError, GossipsaError:
            # The daemon was still starting, and has no clients.
            gateway.kill()
        await trio.sleep(_BOOT_S)
        await self._keep(gateway.files.name)

    def _pause(self, name: str, how: signal.Signals) -> None:
        os.kill(self._running[name].pid, how)
        (self._paused.add if how is signal.SIGSTOP else self._paused.discard)(name)

    def _cut_off(self, name: str) -> None:
        assert self._network is not None
        self._alone ^= {name}
        self._network.set_alone(self._address(name), is_alone=name in self._alone)

    def _part(self, name: str) -> None:
        assert self._network is not None
        self._island ^= {name}
        self._network.set_island(self._address(name), is_there=name in self._island)

    def _address(self, name: str) -> IPv4Address:
        address = self._files[name].mesh.address
        assert isinstance(address, IPv4Address)
        return address

    async def _run(self, ready: Callable[[], None]) -> None:
        self._token = trio.lowlevel.current_trio_token()
        with ClientSockets() as sockets:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                for name in self._files:
                    nursery.start_soon(self._keep, name)
                await self._wait_for(know_each_other, "the gateways did not form a mesh")
                home = self._running[next(iter(self._files))]
                await self._wait_for(lambda _: holds_address(home), "no gateway took the service address")
                clients = await self._connect_clients(sockets)
                nursery.start_soon(exchange_packets, clients, sockets.sockets, _PACKET_INTERVAL_S)
                await self._wait_for(have_copies, "the clients were not replicated")
                example = str(next(iter(self._files.values())).configuration)
                print(f"The commands work too, for example: {typed_command('status', '--config', example)}")
                self._is_ready = True
                ready()
                while True:
                    await trio.sleep(_FORGET_INTERVAL_S)
                    # Only the demo evaluates the record of received packets. Here it would grow forever.
                    for client in clients:
                        client.packets.clear()

    async def _keep(self, name: str) -> None:
        """Start a daemon and wait until it exits."""
        place = () if self._network is None else self._network.inside(list(self._files).index(name))
        async with run_gateways((self._files[name],), python=(*place, sys.executable)) as (gateway,):
            self._running[name] = gateway
            self._rebooting.discard(name)
            try:
                await gateway.wait()
                if not self._is_ready:
                    gateway.check_alive()
            finally:
                del self._running[name]
                if name in self._paused and not gateway.is_killed:
                    # A stopped process would not act on SIGTERM.
                    gateway.kill()
                self._paused.discard(name)

    async def _wait_for(
        self, holds: Callable[[Sequence[GatewayProcess]], Awaitable[bool]], failure: str
    ) -> None:
        async def holds_for_all() -> bool:
            return len(self._running) == len(self._files) and await holds(tuple(self._running.values()))

        if not await comes_true(holds_for_all, _START_TIMEOUT_S):
            raise GossipsaError(
                f"{failure} within {_START_TIMEOUT_S:.0f} s. Try fewer --gateways or --clients"
            )

    async def _connect_clients(self, sockets: ClientSockets) -> list[Client]:
        names = tuple(self._files)
        clients: list[Client] = []
        for index in range(self._clients):
            home = await sockets.open(self._addresses.client(index))
            name = names[index % len(names)]
            gateway = self._service if name == names[0] else self._files[name].ike
            client, state = invent_client(index=index, client=home, gateway=gateway, draw=os.urandom)
            await self._running[name].offer([(client, state)])
            clients.append(PathTestedClient(client=client, state=state))
        return clients
