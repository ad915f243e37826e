"""Cancels a standby's attempts to connect, and brings tunnels up on the holder of their service address.

The holder looks after a tunnel from the arrival of the address, or the start of charon, until the tunnel is
up. It then leaves it to charon's own actions, so that `swanctl --terminate` keeps its meaning.
It also restarts the attempts that a takeover has ended, whatever their address.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.files.charon_configuration import is_own_address, read_charon_configuration
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection, ListedIkeSa
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.core.failover.state.states import State
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.inputs import CapabilitiesChanged, IkeDaemonStarted, TrapsConfigured
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.initiation.plan import is_unanswered, plan_for
from gossipsa.daemon.features.initiation.tunnels import Tunnel, tunnels_of
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState, IkeSpis

logger = logging.getLogger(__name__)

_TICK_S = 0.25
_POLL_S = 2.0
"""How often charon is asked about attempts in progress. It reports neither their start nor their failure."""
_RETRY_S = (2.0, 5.0, 15.0, 60.0, 60.0)
"""The least time from each initiation to the next. Within each, charon applies `keyingtries`."""
_TAKEOVER_S = 5.0
"""How long a takeover may keep failing before a new handshake replaces it."""
_SILENT_S = 15.0
"""A peer that we dial does not sleep. If it has not confirmed this gateway by then, it is dialled again."""
_ARRIVING_MAX = 256
"""While more clients await their takeover, their copies are not unpacked, and no tunnel is initiated."""
_TRAPS_S, _TRAPS_POLL_S = 0.5, 0.01
"""How long an arriving address waits for the SAs of tunnels with trap policies."""
_UNINSTALLED = (None, State.WAITING, State.CLAIMING, State.QUEUED, State.INSTALLING)
_LINGER_S = 10.0
"""How long the policies of an IKEv1 SA catch the traffic that routers still send after the address left."""


@dataclass(slots=True)
class _Progress:
    """The holder's work on one tunnel."""

    began_s: float
    is_arrival: bool
    """True until the SAs from before the address's arrival have been removed."""
    due_s: float = 0.0
    initiations: int = 0
    is_done: bool = False


