"""Carries out the effects of one process on its simulated host: takes time, may be cut off half-way.

What concerns one client is done in order; clients do not wait for each other. A step that was begun and
whose process dies stays as it is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

import msgspec

from gossipsa.core import effects, inputs
from gossipsa.core.effects import Effect, OutboundNumbers
from gossipsa.daemon.client_parts import client_routes, outbound_blocks
from gossipsa.daemon.shared_use import SharedUse
from gossipsa.identifiers import ClientId, Endpoint, Epoch
from gossipsa.ikev2.liveness import KEY_EXCHANGE_BYTES, NONCE_BYTES_MIN, encode_liveness_probe
from gossipsa.ipsec.security_association import ClientState, SaCounters
from gossipsa.kernel.backend import (
    Answer,
    Destination,
    OutboundBlock,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.kernel.covering_network import covering_network
from gossipsa.kernel.direct_install import client_sas
from gossipsa.kernel.memory_sad import Operation
from gossipsa.wire.trust import decode_trust_list
from sim.host import Host
from sim.process import Process
from sim.virtual_clock import MICROSECOND_NS, MILLISECOND_NS

T = TypeVar("T")

_STEP_MIN_NS = 300 * MICROSECOND_NS
_STEP_MAX_NS = 8 * MILLISECOND_NS
_PAUSED_NS = 5 * MILLISECOND_NS
_NATT_PORT = 4500


class Driver:
    """The driver of one process. Bugs are planted by overriding its methods."""

    def __init__(self, host: Host, *, boot: int) -> None:
        self.host = host
        self.process: Process
        self._clock = host.clock
        self._random = host.random_stream("driver", boot)
        self._free_at_ns: dict[ClientId, int] = {}
        self._steps: dict[ClientId, list[Callable[[], None]]] = {}
        self._begun: set[ClientId] = set()
        self._blocks: SharedUse[OutboundBlock] = SharedUse()
        self._routes: SharedUse[Destination] = SharedUse()
        self._policies: SharedUse[OutboundBlock] = SharedUse()
        """Of clients that are served here, by what they cover: nobody else's removal may take them along."""

    def carry_out(self, effect: Effect) -> None:
        """Begins an effect."""
        match effect:
            case effects.SendDatagram():
                self.host.send_mesh(effect.destination, effect.data)
            case effects.SendFrame():
                self.host.send_frame(effect.destination, effect.data)
            case effects.OpenStream() | effects.CloseStream():
                # Streams of the simulated network are there when they are needed.
                pass
            case effects.RememberTrust():
                self.host.trust = decode_trust_list(effect.trust_list)
            case effects.RememberMembers():
                self.host.members = effect.endpoints
            case effects.RememberCalledOwners():
                self.host.called_owners = effect.owners
            case effects.ProbeIke():
                self.probe_ike(effect)
            case effects.SendIke():
                self.host.send_ike_message(effect.source, effect.destination, effect.data)
            case effects.InstallClient():
                self._in_order(effect.client, lambda: self._begin_install(effect))
                self._in_order(effect.client, lambda: self._finish_install(effect))
            case effects.ActivateClient():
                self._in_order(effect.client, lambda: self.activate(effect))
            case effects.UnblockClient():
                self._in_order(effect.client, lambda: self._unblock_expected(effect.client, effect.state))
            case effects.RemoveClient():
                self._in_order(effect.client, lambda: self._remove(effect))
            case effects.RestoreClient():
                self._in_order(effect.client, lambda: self._restore(effect))
            case effects.AdoptClients():
                self._clock.after(self._step_ns(), lambda: self._adopt(effect))
            case effects.CheckClients():
                self._clock.after(self._step_ns(), lambda: self._check_clients(effect))
            case effects.MoveNumbers():
                self._in_order(effect.client, lambda: self._move_numbers(effect))
            case effects.CloseWindow():
                self._in_order(effect.client, lambda: self._close_window(effect))
            case effects.RouteClient():
                if effect.present:
                    self._routes.take(effect.client, _destinations(effect.state))
                    self._policies.take(effect.client, outbound_blocks(effect.state))
                self._in_order(effect.client, lambda: self._route(effect))
            case effects.DeleteUnusedRoutes():
                self._clock.after(self._step_ns(), self._delete_unused_routes)
            case effects.NoteClientNetworks():
                # Simulated hosts have no default route.
                pass
            case effects.KeepAddresses():
                # Clients bring their virtual addresses along: there are no pools.
                pass
            case effects.AddressEffect():
                self.host.change_address(effect, self.process)
            case effects.RekeyChild():
                self._in_order(effect.client, lambda: self._rekey_child(effect))
            case effects.RekeyUnknownChildren():
                self._in_order(effect.client, lambda: self._rekey_unknown_children(effect))
            case effects.RekeyIkeSa():
                self._in_order(effect.client, lambda: self._rekey_ike_sa(effect))
            case effects.ExpectRequest():
                self._in_order(effect.client, lambda: self._expect_request(effect))
            case effects.Report():
                self._report(effect)
            case _:
                raise AssertionError(f"unknown effect {type(effect).__name__}")

    # One effect each.

    def probe_ike(self, effect: effects.ProbeIke) -> None:
        """Asks for a sign of life."""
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

    def _begin_install(self, effect: effects.InstallClient) -> None:
        host, kernel = self.host, self.host.kernel
        if host.ike_daemon is None:
            self._fail(effect.client, effect.epoch, "the IKE daemon is down")
            return
        present = host.ike_daemon.find_by_ike_sas(effect.state)
        if present is not None and not present.session.is_passive:
            self._fail(effect.client, effect.epoch, "the IKE daemon serves this client")
            return
        if present is not None:
            # Left behind by an earlier process of ours.
            self._take_out(present.client, present.state)
        refused = self._refused([self.block(effect.client, effect.state)])
        if refused is not None:
            self.unblock(effect.client)
            self._fail(effect.client, effect.epoch, refused)
            return
        host.ike_daemon.import_client(
            effect.client, effect.state, is_passive=True, follower=self.process.boot
        )
        refused = self._refused([self._ask(Operation.ADD_SAS, kernel.add_sas, client_sas(effect.state))])
        if refused is not None:
            self._take_out(effect.client, effect.state)
            self._fail(effect.client, effect.epoch, refused)
            return
        self._begun.add(effect.client)

    def _finish_install(self, effect: effects.InstallClient) -> None:
        if effect.client not in self._begun:
            return
        self._begun.remove(effect.client)
        refused = self._refused([self.set_numbers(effect.state, each) for each in effect.numbers])
        if refused is not None:
            counters = self._counters_of(effect.state)
            self._take_out(effect.client, effect.state)
            self.process.feed(
                inputs.ClientFailed(
                    client=effect.client, epoch=effect.epoch, reason=refused, counters=counters
                )
            )
            return
        self.process.feed(inputs.ClientInstalled(client=effect.client, epoch=effect.epoch))

    def block(self, client: ClientId, state: ClientState) -> tuple[Answer, ...]:
        """Lets nothing out to the client."""
        blocks = outbound_blocks(state)
        self._blocks.take(client, blocks)
        return self._ask(Operation.BLOCK_OUTBOUND, self.host.kernel.block_outbound, blocks)

    def unblock(self, client: ClientId) -> None:
        """Ends the block, unless another record of the client needs it."""
        self.host.kernel.unblock_outbound(self._blocks.release(client))

    def set_numbers(self, state: ClientState, numbers: OutboundNumbers) -> list[Answer]:
        """Sets the sequence numbers of a CHILD_SA that was just installed."""
        ike_sa = state.ike_sa
        kernel = self.host.kernel
        outbound = SaId(numbers.outbound_spi, ike_sa.remote.address)
        inbound = SaId(numbers.inbound_spi, ike_sa.local.address)
        return [
            *self._ask(
                Operation.SET_PACKET_LIMITS, kernel.set_packet_limits, [self.limit(outbound, numbers)]
            ),
            *self._ask(
                Operation.SET_NUMBERS,
                kernel.set_numbers,
                [
                    SetNumbers(id=outbound, sent=numbers.sent),
                    SetNumbers(id=inbound, received=numbers.received, window_bitmap=numbers.window_bitmap),
                ],
            ),
        ]

    def limit(self, outbound: SaId, numbers: OutboundNumbers) -> SetPacketLimit:
        """The fence of an outbound SA; the kernel tells when three quarters are used up."""
        soft = numbers.packet_limit - (numbers.packet_limit - numbers.sent) // 4
        return SetPacketLimit(id=outbound, soft=soft, hard=numbers.packet_limit)

    def activate(self, effect: effects.ActivateClient) -> None:
        """The client answered: its traffic flows, whether the IKE daemon has it or not."""
        self._policies.take(effect.client, outbound_blocks(effect.state))
        if not effect.stays_blocked:
            self.unblock(effect.client)
        self._add_routes(effect.client, effect.state, effect.epoch.counter + effect.route_offset)
        daemon = self.host.ike_daemon
        known = daemon.find(effect.client) if daemon is not None else None
        if known is None:
            self._fail(effect.client, effect.epoch, "the IKE daemon does not have the client")
            return
        known.session.activate(effect.message_id_initiator)
        known.told = known.state
        self.process.feed(inputs.ClientActivated(client=effect.client, epoch=effect.epoch))

    def _remove(self, effect: effects.RemoveClient) -> None:
        counters = self._counters_of(effect.state)
        self.take_out(effect)
        self.process.feed(inputs.ClientRemoved(client=effect.client, epoch=effect.epoch, counters=counters))

    def _counters_of(self, state: ClientState) -> tuple[SaCounters, ...]:
        spis = {child.inbound_spi for child in state.children}
        return tuple(entry for entry in self.host.read_counters() if entry.inbound_spi in spis)

    def take_out(self, effect: effects.RemoveClient) -> None:
        """Deletes everything of a client."""
        self._take_out(effect.client, effect.state)

    def _take_out(self, client: ClientId, state: ClientState) -> None:
        host = self.host
        known = host.ike_daemon.find(client) if host.ike_daemon is not None else None
        states = [state] if known is None else [state, known.state]
        host.kernel.delete_sas([sa.id for each in states for sa in client_sas(each)])
        if known is not None and host.ike_daemon is not None:
            host.ike_daemon.forget(known)
        self._policies.release(client)
        # An IKE daemon that died may have left some, which lead to SAs that it left too.
        host.kernel.delete_outbound_policies(
            [block for block in outbound_blocks(state) if not self._is_needed(block)]
        )
        self.delete_routes(client, state)
        self._unblock_expected(client, state)

    def _is_needed(self, block: OutboundBlock) -> bool:
        """True if packets to what a block covers are to be encrypted for somebody who is served here."""
        daemon = self.host.ike_daemon
        return block in self._policies or (
            daemon is not None and any(map(daemon.has_policy, map(covering_network, block.destinations)))
        )

    def _unblock_expected(self, client: ClientId, state: ClientState) -> None:
        """Ends also a block that an earlier process left."""
        self._blocks.take(client, outbound_blocks(state))
        self.unblock(client)

    def _restore(self, effect: effects.RestoreClient) -> None:
        """The kernel's SAs are still there, with their numbers; only the daemon needs its state back."""
        daemon = self.host.ike_daemon
        present = {sa.id for sa in self.host.kernel.sas()}
        if daemon is None:
            self._fail(effect.client, effect.epoch, "the IKE daemon is down")
            return
        if not present.issuperset(sa.id for sa in client_sas(effect.state)[::2]):
            lost = inputs.ClientLost(client=effect.client, epoch=effect.epoch, reason="its SAs are gone")
            self.process.feed(lost)
            return
        if daemon.find_by_ike_sas(effect.state) is None:
            daemon.import_client(effect.client, effect.state, is_passive=False, follower=self.process.boot)
        self.process.feed(inputs.ClientRestored(client=effect.client, epoch=effect.epoch))

    def _adopt(self, effect: effects.AdoptClients) -> None:
        if not self.process.is_alive:
            return
        host = self.host
        adopted, absent, late = [], [], []
        kernel = {sa.id for sa in host.kernel.sas()}
        routed = frozenset(host.kernel.routes())
        for client, state in effect.clients:
            known = host.ike_daemon.find_by_ike_sas(state) if host.ike_daemon is not None else None
            in_kernel = known is not None and any(sa.id in kernel for sa in client_sas(known.state)[::2])
            if known is None or known.session.is_passive or not in_kernel:
                absent.append(client)
                continue
            adopted.append(client)
            self._unblock_expected(client, state)
            self._policies.take(client, outbound_blocks(state))
            self._routes.take(client, routed.intersection(_destinations(state)))
            known.client = client
            known.told = state
            known.untold_spis = known.untold_spis.difference(child.inbound_spi for child in state.children)
            known.follower = self.process.boot
            if known.state != state:
                late.append(known)
        spis = {
            child.outbound_spi
            for known in (host.ike_daemon or ())
            if known.client in adopted
            for child in known.state.children
        }
        counters = tuple(entry for entry in host.read_counters() if entry.outbound_spi in spis)
        self.process.feed(
            inputs.ClientsAdopted(clients=tuple(adopted), absent=tuple(absent), counters=counters)
        )
        for known in late:
            host.client_changed(known)
        self._settle_unknown()

    def _settle_unknown(self) -> None:
        """As the adapter does: what was half imported goes, and other clients without a record become new."""
        daemon, boot = self.host.ike_daemon, self.process.boot
        for known in tuple(daemon or ()):
            if known.follower == boot or daemon is None:
                continue
            if known.session.is_passive:
                self._take_out(known.client, known.state)
            else:
                daemon.resynchronise(known, follower=boot)

    def _check_clients(self, effect: effects.CheckClients) -> None:
        """Every simulated IKE daemon can take every client."""
        self.process.feed(inputs.ClientsChecked(reasons=tuple((client, "") for client, _ in effect.clients)))

    def _move_numbers(self, effect: effects.MoveNumbers) -> None:
        numbers = effect.numbers
        outbound = SaId(numbers.outbound_spi, effect.state.ike_sa.remote.address)
        kernel = self.host.kernel
        current = next((sa for sa in kernel.sas() if sa.id == outbound), None)
        if current is None:
            return
        sent = max(numbers.sent, current.sent)
        moved = msgspec.structs.replace(numbers, sent=sent)
        limit = [self.limit(outbound, moved)]
        refused = self._refused([self._ask(Operation.SET_PACKET_LIMITS, kernel.set_packet_limits, limit)])
        if refused is None:
            numbers_set = [SetNumbers(id=outbound, sent=sent)]
            refused = self._refused([self._ask(Operation.SET_NUMBERS, kernel.set_numbers, numbers_set)])
        if refused is not None:
            self.host.note(f"move-numbers-refused {refused}")

    def _close_window(self, effect: effects.CloseWindow) -> None:
        local = effect.state.ike_sa.local.address
        self.host.kernel.set_numbers(
            [
                SetNumbers(
                    id=SaId(entry.inbound_spi, local),
                    received=entry.received,
                    window_bitmap=entry.window_bitmap,
                )
                for entry in effect.counters
            ]
        )

    def _route(self, effect: effects.RouteClient) -> None:
        if effect.present:
            self._add_routes(effect.client, effect.state, effect.generation)
        else:
            self.delete_routes(effect.client, effect.state)

    def _add_routes(self, client: ClientId, state: ClientState, generation: int) -> None:
        routes = [msgspec.structs.replace(route, generation=generation) for route in client_routes(state)]
        self._routes.release(client)
        self._routes.take(client, (route.destination for route in routes))
        self.host.kernel.add_routes(routes)

    def delete_routes(self, client: ClientId, state: ClientState) -> None:
        """Deletes routes to the client, unless another record of it has them now."""
        self._policies.release(client)
        self._routes.take(client, _destinations(state))
        self.host.kernel.delete_routes(self._routes.release(client))

    def _delete_unused_routes(self) -> None:
        if self.process.is_alive:
            kernel = self.host.kernel
            kernel.delete_routes([address for address in kernel.routes() if address not in self._routes])

    def _rekey_child(self, effect: effects.RekeyChild) -> None:
        daemon = self.host.ike_daemon
        known = daemon.find(effect.client) if daemon is not None else None
        if known is not None:
            known.session.rekey_child(effect.outbound_spi)

    def _rekey_unknown_children(self, effect: effects.RekeyUnknownChildren) -> None:
        daemon = self.host.ike_daemon
        known = daemon.find(effect.client) if daemon is not None else None
        if known is not None:
            known.rekey_untold()

    def _rekey_ike_sa(self, effect: effects.RekeyIkeSa) -> None:
        daemon = self.host.ike_daemon
        known = daemon.find(effect.client) if daemon is not None else None
        if known is not None:
            known.session.rekey_ike()

    def _expect_request(self, effect: effects.ExpectRequest) -> None:
        daemon = self.host.ike_daemon
        known = daemon.find(effect.client) if daemon is not None else None
        if known is not None:
            known.session.expect(effect.message_id, is_repeated=effect.is_repeated)

    def _report(self, effect: effects.Report) -> None:
        about = f" {effect.gateway}" if effect.gateway is not None else ""
        detail = f" {effect.detail}" if effect.detail else ""
        client = f" client={effect.client.hex()[:8]}" if effect.client is not None else ""
        self.host.note(f"{effect.event}{about}{detail}{client}")
        if effect.event in ("draining", "undrained"):
            self.host.emptied(ends=effect.event == "undrained")

    # How.

    def _in_order(self, client: ClientId, step: Callable[[], None]) -> None:
        """Runs a step of a client after those that were asked for before, if the process lives then."""
        at_ns = max(self._clock.now_ns, self._free_at_ns.get(client, 0)) + self._step_ns()
        self._free_at_ns[client] = at_ns
        steps = self._steps.setdefault(client, [])
        steps.append(step)

        def run() -> None:
            if self.process.is_running:
                # After a pause a later step may be due first.
                steps.pop(0)()
            elif self.process.is_alive:
                self._clock.after(_PAUSED_NS, run)

        self._clock.at(at_ns, run)

    def _step_ns(self) -> int:
        return self._random.randrange(_STEP_MIN_NS, _STEP_MAX_NS)

    def _fail(self, client: ClientId, epoch: Epoch, reason: str) -> None:
        self.process.feed(inputs.ClientFailed(client=client, epoch=epoch, reason=reason))

    def _ask(
        self, operation: Operation, call: Callable[[Sequence[T]], tuple[Answer, ...]], items: Sequence[T]
    ) -> tuple[Answer, ...]:
        """Asks the kernel, which may refuse for reasons of its own."""
        waiting = self.host.refusals.get(operation)
        for _ in items if waiting else ():
            if waiting:
                self.host.kernel.refuse_next(operation, waiting.popleft())
        return call(items)

    @staticmethod
    def _refused(batches: Sequence[Sequence[Answer]]) -> str | None:
        return next((str(answer) for batch in batches for answer in batch if answer is not None), None)


def _destinations(state: ClientState) -> tuple[Destination, ...]:
    """Where routes to a client lead."""
    return tuple(route.destination for route in client_routes(state))
