"""The reconciler on a recording kernel and IKE daemon, driven as the daemon drives it."""

import errno
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence

import trio
from msgspec.structs import replace
from trio.testing import wait_all_tasks_blocked

from gossipsa.backends.kernel.backend import IkeDatagram, KernelSa
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.data_paths import own_reqid
from gossipsa.backends.reconciler.client_parts import block_of, inbound_id, outbound_id, traffic_pairs
from gossipsa.backends.reconciler.host import Host, Safeguards
from gossipsa.backends.reconciler.loop import Loop
from gossipsa.backends.reconciler.reconciler import HostEffect, Reconciler
from gossipsa.backends.reconciler.routes import MovedSites
from gossipsa.backends.reconciler.runtime import TrioRuntime
from gossipsa.core.model.effects import Report, RestoreClient, RouteClient
from gossipsa.core.model.inputs import IkeDaemonStarted, Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from sim.install.data_paths import SimulatedBuffer
from tests.daemon.recorders import EPOCH, RecordingIke, RecordingKernel, activate_of, install_of, make_client


def restore_of(client: ClientId, state: ClientState) -> RestoreClient:
    return RestoreClient(client=client, epoch=EPOCH, state=state)


def route_of(client: ClientId, state: ClientState, *, present: bool = True) -> RouteClient:
    return RouteClient(client=client, state=state, present=present)


def with_same_traffic(state: ClientState) -> tuple[ClientId, ClientState]:
    """Return a second connection of the same peer, with its own keys."""
    client, other = make_client(99)
    (first,), (child,) = state.children, other.children
    child = replace(child, local_selectors=first.local_selectors, remote_selectors=first.remote_selectors)
    ike_sa = replace(other.ike_sa, virtual_addresses=state.ike_sa.virtual_addresses)
    return client, replace(other, ike_sas=(ike_sa,), children=(child,))


def make_host(kernel, ike, report, *, paths=None, announces_own=False) -> Host:
    """Return a host that needs no guards and has no tracked connections."""

    async def nothing(*_):
        return {}

    safeguards = Safeguards(
        guard_arriving=nothing,
        flows_written=nothing,
        is_own=lambda _: False,
        guard_own=nothing,
        guard_departing=nothing,
    )
    return Host(
        kernel,
        ike,
        paths=paths,
        safeguards=safeguards,
        runtime=TrioRuntime(),
        announces_own=announces_own,
        report=report,
        is_service_address=lambda _: False,
        moved_sites=MovedSites((), lambda _: None),
    )


class KilledError(Exception):
    """Ends an instance without any cleanup, like SIGKILL."""


def outbound_blocks(state):
    return tuple(map(block_of, traffic_pairs(state)))


class WatchedKernel(RecordingKernel):
    """Fails the test as soon as a sequence number is used twice under one key."""

    def __init__(self) -> None:
        super().__init__()
        self.used: defaultdict[bytes, list[int]] = defaultdict(list)
        self.calls_until_kill: int | None = None

    def send_traffic(self) -> None:
        for destination in self.destinations:
            if (sealed := self.sad.seal_outbound(destination, b"payload")) is not None:
                spi, number = int.from_bytes(sealed.packet[:4]), int.from_bytes(sealed.packet[4:8])
                (key,) = (sa.new.encryption_key for sa_id, sa in self.sad._sas.items() if sa_id.spi == spi)
                assert number not in self.used[key]
                self.used[key].append(number)
                self.escaped.setdefault(destination, []).append(number)

    async def _record(self, name, call, items):
        if self.calls_until_kill == 0:
            raise KilledError
        if self.calls_until_kill:
            self.calls_until_kill -= 1
        return await super()._record(name, call, items)


class Paths:
    """Installs every client directly in the kernel."""

    worthwhile_from = 0
    can_encode = True
    refusal = None

    def __init__(self, kernel: RecordingKernel) -> None:
        self._kernel = kernel
        self.redelivered: list[IkeDatagram] = []

    def covers(self, state, settings):
        return True

    async def encode(self, blueprints):
        return [SimulatedBuffer(each) if self.can_encode else None for each in blueprints]

    async def send(self, buffers):
        if self.refusal is not None:
            return (self.refusal,) * len(buffers)
        sad = self._kernel.sad
        for each in buffers:
            reqid = own_reqid(each.path.state.children[0].inbound_spi)
            sad.add_sas([replace(sa, reqid=reqid) for sa in client_sas(each.path.state)])
            sad.set_packet_limits(each.path.limits)
            sad.set_numbers(each.path.numbers)
            sad.add_routes(each.routes or ())
        return (None,) * len(buffers)

    async def delete_policies(self, buffers):
        return (KernelError("no such policy", errno=errno.ENOENT),) * len(buffers)

    async def own_traffic(self):
        return ()

    async def redeliver(self, datagram):
        self._kernel.calls.append("redeliver")
        self.redelivered.append(datagram)