class Initiator:
    """Runs the start actions of tunnels whose local address is a service address."""

    def __init__(
        self,
        charon: Charon,
        settings: CharonSettings,
        service: AddressSettings,
        inspection: Inspection,
        tell: Callable[[TrapsConfigured], Awaitable[None]] | None = None,
    ) -> None:
        self._tell = tell
        self._charon = charon
        self._service = service
        self._inspection = inspection
        # A connection of its own, so that no takeover waits for it.
        self._commands = ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)
        self._listing = CharonListing(self._commands, listing_sas_max=0)
        self._reconfigured = trio.Event()
        self._tunnels: dict[IpAddress | None, list[Tunnel]] = {}
        """By service address. Those without one are never initiated, but are rid of duplicates too."""
        self._actions: dict[str, Tunnel] = {}
        """By connection, the tunnels as they are configured."""
        self._held: set[IpAddress] = set()
        self._progress: dict[str, _Progress] = {}
        self._used: dict[str, set[str]] = {}
        """By connection, the children that were seen up on any gateway, or that charon tried to bring up."""
        self._restored: set[ClientId] = set()
        """The clients that outlived the previous charon."""
        self._left_behind: dict[IkeSpis, float] = {}
        """Since when each IKEv1 SA's address has been on another gateway."""
        self._poll_s = 0.0

    def follow(self, event: IkeDaemonEvent) -> None:
        """Take an event of charon. Never blocks."""
        if isinstance(event, IkeDaemonStarted) and not event.resumed:
            self._restored = {record.client for record in self._inspection.owned_records()}
            self._progress.clear()
        if isinstance(event, IkeDaemonStarted | CapabilitiesChanged):
            self._reconfigured.set()

    def note(self, state: ClientState) -> None:
        """Learn from an owned client or a copy which children are in use. Never blocks."""
        self._used.setdefault(state.ike_sa.connection, set()).update(child.name for child in state.children)

    async def before_arrival(self, address: IpAddress) -> None:
        """Wait briefly for SAs without which the address's traffic would hit a trap and cause a handshake."""
        trapped = {each.connection for each in self._tunnels.get(address, ()) if each.has_trap}
        copies = self._inspection.copies_at(address) if trapped and address not in self._held else []
        if len(copies) > _ARRIVING_MAX:
            return
        with trio.move_on_after(_TRAPS_S):
            for client, copy in copies:
                if not copy.obstacle and copy.unpack().state.ike_sa.connection in trapped:
                    while self._inspection.takeover_state(client) in _UNINSTALLED:  # noqa: ASYNC110 - no event
                        await trio.sleep(_TRAPS_POLL_S)

    async def run(self) -> None:
        """Work until cancelled. On a gateway without site-to-site connections, this only sleeps."""
        with closing(self._commands):
            while True:
                if not any(each.has_peer for each in self._charon.connections().values()):
                    await self._reconfigured.wait()
                # charon's absence is reported elsewhere.
                with suppress(IkeDaemonError):
                    await self._tick()
                await trio.sleep(_TICK_S)

    async def _tick(self) -> None:
        holders, now_s = self._inspection.address_holders(), trio.current_time()
        held = {address for address, name in holders.items() if name == self._inspection.name}
        arrived, self._held = held - self._held, held
        # A changed `start_action` causes no event, so the files are also read when an address arrives.
        if arrived or self._reconfigured.is_set():
            await self._read_tunnels()
        for tunnel in (each for address in arrived for each in self._tunnels.get(address, ())):
            self._progress[tunnel.connection] = _Progress(now_s, is_arrival=True)
        await self._restart_interrupted()
        elsewhere = self._tunnels.keys() & holders.keys() - held
        self._left_behind = {
            peer.spis: self._left_behind.get(peer.spis, now_s)
            for peer in self._charon.ikev1_peers()
            if peer.local in elsewhere or peer.spis in self._left_behind
        }
        if is_poll_due := now_s >= self._poll_s:
            self._poll_s = now_s + _POLL_S
        for address, tunnels in self._tunnels.items():
            if address is None or address in held:
                await self._hold(address, tunnels)
            elif is_poll_due:
                await self._stand_by(address, tunnels)

    async def _read_tunnels(self) -> None:
        self._reconfigured = trio.Event()
        tunnels: dict[IpAddress | None, list[Tunnel]] = {}
        loaded, actions = self._charon.connections(), {}
        if any(each.has_peer for each in loaded.values()):
            for tunnel in tunnels_of(await trio.to_thread.run_sync(read_charon_configuration), loaded):
                actions[tunnel.connection] = tunnel
                if tunnel.address and self._service.can_hold(tunnel.address):
                    tunnels.setdefault(tunnel.address, []).append(tunnel)
                else:
                    tunnels.setdefault(None, []).append(Tunnel(connection=tunnel.connection, address=None))
        self._tunnels, self._actions = tunnels, actions
        if self._tell is not None:
            trapped = (at for at, there in tunnels.items() if at and any(each.has_trap for each in there))
            await self._tell(TrapsConfigured(addresses=frozenset(trapped)))

    async def _restart_interrupted(self) -> None:
        """Initiate again what a takeover has ended. VICI does not say for which children an attempt was."""
        interrupted = self._charon.follower.session.logins.interrupted
        while interrupted:
            # The takeover holds the lock until the attempts are gone.
            async with self._charon.changing:
                name = interrupted.pop()
            tunnel = self._actions.get(name) or Tunnel(connection=name, address=None)
            children = self._charon.connections().get(name, ListedConnection()).children
            wanted = tunnel.started or tunnel.resumed
            if tunnel.address and self._service.can_hold(tunnel.address):
                # Only the holder initiates, and only if no takeover brings the tunnel.
                self._used.setdefault(name, set()).update(wanted)
                self._progress.pop(name, None)
                continue
            wanted = wanted or frozenset(it for it in children if children[it].mode not in ("PASS", "DROP"))
            plan = plan_for(wanted, await self._sas_of(tunnel), owned=set(), imported=())
            await self._initiate(tunnel, plan.initiate)

    async def _stand_by(self, address: IpAddress, tunnels: Sequence[Tunnel]) -> None:
        if self._left_behind or await self._listing.half_open_count():
            for tunnel in tunnels:
                # The address may be just arriving, or be managed by another program.
                if not is_own_address(str(address)):
                    await self._clear(tunnel, left_before_s=trio.current_time() - _LINGER_S)

    async def _clear(self, tunnel: Tunnel, *, left_before_s: float) -> None:
        """Remove the attempts that charon made without the address, and IKEv1 SAs that it left behind."""
        for sa in await self._sas_of(tunnel):
            is_stale = sa.spis in self._left_behind and self._left_behind[sa.spis] <= left_before_s
            if (is_stale or is_unanswered(sa)) and sa.local and sa.local.address == tunnel.address:
                # VICI does not say for which child an attempt is.
                names = [child.name for child in sa.children] or tunnel.started or tunnel.resumed
                await self._terminate(sa, names, f"this gateway did not hold {tunnel.address}")

    async def _hold(self, address: IpAddress | None, tunnels: Sequence[Tunnel]) -> None:
        now_s = trio.current_time()
        due = []
        for tunnel in tunnels:
            progress = self._progress.setdefault(tunnel.connection, _Progress(now_s, is_arrival=False))
            if progress.is_arrival and (self._left_behind or await self._listing.half_open_count()):
                await self._clear(tunnel, left_before_s=now_s)
            progress.is_arrival = False
            if not progress.is_done and progress.due_s <= now_s:
                due.append((tunnel, progress))
        if not due or not self._inspection.has_settled:
            return
        # Copies and owned clients are read without a checkpoint, so a client cannot slip between the two.
        arriving = self._arriving(address, is_patient=any(now_s < it.began_s + _TAKEOVER_S for _, it in due))
        owned: dict[str, list[ClientRecord]] = {}
        for record in self._inspection.owned_records() if arriving is not None else ():
            owned.setdefault(record.state.ike_sa.connection, []).append(record)
        for tunnel, progress in due:
            progress.due_s = now_s + min(_POLL_S, (now_s - progress.began_s) / 4)
            if arriving is not None and tunnel.connection not in arriving:
                await self._advance(tunnel, progress, owned.get(tunnel.connection, ()))

    def _arriving(self, address: IpAddress | None, *, is_patient: bool) -> set[str] | None:
        """Return the connections for which a takeover may yet succeed; None if there are too many to tell."""
        copies = [
            copy
            for client, copy in (self._inspection.copies_at(address) if address else ())
            if not copy.obstacle and (is_patient or self._inspection.takeover_state(client) is not State.HELD)
        ]
        if len(copies) > _ARRIVING_MAX:
            return None
        return {copy.unpack().state.ike_sa.connection for copy in copies}

    async def _advance(self, tunnel: Tunnel, progress: _Progress, owned: Sequence[ClientRecord]) -> None:
        name = tunnel.connection
        wanted = tunnel.started | tunnel.resumed.intersection(self._used.get(name, ()))
        sas = await self._sas_of(tunnel)
        plan = plan_for(
            wanted,
            sas,
            owned={record.state.ike_sa.spis for record in owned},
            imported={
                it.state.ike_sa.spis for it in owned if it.former_owners or it.client in self._restored
            },
        )
        for sa in plan.terminate:
            await self._terminate(sa, (child.name for child in sa.children), "charon has connected again")
        silent = {record.state.ike_sa.spis for record in owned if record.presumed is not None}
        if wanted and silent:
            # charon would send a new CHILD_SA's request on the IKE_SA that the peer has lost.
            for sa in sas if trio.current_time() >= progress.began_s + _SILENT_S else ():
                if sa.spis in silent:
                    await self._terminate(sa, (), "its peer has not answered since the address moved")
        elif not plan.initiate:
            progress.is_done = not (plan.wait or plan.terminate)
        elif progress.initiations < len(_RETRY_S):
            await self._initiate(tunnel, plan.initiate)
            progress.due_s = trio.current_time() + _RETRY_S[progress.initiations]
            progress.initiations += 1
        else:
            progress.is_done = True
            logger.warning(
                "connection %s did not come up in %d attempts; see charon's log for the cause, and then run "
                "`swanctl --initiate --ike %s --child %s`",
                name,
                progress.initiations,
                name,
                plan.initiate[0],
            )

    async def _sas_of(self, tunnel: Tunnel) -> list[ListedIkeSa]:
        return list((await self._listing.ike_sas(connection=tunnel.connection)).values())

    async def _initiate(self, tunnel: Tunnel, children: Iterable[str]) -> None:
        for child in children:
            source = f" from {tunnel.address}" if tunnel.address else ""
            logger.info("initiating child %s of connection %s%s", child, tunnel.connection, source)
            # An activation destroys the half-open IKE_SAs that it has not seen beforehand.
            async with self._charon.changing:
                # charon carries on with a slow DNS lookup. A refused child stays missing, and is tried again.
                with trio.move_on_after(_TICK_S), suppress(CharonRefusedError):
                    await self._commands.request(
                        "initiate", {"ike": tunnel.connection, "child": child, "timeout": "-1"}
                    )

    async def _terminate(self, sa: ListedIkeSa, children: Iterable[str], why: str) -> None:
        """End an IKE_SA without its close action, and remember that its children are wanted."""
        logger.info("terminating IKE_SA %s[%s]: %s", sa.connection, sa.unique_id, why)
        self._used.setdefault(sa.connection, set()).update(children)
        self._charon.intend((sa.spis,), EndReason.RECONNECTING)
        with suppress(CharonRefusedError):  # It has ended by itself.
            await self._commands.request(
                "terminate", {"ike-id": sa.unique_id, "force": "yes", "timeout": "-1"}
            )
