"""Carries out the core's effects on a simulated host.

Effects on clients go to the daemon's own reconciler, which runs against a simulated kernel and IKE daemon.
The driver only lets each batch take a random time. If the process dies, a step stops where it is and the host
keeps whatever it had changed.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from gossipsa.backends.reconciler import host as reconciled
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.entry import Step
from gossipsa.backends.reconciler.loop import Loop
from gossipsa.backends.reconciler.reconciler import SWEEP_S, Chore, HostEffect, Reconciler
from gossipsa.backends.reconciler.routes import MovedSites
from gossipsa.core.model import effects
from gossipsa.core.model.effects import Effect, RememberEnds, TerminateClient
from gossipsa.core.model.inputs import Input
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.liveness import KEY_EXCHANGE_BYTES, NONCE_BYTES_MIN, encode_liveness_probe
from gossipsa.wire.trust import decode_trust_list
from sim.engine.virtual_clock import SECOND_NS
from sim.install.data_paths import SimulatedDataPaths
from sim.install.ike_adapter import SimulatedIkeAdapter
from sim.install.kernel_adapter import SimulatedKernelAdapter
from sim.install.runtime import VirtualRuntime
from sim.install.steps import Steps
from sim.install.witness import Witness
from sim.world.host import Host
from sim.world.process import Process

_NATT_PORT = 4500
_SWEEP_MARGIN_S = 0.1


async def _refuse_none(_: object) -> dict[ClientId, str]:
    return {}


async def _not_needed(*_: object) -> None:
    """Simulated hosts have no default route and no connection tracking."""


_SAFEGUARDS = reconciled.Safeguards(
    guard_arriving=_refuse_none,
    flows_written=_not_needed,
    is_own=lambda _: False,
    guard_own=_not_needed,
    guard_departing=_not_needed,
)


class _Loop(Loop):
    driver: Driver

    async def perform(self, step: Step, batch: Batch) -> None:
        await self.driver.steps.begin_batch(step, batch.all)
        await self.driver.perform(step, batch, partial(super().perform, step, batch))


class _Reconciler(Reconciler):
    driver: Driver

    async def do_chore(self, chore: Chore) -> None:
        await self.driver.steps.delay()
        await super().do_chore(chore)
        if isinstance(chore, effects.AdoptClients):
            self.driver.ike.report_after_adoption()


class Driver:
    """The driver of one gossipsa process. To plant a bug, override `perform` or name other adapters."""

    kernel_adapter_class = SimulatedKernelAdapter
    ike_adapter_class = SimulatedIkeAdapter

    def __init__(self, host: Host, *, boot: int) -> None:
        self.host = host
        self.process: Process
        self._random = host.random_stream("driver", boot)
        runtime = VirtualRuntime(host.clock, lambda: self.process)
        self.steps = Steps(host, runtime, random=host.random_stream("steps", boot))
        self.ike = self.ike_adapter_class(host, self.steps)
        self.reconciled = reconciled.Host(
            self.kernel_adapter_class(host, self.steps),
            self.ike,
            paths=SimulatedDataPaths(host, self.steps) if host.import_delay_max_ns else None,
            safeguards=_SAFEGUARDS,
            runtime=runtime,
            announces_own=True,
            report=self._report,
            is_service_address=lambda _: False,
            moved_sites=MovedSites((), keep=lambda _: None),
        )
        loop = _Loop(self.reconciled, answer=self.answer)
        if host.import_delay_max_ns:
            # This stands for the thousands of clients that may be ahead in the queue.
            loop.quiet_s = self._random.randrange(host.import_delay_max_ns) / SECOND_NS
            loop.import_wait_s = host.import_delay_max_ns / SECOND_NS
        self.reconciler = _Reconciler(loop, repairs=True, arms=host.arms and bool(host.import_delay_max_ns))
        loop.driver = self.reconciler.driver = self
        host.note_deleted_sas = self.reconciler.suspect
        host.witness = self._witness = Witness(self.reconciler.unrepaired)
        host.hear_ike = self.reconciler.hear
        host.note_ike_daemon = self.reconciler.ike_daemon_started
        runtime.start_soon(self.reconciler.run)
        runtime.start_soon(self._sweep)

    async def _sweep(self) -> None:
        """List the SAs as the daemon's `CounterReader` does, which lets the reconciler find lost ones."""
        while True:
            await self.reconciled.runtime.sleep(SWEEP_S + _SWEEP_MARGIN_S)
            await self.reconciler.kernel_sas()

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
                self.host.redirected_owners = effect.owners
            case effects.RememberRecords():
                self.host.restart_store.keep(effect)
            case RememberEnds():
                self.host.ends = effect.ends if effect.replaces else self.host.ends + effect.ends
            case TerminateClient():
                self.ike.terminate(effect.client)
            case effects.RememberPins():
                # No schedule pins an address, so pins need not survive a restart.
                pass
            case effects.ProbeIke():
                self.probe_ike(effect)
            case effects.SendIke():
                self.host.send_ike_message(effect.source, effect.destination, effect.data)
            case effects.FreezeIke():
                self.host.freeze(effect, self.process)
            case effects.Report():
                self._report(effect)
            case effects.OwnedClientChanged():
                self.reconciler.follow(effect)
                self._witness.follow(effect)
            case effects.NoteClientNetworks() | effects.RecheckLinks() | effects.AttachmentChanged():
                # Simulated hosts have no default route, no late link events and no applications.
                pass
            case effects.AddressEffect():
                self.host.change_address(effect, self.process)
            case _:
                assert isinstance(effect, HostEffect), f"unknown effect {type(effect).__name__}"
                refusal = self.reconciler.submit(effect)
                assert refusal is None

    def probe_ike(self, effect: effects.ProbeIke) -> None:
        """Send a liveness probe to another gateway's IKE daemon."""
        spi = self._random.randbytes(8)
        probe = encode_liveness_probe(
            spi_i=spi,
            key_exchange=self._random.randbytes(KEY_EXCHANGE_BYTES),
            nonce=self._random.randbytes(NONCE_BYTES_MIN),
            is_for_gateway=True,
        )
        self.host.expect_probe_response(spi, effect.gateway)
        self.host.send_ike_message(
            Endpoint(self.host.ike_address, _NATT_PORT), Endpoint(effect.address, _NATT_PORT), probe
        )

    async def perform(self, step: Step, batch: Batch, as_usual: Callable[[], Awaitable[None]]) -> None:
        """Take one step of the reconciler."""
        await as_usual()

    async def answer(self, answers: Sequence[Input]) -> None:
        for answer in answers:
            self.host.paths.note(answer)
        self.process.feed_all(answers)

    def _report(self, effect: effects.Report) -> None:
        about = f" {effect.gateway}" if effect.gateway is not None else ""
        detail = f" {effect.detail}" if effect.detail else ""
        client = f" client={effect.client.hex()[:8]}" if effect.client is not None else ""
        self.host.note(f"{effect.event}{about}{detail}{client}")
        self.host.reported(effect)
        if effect.event in ("draining", "undrained"):
            self.host.drain_changed(ends=effect.event == "undrained")
