"""Guards a client's traffic before its SAs arrive with a service address, and after they have left."""

from collections.abc import Callable, Iterable, Mapping, Set
from contextlib import suppress

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.guards.traffic import Match, traffic_of
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.kernel.prefix import host_prefix
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.core.model.effects import NoteClientNetworks, OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.guards.absent_clients import CLIENT_LINGER_S, AbsentClients
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState

_REVIEW_S, _MANY = 30.0, 256
_PAUSE_PER_CLIENT_S = 0.0005
"""During a failover, an update looks at every client. This pause keeps updates from slowing it."""


class MoveGuards:
    """Keeps the kernel's `AbsenceGuards` in step with `AbsentClients`.

    Args:
        is_owned: tells whether this gateway owns a client now.
        copies: returns the clients of which this gateway has a copy.
    """

    def __init__(
        self,
        kernel: Kernel,
        addresses: AddressSettings,
        *,
        is_owned: Callable[[ClientId], bool],
        copies: Callable[[], Iterable[ClientId]],
        report: Callable[[Report], None],
    ) -> None:
        # The in-memory kernel has no guards, because it sends nothing unencrypted.
        self._guards = kernel.absence_guards if isinstance(kernel, XfrmKernel) else None
        self._addresses = addresses
        self._is_owned = is_owned
        self._copies = copies
        self._report = report
        self._clients = AbsentClients(is_owned)
        self._in_doubt: Set[Match] = frozenset()
        self._writing = trio.Lock()
        self._changed = trio.Event()
        self._is_refused = False

    def note(self, effect: NoteClientNetworks) -> None:
        """Learn from the copy of another gateway's client. Never blocks."""
        client, state = effect.client, effect.state
        if client is None or self._is_owned(client):
            return
        if client in self._clients or self._addresses.can_hold(state.ike_sa.local.address):
            self._note(client, state, is_served=False)

    def client_changed(self, change: OwnedClientChanged) -> None:
        """Learn from the record of a client that this gateway owns. Never blocks."""
        if change.after is not None and change.cause is OwnershipCause.TAKEN_OVER and self._may_linger:
            self._clients.note(change.client, traffic_of(change.after.state), is_served=True)
        elif change.after is not None:
            self._note(change.client, change.after.state, is_served=True)
        elif change.before is not None and change.cause is OwnershipCause.MOVED:
            self._note(change.client, change.before.state, is_served=False)

    @property
    def _may_linger(self) -> bool:
        """True if the guard of a client that has got its own route is left to the next review."""
        return self._guards is not None and len(self._clients) > _MANY and not self._guards.has_policies

    def _note(self, client: ClientId, state: ClientState, *, is_served: bool) -> None:
        if self._guards is not None and self._clients.note(client, traffic_of(state), is_served=is_served):
            self._changed.set()

    def guard_in_doubt(self, policies: Set[Match]) -> None:
        """Replace the guard policies of `unseen_moves`. Never blocks."""
        if policies != self._in_doubt:
            self._in_doubt = policies
            self._changed.set()

    def address_found(self, address: IpAddress) -> None:
        """Note an address that was on the host at startup."""
        self._clients.address_arrives(host_prefix(address))
        self._changed.set()

    async def address_arrives(self, address: IpAddress, *others: IpAddress) -> None:
        """Guard all clients of an address, and of the others in its group.

        Raises:
            KernelError: their traffic could leave unencrypted, so the address must not be added.
        """
        if not self._clients.holds(host_prefix(address)):
            for each in (address, *others):
                self._clients.address_arrives(host_prefix(each))
            try:
                await self._update()
            except KernelError:
                for each in (address, *others):
                    self.address_left(each)
                raise

    def address_left(self, address: IpAddress) -> None:
        """Note that an address was removed, or could not be added."""
        self._clients.address_left(host_prefix(address), now_s=trio.current_time())

    async def clients_depart(self, states: Mapping[ClientId, ClientState]) -> None:
        """Guard the outer traffic of clients before their policies go. Departure routes guard the rest."""
        if self._guards is None:
            return
        outer: set[Match] = set()
        for client, state in states.items():
            traffic = traffic_of(state)
            self._clients.departs(client, traffic, now_s=trio.current_time())
            outer.update(traffic.outer)
        if outer:
            self._changed.set()
            async with self._writing:
                try:
                    await self._guards.add(outer)
                except KernelError as error:
                    self._refused(error)

    async def run(self) -> None:
        """Follow changes, retry refused guards and remove expired ones, until cancelled."""
        if self._guards is None:
            return
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_changes)
            nursery.start_soon(self._review)
            await trio.sleep(CLIENT_LINGER_S)
            self._guards.give_up_inherited()

    async def _follow_changes(self) -> None:
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            with suppress(KernelError):  # It is reported, and the next review tries again.
                await self._update()
            await trio.sleep(_PAUSE_PER_CLIENT_S * len(self._clients))

    async def _review(self) -> None:
        while True:
            await trio.sleep(_REVIEW_S)
            async for served in in_turns(self._clients.served(), _MANY):
                self._clients.forget_ended(served)
            self._clients.expire(self._copies(), now_s=trio.current_time())
            self._changed.set()

    async def _update(self) -> None:
        if self._guards is None:
            return
        async with self._writing:
            if self._guards.inherited:
                self._guards.inherited -= self._clients.served_outer()
            inner, outer = self._clients.exposed()
            try:
                await self._guards.replace(inner, outer | self._in_doubt)
            except KernelError as error:
                self._refused(error)
                raise
            self._is_refused = False

    def _refused(self, error: KernelError) -> None:
        if not self._is_refused:
            self._report(Report(event="guard-refused", detail=str(error)))
        self._is_refused = True
