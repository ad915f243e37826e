"""Keeps traffic blocked for as long as the IKE daemon may still carry out an import that was rolled back.

A stalled IKE daemon installs a queued import when it resumes. Those SAs count from zero, so the block must
outlast the rollback, and the instance that requested the import.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.backends import Backends, Reasons, only, without
from gossipsa.backends.install.client_parts import sa_ids, traffic_pairs
from gossipsa.backends.kernel.backend import SaId
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

States = Mapping[ClientId, ClientState]

RECORDS_WAIT_S = 10.0
"""How long an inherited block waits for a record, whose client would be adopted or removed with guards."""


class AbandonedImports:
    """Pins the blocks of abandoned imports, and removes them once the IKE daemon has confirmed."""

    def __init__(self, backends: Backends) -> None:
        self._backends = backends
        self._states: dict[ClientId, ClientState] = {}
        self._settling = backends.runtime.new_lock()
        self._may_discard_unknown = False
        self._next_look_s = 0.0
        self._at_zero: list[SaId] | None = None
        """The SAs that an inherited block may be guarding. None until they have been listed."""

    @property
    def has_work(self) -> bool:
        """True while `settle` has to be called again."""
        return bool(self._states) or self._backends.has_leftover_blocks

    @property
    def is_unconfirmed(self) -> bool:
        """True while the IKE daemon has not confirmed the deletion of an import by this instance."""
        return bool(self._states)

    async def inherit(self) -> None:
        """Pin the blocks that an earlier instance left. Call before any procedure. Raises KernelError."""
        await self._backends.pin_inherited_blocks()

    def note_adoption(self) -> None:
        """Note that the IKE daemon was told which clients to keep, so it may discard all other imports."""
        self._may_discard_unknown = True

    @contextmanager
    def rolling_back(self, states: States) -> Iterator[None]:
        """Pin the blocks of the clients whose import was sent. `settle` gets them after the rollback."""
        sent = only(states, filter(self._backends.ike.may_install, states))
        for client in sent:
            self._backends.pin_blocks(client)
        try:
            yield
        finally:
            self._states |= sent

    def note_removal(self, states: States) -> None:
        """Pin the blocks of the clients that an earlier instance may have been importing."""
        if self._backends.pins_inherited_blocks:
            for client, state in states.items():
                if any(map(self._backends.is_inherited_block, traffic_pairs(state))):
                    self._backends.pin_blocks(client)
                    self._states.setdefault(client, state)

    async def in_the_way(self, states: States) -> Reasons:
        """Return the clients that cannot be installed, because `settle` would delete their new SAs."""
        if self._conflicts(states):
            await self.settle()
        reason = "the IKE daemon has not confirmed the deletion of an earlier import of this client"
        return dict.fromkeys(self._conflicts(states), reason)

    async def settle(self) -> None:
        """Remove the blocks that are no longer needed. Whatever fails is left for the next call."""
        async with self._settling:
            try:
                await self._settle_own()
                await self._settle_inherited()
            except KernelError:
                pass
            await self._backends.remove_leftover_blocks()

    def _conflicts(self, states: States) -> list[ClientId]:
        if not self._states:
            return []
        ids = {sa_id for state in self._states.values() for sa_id in sa_ids(state)}
        return [
            client
            for client, state in states.items()
            if client in self._states or not ids.isdisjoint(sa_ids(state))
        ]

    async def _settle_own(self) -> None:
        backends, states = self._backends, dict(self._states)
        imports = {client: ImportClient(client=client, state=state) for client, state in states.items()}
        states = without(states, await backends.ask_ike(backends.ike.discard_imports, imports))
        if not states:
            return
        # An IKE daemon that died between the import and the deletion has left SAs and policies behind.
        ids = {client: sa_ids(state) for client, state in states.items()}
        sas = await backends.kernel_sas_of([sa_id for each in ids.values() for sa_id in each])
        left = [client for client in states if not sas.keys().isdisjoint(ids[client])]
        reasons = await backends.delete_policies(only(states, left))
        reasons |= await backends.for_clients(backends.kernel.delete_sas, without(only(ids, left), reasons))
        for client in without(states, reasons):
            del self._states[client]
            backends.unpin_blocks(client)

    async def _settle_inherited(self) -> None:
        backends = self._backends
        if backends.pins_inherited_blocks:
            if not self._may_discard_unknown or not await backends.discard_unknown_imports():
                return
            backends.unpin_inherited_blocks()
            self._next_look_s = backends.runtime.now_s() + RECORDS_WAIT_S
        if not backends.has_inherited_blocks or backends.runtime.now_s() < self._next_look_s:
            return
        self._next_look_s = backends.runtime.now_s() + RECORDS_WAIT_S
        # No record says which SAs these blocks guard, so wait for every SA at zero to be used or deleted.
        sas = await (
            backends.kernel_sas() if self._at_zero is None else backends.kernel_sas_of(self._at_zero)
        )
        self._at_zero = [sa.id for sa in sas.values() if sa.sent == sa.packets == 0]
        if not self._at_zero:
            backends.give_up_inherited_blocks()