class Bench:
    """One host, and the instance of gossipsa that currently runs on it."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._running = trio.CancelScope()
        self.kernel = WatchedKernel()
        self.sad = self.kernel.sad
        self.ike = RecordingIke(self.kernel)
        self.paths = Paths(self.kernel)

    async def stop(self) -> None:
        self._running.cancel()
        await wait_all_tasks_blocked()

    async def start(self, *, is_direct=False, arms=False, announces_own=False, has_ike_daemon=True) -> None:
        """Replace the running instance with a new one. With `is_direct`, clients bypass the IKE daemon."""
        await self.stop()
        self.kernel.calls_until_kill, self.was_killed = None, False
        self.reports: list[Report] = []
        self.answers: list[Input] = []
        paths = self.paths if is_direct or arms else None
        self.host = make_host(
            self.kernel, self.ike, self.reports.append, paths=paths, announces_own=announces_own
        )
        self.reconciler = Reconciler(Loop(self.host, answer=self._answer), repairs=True, arms=arms)
        if has_ike_daemon:
            self.reconciler.ike_daemon_started(IkeDaemonStarted(resumed=False))
        self._nursery.start_soon(self._run)
        await wait_all_tasks_blocked()

    async def _run(self) -> None:
        with trio.CancelScope() as self._running:
            try:
                await self.reconciler.run()
            except* KilledError:
                self.was_killed = True

    async def _answer(self, answers: Sequence[Input]) -> None:
        await trio.lowlevel.checkpoint()
        self.answers += answers

    def submit(self, *effects: HostEffect) -> None:
        for effect in effects:
            assert self.reconciler.submit(effect) is None

    async def do(self, *effects: HostEffect) -> tuple[Input, ...]:
        """Carry out effects, and return the answers. Retries and deferred steps have not run yet."""
        known = len(self.answers)
        self.submit(*effects)
        await wait_all_tasks_blocked()
        with trio.fail_after(600):
            await self.reconciler.idle()
        return tuple(self.answers[known:])

    async def wait(self, seconds: float) -> tuple[Input, ...]:
        """Let time pass, and return the answers that came meanwhile."""
        known = len(self.answers)
        await trio.sleep(seconds)
        return tuple(self.answers[known:])

    def restart_ike(self) -> None:
        self.ike.restart()
        self.reconciler.ike_daemon_started(IkeDaemonStarted(resumed=False))

    def before(self, call: str, action: Callable[[], Awaitable[object]]) -> None:
        """Run an action once, when the kernel is about to get this call."""

        async def preceded(items):
            delattr(self.kernel, call)
            await action()
            return await getattr(self.kernel, call)(items)

        setattr(self.kernel, call, preceded)

    def meanwhile(self, call: str, *effects: HostEffect) -> None:
        """Carry out other effects as far as possible, while this call to the kernel waits."""

        async def submit() -> None:
            self.submit(*effects)
            await trio.sleep(0.1)

        self.before(call, submit)

    def client(self, seed: int) -> tuple[ClientId, ClientState]:
        """Return a client for which there is always a packet to send."""
        client, state = make_client(seed)
        self.kernel.destinations.extend(state.ike_sa.virtual_addresses)
        return client, state

    async def taken_over(self, seed: int = 1) -> tuple[ClientId, ClientState]:
        client = self.client(seed)
        await self.do(install_of(*client), activate_of(*client))
        self.kernel.calls.clear()
        return client

    async def connect(self, client: ClientId, state: ClientState) -> None:
        """Let a client negotiate its SAs with this host's IKE daemon."""
        await self.ike.offer(client, state)
        await self.do(route_of(client, state))

    @property
    def events(self) -> list[str]:
        return [report.event for report in self.reports]

    def outbound(self, state: ClientState) -> KernelSa:
        return self.sad.sas_of([outbound_id(state, state.children[0])])[0]

    def inbound(self, state: ClientState) -> KernelSa:
        return self.sad.sas_of([inbound_id(state, state.children[0])])[0]

    def escaped(self, state: ClientState) -> list[int]:
        """Return the sequence numbers that were sent to the client's address, under any key."""
        return list(self.kernel.escaped.get(state.ike_sa.virtual_addresses[0], ()))

    def used(self, state: ClientState) -> list[int]:
        """Return the sequence numbers that were sent under the client's real key."""
        return list(self.kernel.used[client_sas(state)[0].encryption_key])

    def has_traffic(self, state: ClientState) -> bool:
        before = self.used(state)
        self.kernel.send_traffic()
        return self.used(state) != before
