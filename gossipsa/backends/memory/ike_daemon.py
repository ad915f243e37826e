"""Installs clients' SAs directly into the kernel, for gateways without an IKE daemon.

Clients come from `offer` (negotiated elsewhere) or from the mesh, and their keys are derived here. Nothing
answers their IKE requests, so they cannot be rekeyed.
"""

import os
from collections.abc import Sequence

import trio

from gossipsa.backends.decoys import with_decoy_keys
from gossipsa.backends.ike_daemon import ActivateIkeSa, Answer, IkeDaemon, IkeDaemonEvent, ImportClient
from gossipsa.backends.kernel.backend import Kernel, NewSa, SaId
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.inputs import ClientChanged, ClientDeleted, IkeDaemonStarted
from gossipsa.errors import GossipsaError, IkeDaemonError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, ends_of

_EVENTS_MAX = 4096
_AT_ONCE = 16
"""How many clients' keys to derive before yielding to other tasks: about 2 ms of work."""


class MemoryIkeDaemon(IkeDaemon):
    """Stands in for an IKE daemon, using only a kernel.

    Attributes:
        active: clients that this gateway serves.
    """

    def __init__(self, kernel: Kernel) -> None:
        self.active: dict[ClientId, None] = {}
        self._kernel = kernel
        self._sas: dict[ClientId, tuple[SaId, ...]] = {}
        self._send_event, self._events = trio.open_memory_channel[IkeDaemonEvent](_EVENTS_MAX)

    def events(self) -> trio.MemoryReceiveChannel[IkeDaemonEvent]:
        return self._events

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        await self._send_event.send(IkeDaemonStarted(resumed=False))
        task_status.started()
        await trio.sleep_forever()

    async def offer(self, client: ClientId, state: ClientState) -> None:
        """Install the SAs of a client that was negotiated elsewhere, and emit its event.

        Raises:
            IkeDaemonError: an SA could not be installed. None of the client's new SAs remains.
        """
        (answer,) = await self._install([ImportClient(client=client, state=state)])
        if answer is not None:
            raise answer
        self.active[client] = None
        await self._send_event.send(ClientChanged(client, state))

    async def withdraw(self, client: ClientId) -> None:
        """Delete a client's SAs and emit its event. Raises IkeDaemonError."""
        (answer,) = await self.forget_clients([client])
        if answer is not None:
            raise answer
        await self._send_event.send(ClientDeleted(client))

    @property
    def heeds_expiry(self) -> bool:
        """False: no IKE daemon would rekey an expiring SA."""
        return False

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Succeed at once: there is no configuration to wait for."""
        await trio.lowlevel.checkpoint()
        return (None,) * len(clients)

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Accept every client: there is no configuration that it could conflict with."""
        return (None,) * len(clients)

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        # As in charon, an import replaces what an earlier one has installed.
        again = [each.client for each in clients if each.with_decoy_keys and each.client in self._sas]
        if again:
            await self.forget_clients(again)
        answers: list[Answer] = []
        for start in range(0, len(clients), _AT_ONCE):
            answers += await self._install(clients[start : start + _AT_ONCE])
        return tuple(answers)

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]:
        await trio.lowlevel.checkpoint()
        answers: list[Answer] = []
        for activation in clients:
            if activation.client in self._sas:
                self.active[activation.client] = None
                answers.append(None)
            else:
                answers.append(
                    IkeDaemonError(f"client {activation.client.hex()} is not installed on this gateway")
                )
        return tuple(answers)

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[Answer, ...]:
        """Do nothing: no IKE daemon answers requests."""
        await trio.lowlevel.checkpoint()
        return (None,) * len(requests)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        answers = await self._delete([self._sas.get(client, ()) for client in clients])
        for client, refused in zip(clients, answers, strict=True):
            if refused is None:
                self.active.pop(client, None)
                self._sas.pop(client, None)
        return tuple(answers)

    def may_install(self, client: ClientId) -> bool:
        """False: an import is over when its call returns."""
        return False

    async def discard_imports(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Confirm at once: an import is over when its call returns."""
        return (None,) * len(clients)

    async def discard_unknown_imports(self) -> None:
        """Do nothing: an import is over when its call returns."""

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        """Track the clients whose SAs are all in the kernel, and return their IDs."""
        present = {sa.id for sa in await self._kernel.sas()}
        adopted: list[ClientId] = []
        for client in clients:
            ids = _sa_ids(client.state)
            if ids and present.issuperset(ids):
                self._sas[client.client] = ids
                self.active[client.client] = None
                adopted.append(client.client)
        return tuple(adopted)

    async def keep_addresses(self, addresses: Sequence[IpAddress]) -> None:
        """Do nothing: no IKE daemon leases virtual IPs."""
        await trio.lowlevel.checkpoint()

    async def rekey_child(self, client: ClientId, child: ChildSa) -> None:
        """Always raises IkeDaemonError: without IKE there is no rekey."""
        await trio.lowlevel.checkpoint()
        raise IkeDaemonError(f"cannot rekey {child.name} of client {client.hex()}: there is no IKE daemon")

    async def delete_child(self, client: ClientId, child: ChildSa) -> None:
        """Always raises IkeDaemonError: without IKE the client cannot be notified."""
        await trio.lowlevel.checkpoint()
        raise IkeDaemonError(f"cannot delete {child.name} of client {client.hex()}: there is no IKE daemon")

    def forget_child(self, client: ClientId, child: ChildSa) -> None:
        """Do nothing: without an IKE daemon there are no rekeys."""

    async def rekey_unknown_children(self, client: ClientId) -> None:
        """Do nothing: without an IKE daemon there are no unknown CHILD_SAs."""
        await trio.lowlevel.checkpoint()

    async def rekey_ike_sa(self, client: ClientId) -> None:
        """Always raises IkeDaemonError."""
        await trio.lowlevel.checkpoint()
        raise IkeDaemonError(f"cannot rekey the IKE_SA of client {client.hex()}: there is no IKE daemon")

    async def _install(self, clients: Sequence[ImportClient]) -> list[Answer]:
        """Install each client's new SAs, all or none, and delete its outdated ones."""
        answers: list[Answer] = []
        wanted: list[tuple[NewSa, ...]] = []
        for client in clients:
            try:
                state = with_decoy_keys(client.state, os.urandom) if client.with_decoy_keys else client.state
                wanted.append(client_sas(state))
                answers.append(None)
            except GossipsaError as error:
                wanted.append(())
                answers.append(IkeDaemonError(f"client {client.client.hex()}: {error}"))
        earlier = [self._sas.get(client.client, ()) for client in clients]
        fresh = [
            [sa for sa in sas if sa.id not in before] for sas, before in zip(wanted, earlier, strict=True)
        ]
        results = iter(await self._kernel.add_sas([sa for sas in fresh for sa in sas]))
        outdated: list[Sequence[SaId]] = []
        for index, client in enumerate(clients):
            added = [(sa.id, next(results)) for sa in fresh[index]]
            refused = next((result for _, result in added if result is not None), None)
            if refused is not None:
                answers[index] = IkeDaemonError(f"client {client.client.hex()}: {refused}")
                outdated.append([sa_id for sa_id, result in added if result is None])
            elif answers[index] is not None:
                outdated.append(())
            else:
                ids = self._sas[client.client] = tuple(sa.id for sa in wanted[index])
                outdated.append([sa_id for sa_id in earlier[index] if sa_id not in ids])
        undeleted = await self._delete(outdated)
        return [first or second for first, second in zip(answers, undeleted, strict=True)]

    async def _delete(self, of_clients: Sequence[Sequence[SaId]]) -> list[Answer]:
        """Delete the SAs of several clients. Returns the first error of each client."""
        ids = [sa_id for of_client in of_clients for sa_id in of_client]
        results = iter(await self._kernel.delete_sas(ids) if ids else ())
        answers: list[Answer] = []
        for of_client in of_clients:
            refused = [result for result in (next(results) for _ in of_client) if result is not None]
            answers.append(IkeDaemonError(str(refused[0])) if refused else None)
        return answers


def _sa_ids(state: ClientState) -> tuple[SaId, ...]:
    return tuple(
        sa_id
        for child in state.children
        for sa_id in map(
            SaId, (child.outbound_spi, child.inbound_spi), ends_of(child, state.ike_sa)[::-1], strict=False
        )
    )
