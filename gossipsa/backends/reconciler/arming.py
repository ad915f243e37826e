"""Keeps the kernel messages of other gateways' clients ready. It changes nothing on the host."""

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.backend import ClientRoute, SaId
from gossipsa.backends.kernel.buffers import Blueprint, Buffer
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import PLAIN
from gossipsa.backends.reconciler.client_parts import client_networks, client_routes, sa_ids
from gossipsa.backends.reconciler.entry import Entry, ImportProgress, KernelOnly
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.numbers import KeyHistory
from gossipsa.backends.reconciler.obstacles import Needs, needs_of, why_unfit
from gossipsa.backends.reconciler.runtime import in_slices
from gossipsa.core.model.effects import ArmClients, ArmedClient, DisarmClients, PatchWindows
from gossipsa.core.model.inputs import ArmingPossible, ClientsArmed, Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import SaCounters

ArmingEffect = ArmClients | PatchWindows | DisarmClients

_REVIEWED_AT_ONCE = 256
RETRY_S = 30.0
"""When to try again after an encoding has failed, for example because there was no route to the client."""


@dataclass(slots=True)
class Armed:
    """A client's messages, and all that the reconciler would otherwise compute before sending them."""

    offer: ArmedClient
    buffer: Buffer
    entry: Entry
    """Not in the table yet."""
    needs: Needs
    policies: tuple[ChildPolicy | None, ...]
    """The configuration that the messages follow."""
    sas: frozenset[SaId]
    networks: tuple[Prefix, ...]
    routes: tuple[ClientRoute, ...]
    history: KeyHistory
    """As it will be once the messages are sent, for a client that has never been here."""
    phase: KernelOnly
    counters: tuple[SaCounters, ...] = ()
    """The replay windows in the messages, if they are newer than the offer."""


class Arming:
    """Carries out `ArmingEffect`s.

    Args:
        answer: passes inputs to the core; may block.
    """

    def __init__(self, host: Host, answer: Callable[[Sequence[Input]], Awaitable[None]]) -> None:
        self._host = host
        self._answer = answer
        self._armed: dict[ClientId, Armed] = {}
        self._waiting: list[ArmClients] = []
        self._changed = host.arming_has_work
        self._review_s = -math.inf
        self._reconfigurations = 0
        """`Host.reconfigurations` at the last review."""

    def submit(self, effect: ArmingEffect) -> None:
        match effect:
            case PatchWindows():
                for client, counters in effect.counters:
                    if (armed := self._armed.get(client)) is not None:
                        patched = {each.inbound_spi: each for each in (*armed.counters, *counters)}
                        armed.counters = tuple(patched.values())
                        for each in counters:
                            armed.buffer.set_window(each.inbound_spi, each.received, each.window_bitmap)
            case DisarmClients():
                for client in effect.clients:
                    self.take(client)
            case ArmClients():
                for offer in effect.clients:
                    self.take(offer.client)
                self._waiting.append(effect)
                self._changed.notify()

    def take(self, client: ClientId) -> Armed | None:
        """Disarm a client, and return its messages. There is no other way to get them."""
        return self._armed.pop(client, None)

    async def run(self) -> None:
        runtime = self._host.runtime
        while True:
            if self._review_s <= runtime.now_s() or self._reconfigurations != self._host.reconfigurations:
                self._review_s, self._reconfigurations = math.inf, self._host.reconfigurations
                await self._answer([ArmingPossible(lost=await self._drop_outdated())])
            elif self._waiting:
                offers = self._waiting.pop(0).clients
                await self._arm(offers)
                refused = tuple(each.client for each in offers if each.client not in self._armed)
                await self._answer([ClientsArmed(refused=refused)])
            else:
                with runtime.move_on_at(self._review_s):
                    await self._changed.wait()

    async def _drop_outdated(self) -> tuple[ClientId, ...]:
        host, lost = self._host, list[ClientId]()
        async for clients in in_slices(host.runtime, tuple(self._armed), _REVIEWED_AT_ONCE):
            outdated = tuple(
                armed.offer.client
                for armed in filter(None, map(self._armed.get, clients))
                if armed.policies != host.scopes.policies_of(armed.offer.state)
                or why_unfit(host, armed.needs)
            )
            self.submit(DisarmClients(clients=outdated))
            lost += outdated
        return tuple(lost)

    async def _arm(self, offers: Sequence[ArmedClient]) -> None:
        host, drafts, blueprints = self._host, [], []
        assert host.paths is not None
        for offer in offers:
            state, history = offer.state, KeyHistory()
            needs, routes = needs_of(host, offer.client, state), client_routes(state)
            settings = host.scopes.settings_of(state)
            if _can_arm(host, offer, needs) and host.paths.covers(state, settings):
                ranked = tuple(replace(each, generation=offer.route_generation or None) for each in routes)
                blueprints.append(Blueprint(history.take(state, offer.numbers), settings, ranked))
                parts = frozenset(sa_ids(state)), client_networks(state), routes
                drafts.append((offer, (needs, host.scopes.policies_of(state), *parts, history)))
        try:
            buffers = await host.calls.in_time(host.paths.encode(blueprints))
        except KernelError:
            buffers = [None] * len(drafts)
        for (offer, facts), buffer in zip(drafts, buffers, strict=True):
            if buffer is None:
                self._review_s = min(self._review_s, host.runtime.now_s() + RETRY_S)
            else:
                entry = Entry(offer.client, offer.state, KeyHistory())
                self._armed[offer.client] = Armed(
                    offer, buffer, entry, *facts, KernelOnly(ImportProgress(sent=buffer))
                )


def _can_arm(host: Host, offer: ArmedClient, needs: Needs) -> bool:
    state = offer.state
    usable = {each.outbound_spi for each in offer.numbers if each.sent < each.packet_limit}
    return (
        all(child.outbound_spi in usable for child in state.children)
        # A policy for all destinations also matches other clients' traffic, unless it has its own scope.
        and all(each.remote.length or each.scope != PLAIN for each in needs.traffic)
        and not any(policy and policy.has_trap for policy in host.scopes.policies_of(state))
        and not host.scopes.has_scripted_interface(state)
        and why_unfit(host, needs) is None
    )
