"""What gossipsa asks of the IKE daemon beside it. `strongswan/` speaks it to charon.

Batches answer per client, in order: None for done, an IkeDaemonError for refused.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

import msgspec
import trio

from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
)
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState

__all__ = [
    "ActivateIkeSa",
    "Answer",
    "CapabilitiesChanged",
    "ClientChanged",
    "ClientDeleted",
    "ExpectRequest",
    "IkeDaemon",
    "IkeDaemonEvent",
    "IkeDaemonStarted",
    "IkeDaemonStopped",
    "ImportClient",
]


IkeDaemonEvent = ClientChanged | ClientDeleted | IkeDaemonStarted | IkeDaemonStopped | CapabilitiesChanged


class ImportClient(msgspec.Struct, frozen=True, kw_only=True):
    """A client to put into the IKE daemon, passive: installed in the kernel, answering nothing yet.

    The adapter keeps following the client under the same id. `state` carries this gateway's own addresses.
    """

    client: ClientId
    state: ClientState


class ActivateIkeSa(msgspec.Struct, frozen=True, kw_only=True):
    """Lets the IKE daemon answer for an imported client; one that it serves only gets another message ID."""

    client: ClientId
    message_id_initiator: int
    """Message ID of the next request of the gateway."""


Answer = IkeDaemonError | None


class IkeDaemon(Protocol):
    """An IKE daemon that can give and take the state of its clients."""

    @property
    def heeds_expiry(self) -> bool:
        """True if it replaces the SAs of which the kernel says that they expire."""

    def events(self) -> trio.MemoryReceiveChannel[IkeDaemonEvent]: ...

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follows the daemon until cancelled; survives its restarts."""

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Waits until a daemon that has just started is configured for these clients.

        Nothing is to be taken from the kernel for a client before: that would prolong its outage by the wait.
        """

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Tells whether the daemon could take these clients as it is configured now. Changes nothing."""

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]: ...

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]: ...

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[Answer, ...]:
        """Waits for later requests of clients than before, never for earlier ones."""

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        """Drops clients from the daemon without telling them (no DELETE).

        ClientNotHeldError for those that it does not have: a daemon that died has none. Their policies in the
        kernel are the caller's to delete.
        """

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        """After our own restart: follow clients that the running daemon holds already.

        Returns those of `clients` that it really holds; the caller unblocks their traffic. A client that an
        earlier instance imported but did not activate must not be returned: its SAs may count from zero.
        """

    async def keep_addresses(self, addresses: Sequence[IpAddress]) -> None:
        """Leases none of these virtual addresses, but others, as far as its pools can be told.

        One that has just started may lease nothing before the first call. Raises IkeDaemonError.
        """

    async def rekey_child(self, client: ClientId, child: ChildSa) -> None:
        """Asks for a rekey of one CHILD_SA. Raises IkeDaemonError."""

    async def rekey_unknown_children(self, client: ClientId) -> None:
        """Asks for a rekey of each CHILD_SA that the daemon has not told of. Raises IkeDaemonError."""

    async def rekey_ike_sa(self, client: ClientId) -> None:
        """Asks for a rekey of the client's IKE_SA. Raises IkeDaemonError."""
