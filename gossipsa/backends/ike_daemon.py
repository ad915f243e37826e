"""The interface to the local IKE daemon. The `strongswan` package implements it for charon.

Batch methods return one answer per client, in order: None for success, or an IkeDaemonError.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

import msgspec
import trio

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
    IkeFrozen,
    RekeyTimesListed,
    TerminationsFound,
)
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis

IkeDaemonEvent = (
    ClientChanged
    | ClientDeleted
    | IkeDaemonStarted
    | IkeDaemonStopped
    | CapabilitiesChanged
    | IkeFrozen
    | TerminationsFound
)


class ImportClient(msgspec.Struct, frozen=True, kw_only=True):
    """A client to import in the passive state: its SAs are installed, but its IKE messages get no response.

    The adapter tracks the client under the same ID. `state` contains this gateway's own addresses.
    """

    client: ClientId
    state: ClientState
    carries_traffic: bool = False
    """For adoption only: an earlier instance set the client's sequence numbers and unblocked its traffic."""
    has_daemons_sas: bool = False
    """For adoption only: the kernel has SAs of the client that an IKE daemon has installed."""
    with_decoy_keys: bool = False
    """Install the SAs with random keys, for `Kernel.replace_sas`. The adapter still reports the real state.

    If such an import fails, the adapter deletes it from the daemon, at the latest before the next import.
    """


class ActivateIkeSa(msgspec.Struct, frozen=True, kw_only=True):
    """Lets the IKE daemon answer an imported client. For an active client, it only sets the message ID."""

    client: ClientId
    message_id_initiator: int
    """The message ID of the gateway's next request."""
    ike_sa: IkeSpis | None = None
    """The IKE_SA that the message ID belongs to. None for the client's current one."""

    def is_outdated(self, current: IkeSpis) -> bool:
        """Tell whether a rekey has replaced that IKE_SA. Its successor has its own message IDs."""
        return self.ike_sa not in (None, current)


Answer = IkeDaemonError | None


class IkeDaemon(Protocol):
    """An IKE daemon that can export and import the state of its clients.

    The methods with a body describe a daemon that has nothing to tell. A subclass may inherit them.
    """

    @property
    def heeds_expiry(self) -> bool:
        """True if the daemon rekeys an SA when the kernel reports its soft expiry."""

    def events(self) -> trio.MemoryReceiveChannel[IkeDaemonEvent]: ...

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Track the daemon's state until cancelled, across restarts of the daemon."""

    async def await_configured(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Wait until a newly started daemon has loaded the configuration for these clients.

        Call this before deleting a client's kernel state, or the wait adds to the client's outage. For the
        same reason, it must not succeed while the daemon hangs.
        """

    async def check_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Check whether the daemon's current configuration accepts these clients. Changes nothing."""

    async def notice_reload(self) -> None:
        """Report `CapabilitiesChanged` now if the daemon's configuration has changed."""
        return

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]: ...

    async def activate_clients(self, clients: Sequence[ActivateIkeSa]) -> tuple[Answer, ...]: ...

    async def expect_requests(self, requests: Sequence[ExpectRequest]) -> tuple[Answer, ...]:
        """Advance the message ID expected in each client's next request. The ID never decreases."""

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        """Drop clients from the daemon without sending them a DELETE.

        The answer is ClientNotHeldError for a client that the daemon does not have, for example after it
        died. The caller must delete such a client's kernel policies.
        """

    def may_install(self, client: ClientId) -> bool:
        """Tell whether the daemon was sent an import of this client that it may carry out even after failing.

        Ask before `forget_clients`. If True, the client must stay blocked until `discard_imports` succeeds.
        """

    async def discard_imports(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        """Delete abandoned imports. Success means that the daemon will not install their SAs any more.

        SAs that a dead daemon left in the kernel are the caller's to delete.
        """

    async def discard_unknown_imports(self) -> None:
        """Delete the imports, queued or passive, of an earlier instance that were not adopted.

        Raises IkeDaemonError unless the daemon has confirmed.
        """

    async def adopt_clients(self, clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        """Resume tracking the clients that the running daemon still holds, after gossipsa has restarted.

        Return those of `clients` that it holds. The caller unblocks their traffic. A client that an earlier
        instance imported but did not activate must not be returned, because its SAs may count from zero.
        The exception is a client that `carries_traffic`: it is activated and returned.
        """

    async def keep_addresses(self, addresses: Sequence[IpAddress]) -> None:
        """Keep the daemon's pools from leasing these virtual IPs, where possible. All others may be leased.

        A newly started daemon might lease nothing until the first call. Raises IkeDaemonError.
        """

    async def rekey_child(self, client: ClientId, child: ChildSa) -> None:
        """Request a rekey of one CHILD_SA. Raises IkeDaemonError."""

    async def delete_child(self, client: ClientId, child: ChildSa) -> None:
        """Request the deletion of one CHILD_SA, with a DELETE to the client. Raises IkeDaemonError."""

    def forget_child(self, client: ClientId, child: ChildSa) -> None:
        """Report a CHILD_SA as gone that the daemon keeps only for late packets, so that it does not move."""

    async def rekey_unknown_children(self, client: ClientId) -> None:
        """Request a rekey of each CHILD_SA that the daemon has not reported. Raises IkeDaemonError."""

    async def rekey_ike_sa(self, client: ClientId) -> None:
        """Request a rekey of the client's IKE_SA. Raises IkeDaemonError."""

    async def deleting_children(self, clients: Sequence[ClientId]) -> set[ClientId]:
        """Return the clients of which the daemon is deleting a CHILD_SA. Raises IkeDaemonError."""
        return set()

    async def networks_behind(self, clients: Sequence[ClientId]) -> dict[ClientId, list[IpAddress]]:
        """Return the first address of each remote traffic selector. Raises IkeDaemonError."""
        return {}

    async def lifetimes(self) -> RekeyTimesListed:
        """Return the timers of the loaded connections."""
        return RekeyTimesListed(seconds={})

    async def compare_with_kernel(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Take a dump of the kernel's SAs, which shows outdated records and the clients that are awake."""
        return

    @property
    def counters(self) -> dict[str, int]:
        """Counts of errors and ignored messages, by name."""
        return {}

    def state_of(self, client: ClientId) -> ClientState | None:
        """Return what the daemon has last reported of a client. The core's record may be older."""
        return None

    def knows_all_clients(self) -> bool:
        """False while the daemon has clients that it has yet to report."""
        return True

    def is_imported_last(self, state: ClientState) -> bool:
        """True if activations would be slower once this client is imported."""
        return False

    def borrowed_addresses(self) -> frozenset[IpAddress]:
        """Return the remote addresses that IKE_SAs have for a moment during their activation."""
        return frozenset()

    def local_addresses(self) -> tuple[IpAddress, ...]:
        """Return the local addresses that the daemon's connections name."""
        return ()

    def ikev1_peers(self) -> tuple[Ikev1Peer, ...]:
        """Return the IKEv1 peers, for which there are no client events."""
        return ()
