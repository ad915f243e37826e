"""Carries out the core's effects on a simulated host.

Effects on clients are passed to the daemon's own procedures (`ClientInstaller`, `ClientKeeper` and
`SequenceNumberFence`), which run against a simulated kernel and IKE daemon. The driver only decides when they
run: in order for each client, after a random delay, one client per batch. If the process dies, a procedure
stops where it is and the host keeps whatever it had changed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from functools import partial

from gossipsa.backends.install.backends import Backends
from gossipsa.backends.install.client_checker import ClientChecker
from gossipsa.backends.install.client_installer import ClientInstaller
from gossipsa.backends.install.client_keeper import ClientKeeper
from gossipsa.backends.install.client_parts import traffic_pairs
from gossipsa.backends.install.deferred_imports import ImportDeferred
from gossipsa.backends.install.packet_limits import lane_limit
from gossipsa.backends.install.sequence_number_fence import SequenceNumberFence
from gossipsa.backends.kernel.backend import Answer, IkeDatagram, SaId, SetNumbers, SetPacketLimit
from gossipsa.core.model import effects
from gossipsa.core.model.effects import Effect, OutboundNumbers
from gossipsa.core.model.inputs import Input
from gossipsa.daemon.installer import CLIENT_EFFECTS, ClientEffect, procedures_by_effect
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.liveness import KEY_EXCHANGE_BYTES, NONCE_BYTES_MIN, encode_liveness_probe
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.trust import decode_trust_list
from sim.host import Host
from sim.install.data_paths import SimulatedDataPaths
from sim.install.ike_adapter import SimulatedIkeAdapter
from sim.install.kernel_adapter import SimulatedKernelAdapter
from sim.install.runtime import Semaphore, VirtualRuntime
from sim.install.steps import Job, Steps
from sim.process import Process
from sim.virtual_clock import MICROSECOND_NS, MILLISECOND_NS

_DELAY_MIN_NS = 300 * MICROSECOND_NS
_DELAY_MAX_NS = 8 * MILLISECOND_NS
_NATT_PORT = 4500


class _ClientQueue:
    """Keeps the effects of one client in order."""

    def __init__(self, runtime: VirtualRuntime) -> None:
        self.lock = runtime.new_lock()
        self.elapsed_delays = Semaphore(runtime)
        self.last_delay_ends_ns = 0


class Driver:
    """The driver of one gossipsa process.

    To plant a bug in a procedure, subclass the daemon's class and name it in one of the attributes below.
    """

    backends_class = Backends
    installer_class = ClientInstaller
    keeper_class = ClientKeeper
    ike_adapter_class = SimulatedIkeAdapter

    def __init__(self, host: Host, *, boot: int) -> None:
        self.host = host
        self.process: Process
        self._clock = host.clock
        self._random = host.random_stream("driver", boot)
        self._runtime = VirtualRuntime(host.clock, lambda: self.process)
        self._steps = Steps(host, self._runtime, random=host.random_stream("steps", boot))
        self._queues: dict[ClientId, _ClientQueue] = {}
        self._ike = self.ike_adapter_class(host, self._steps)
        self._backends = backends = self.backends_class(
            SimulatedKernelAdapter(host, self._steps),
            self._ike,
            announces_own=True,
            runtime=self._runtime,
        )
        paths = SimulatedDataPaths(host, self._steps) if host.import_delay_max_ns else None
        self._installer = self.installer_class(backends, report=self._report, data_paths=paths)
        self._import_scheduled: set[ClientId] = set()
        host.hear_ike = self._hear_ike
        host.note_ike_daemon_restart = backends.ike_daemon_restarted
        self._keeper = self.keeper_class(backends, self._installer, report=self._report)
        self._checker = ClientChecker(backends)
        numbers = SequenceNumberFence(backends, report=self._report)
        self._procedures = procedures_by_effect(self._installer, self._keeper, numbers)

    def carry_out(self, effect: Effect) -> None:
        """Start an effect. Its result reaches the core later, as an input."""
        match effect:
            case effects.SendDatagram():
                self.host.send_mesh(effect.destination, effect.data)
            case effects.SendFrame():
                self.host.send_frame(effect.destination, effect.data)
            case effects.OpenStream() | effects.CloseStream():
                # The simulated network needs no connection setup.
                pass
            case effects.RememberTrust():
                self.host.trust = decode_trust_list(effect.trust_list)
            case effects.RememberMembers():
                self.host.members = effect.endpoints
            case effects.RememberCalledOwners():
                self.host.called_owners = effect.owners
            case effects.RememberPins():
                # No schedule pins an address, so pins need not survive a restart.
                pass
            case effects.ProbeIke():
                self.probe_ike(effect)
            case effects.SendIke():
                self.host.send_ike_message(effect.source, effect.destination, effect.data)
            case effects.Report():
                self._report(effect)
            case effects.ActivateClient():
                self.activate(effect)
            case effects.RemoveClient():
                self.take_out(effect)
            case effects.AdoptClients():
                self._start_chore(effect, partial(self._adopt, effect))
            case effects.CheckClients():
                self._start_chore(effect, partial(self._check, effect))
            case effects.DeleteUnusedRoutes():
                self._start_chore(effect, self._keeper.delete_unused_routes)
            case effects.NoteClientNetworks():
                # Simulated hosts have no default route.
                pass
            case effects.KeepAddresses():
                # Simulated clients bring their own virtual IPs, so there are no pools.
                pass
            case effects.AddressEffect():
                self.host.change_address(effect, self.process)
            case _:
                assert isinstance(effect, CLIENT_EFFECTS), f"unknown effect {type(effect).__name__}"
                self._submit(effect)

    def probe_ike(self, effect: effects.ProbeIke) -> None:
        """Send a liveness probe to another gateway's IKE daemon."""
        spi = self._random.randbytes(8)
        probe = encode_liveness_probe(
            spi_i=spi,
            key_exchange=self._random.randbytes(KEY_EXCHANGE_BYTES),
            nonce=self._random.randbytes(NONCE_BYTES_MIN),
        )
        self.host.expect_sign_of_life(spi, effect.gateway)
        self.host.send_ike_message(
            Endpoint(self.host.ike_address, _NATT_PORT), Endpoint(effect.address, _NATT_PORT), probe
        )

    def activate(self, effect: effects.ActivateClient) -> None:
        """Queue the activation of a client that has answered."""
        self._submit(effect)

    def take_out(self, effect: effects.RemoveClient) -> None:
        """Queue the removal of a client."""
        self._submit(effect)

    # Single steps, done at once, for tests that prepare a host by hand. The procedures do not call these.

    def block(self, client: ClientId, state: ClientState) -> tuple[Answer, ...]:
        """Block outbound traffic to a client."""
        reasons = self._runtime.run_now(self._backends.block({client: traffic_pairs(state)}))
        return (KernelError(reasons[client], errno=0) if reasons else None,)

    def unblock(self, client: ClientId) -> None:
        """Remove a client's block, unless another connection needs it."""
        self._runtime.run_now(self._backends.unblock([client]))

    def delete_routes(self, client: ClientId, state: ClientState) -> None:
        """Delete a client's routes, unless another connection needs them."""
        self._runtime.run_now(self._backends.delete_routes({client: state}))

    def limit(self, outbound: SaId, numbers: OutboundNumbers) -> SetPacketLimit:
        """Return the packet limits for an outbound SA."""
        return lane_limit(outbound, sent=numbers.sent, last=numbers.packet_limit)

    def set_numbers(self, state: ClientState, numbers: OutboundNumbers) -> list[Answer]:
        """Set the packet limits and sequence numbers of one CHILD_SA."""
        outbound = SaId(numbers.outbound_spi, state.ike_sa.remote.address)
        inbound = SaId(numbers.inbound_spi, state.ike_sa.local.address)
        changes = [
            SetNumbers(id=outbound, sent=numbers.sent),
            SetNumbers(id=inbound, received=numbers.received, window_bitmap=numbers.window_bitmap),
        ]
        kernel = self.host.kernel
        return [*kernel.set_packet_limits([self.limit(outbound, numbers)]), *kernel.set_numbers(changes)]

    # Running the procedures.

    def _submit(self, effect: ClientEffect) -> None:
        if isinstance(effect, effects.RouteClient) and effect.present:
            self._installer.expect_route(effect)
        queue = self._queues.get(effect.client)
        if queue is None:
            queue = self._queues[effect.client] = _ClientQueue(self._runtime)
        # Every effect has a delay before it starts. An installation has another one, for the import.
        delays = 2 if isinstance(effect, effects.InstallClient) else 1
        for _ in range(delays):
            queue.last_delay_ends_ns = max(self._clock.now_ns, queue.last_delay_ends_ns) + self._delay_ns()
            self._runtime.call_at(queue.last_delay_ends_ns, queue.elapsed_delays.release)
        job = Job(effect, delays=delays, elapsed_delays=queue.elapsed_delays)
        self._runtime.start(self._run_in_order(effect, job, queue), context=job)

    async def _run_in_order(self, effect: ClientEffect, job: Job, queue: _ClientQueue) -> None:
        async with queue.lock:
            await job.wait_for_delay()
            if job.state is None and effect.client in self._installer.kernel_only:
                job.state = self._installer.kernel_only[effect.client].state
            for procedure in self._procedures[type(effect)]:
                self._answer(await procedure([effect]))
            # An installation that failed early has not used its second delay.
            await job.wait_for_delay()
        clients = self._installer.kernel_only
        is_asking = clients.is_due(effect.client) and clients[effect.client].requests
        if is_asking and isinstance(effect, effects.ActivateClient):
            self._submit(ImportDeferred(client=effect.client))
        self._schedule_imports()

    def _hear_ike(self, datagram: IkeDatagram) -> None:
        if (client := self._installer.kernel_only.hear(datagram)) is not None:
            self._submit(ImportDeferred(client=client))

    def _schedule_imports(self) -> None:
        """Queue the import of each client that only the kernel carries, after a random time."""
        clients = self._installer.kernel_only
        for client in clients.first_due(len(clients)):
            if client not in self._import_scheduled:
                self._import_scheduled.add(client)
                delay_ns = self._random.randrange(self.host.import_delay_max_ns)
                self._runtime.call_at(self._clock.now_ns + delay_ns, partial(self._import, client))

    def _import(self, client: ClientId) -> None:
        self._import_scheduled.remove(client)
        self._submit(ImportDeferred(client=client))

    def _start_chore(self, effect: Effect, chore: Callable[[], Awaitable[None]]) -> None:
        """Start work that is not ordered with the effects of any one client."""

        async def run() -> None:
            await chore()

        self._runtime.call_at(
            self._clock.now_ns + self._delay_ns(), lambda: self._runtime.start(run(), context=Job(effect))
        )

    async def _adopt(self, effect: effects.AdoptClients) -> None:
        self._answer(await self._keeper.adopt(effect))
        self._ike.report_after_adoption()
        self._schedule_imports()

    async def _check(self, effect: effects.CheckClients) -> None:
        self._answer([await self._checker.check(effect)])

    def _answer(self, answers: Iterable[Input]) -> None:
        for answer in answers:
            self.process.feed(answer)

    def _delay_ns(self) -> int:
        return self._random.randrange(_DELAY_MIN_NS, _DELAY_MAX_NS)

    def _report(self, effect: effects.Report) -> None:
        about = f" {effect.gateway}" if effect.gateway is not None else ""
        detail = f" {effect.detail}" if effect.detail else ""
        client = f" client={effect.client.hex()[:8]}" if effect.client is not None else ""
        self.host.note(f"{effect.event}{about}{detail}{client}")
        if effect.event in ("draining", "undrained"):
            self.host.emptied(ends=effect.event == "undrained")
