"""Reserves virtual IPs in the pools of charon's ha plugin (charon.plugins.ha.pools).

Such a pool is a bitmap in charon's memory. It leases only addresses of active segments, and after a start no
segment is active: the pool is closed until gossipsa, or the plugin's watchdog, opens it. An IKE_UPDATE marks
the virtual IPs that it names, in all pools of its connection. Deleting an IKE_SA clears the marks of the
addresses that it has at that moment, but not of those that it had before. So a short-lived passive IKE_SA can
set marks permanently, or clear them.

Source: strongSwan, src/libcharon/plugins/ha/ha_attribute.c and ha_dispatcher.c, src/libcharon/sa/ike_sa.c
(clear_virtual_ips, destroy).
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession
from gossipsa.backends.strongswan.files.charon_configuration import Source, read_charon_configuration
from gossipsa.backends.strongswan.files.pool_listing import list_pools
from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, IkeId, encode_in_each
from gossipsa.backends.strongswan.ha.lease_messages import (
    marking_messages,
    unmarking_messages,
    with_addresses,
)
from gossipsa.backends.strongswan.importing.import_plan import with_barrier
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S
from gossipsa.backends.strongswan.vici.sa_listing import PASSIVE
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import IpAddress, IpNetwork
from gossipsa.ipsec.security_association import ClientState

KEPT_S = 30.0
"""How long an address stays reserved after it was last wanted. Covers a restart of its client's owner."""
HALF_OPEN_WAIT_S = POOL_FALLBACK_S / 2
"""How long after charon's start an unfinished IKE_SA may keep its segment closed."""
_MARK_AGAIN_S = 50.0
_AT_ONCE = 1_024
_RETRY_S = 0.25
_BUSY_SHARE = 0.1
"""The share of time that retries may take: they list all IKE_SAs, and imports wait meanwhile."""
_CONNECTIONS_POLL_S = 0.1


class _Files(NamedTuple):
    """What charon's files say about its connections. VICI does not list a connection's pools."""

    pool_users: frozenset[str]
    without_pools: frozenset[str]


@dataclass(slots=True, kw_only=True)
class _Marks:
    """What one session has told charon."""

    session: CharonSession
    files: _Files
    marked: set[IpAddress] = field(default_factory=set)
    all_marked_s: float = -math.inf
    connections: set[str] = field(default_factory=set)
    """The connections that charon had when the marks were set."""

    def with_pools(self, connections: Iterable[str]) -> list[str]:
        """Return the connections that may have a pool, sorted."""
        return sorted(set(connections) - self.files.without_pools)


class AddressPools:
    """The reservations in charon's pools, across restarts of charon.

    Args:
        networks: the networks of the pools. Without any, this class does nothing.
        connections_wait_s: how long a charon that has just started may take to load its connections.
    """

    def __init__(
        self, follower: CharonFollower, networks: Sequence[IpNetwork], *, connections_wait_s: float = 5.0
    ) -> None:
        self._follower = follower
        self._networks = networks
        self._connections_wait_s = connections_wait_s
        self._wanted: list[IpAddress] = []
        self._kept_s: dict[IpAddress, float] = {}
        """The reserved addresses, and when each was last wanted. Survives a restart of charon."""
        self._charon: _Marks | None = None
        """The state of the charon for which `keep` was last called."""

    async def keep(self, addresses: Sequence[IpAddress]) -> None:
        """Reserve these addresses, release others after `KEPT_S`, and open the pools.

        Raises:
            CharonUnavailableError: charon is not running, or does not read its HA socket.
        """
        if not self._networks:
            return
        wanted: list[IpAddress] = []
        async for some in in_turns(addresses, _AT_ONCE):
            wanted += filter(self._has, some)
        # The grace period of an address starts when it is no longer wanted.
        self._kept_s.update(dict.fromkeys(self._wanted, trio.current_time()))
        self._wanted = wanted
        session = self._follower.session
        marks = self._charon
        if marks is None or marks.session is not session:
            marks = _Marks(session=session, files=await _read_files())
            await self._await_connections(marks)
            self._charon = marks
        await self._update(marks)

    async def run(self) -> None:
        """Until cancelled: open the segments that `keep` had to leave closed, and follow new connections."""
        while self._networks:
            await trio.sleep(_RETRY_S)
            marks = self._charon
            if marks is None or not self._follower.is_up or marks.session is not self._follower.session:
                continue
            now_s = trio.current_time()
            is_closed = len(marks.session.open_segments) < self._follower.segment_count
            is_early = now_s - marks.session.began_s < 2 * POOL_FALLBACK_S
            if (is_closed and is_early) or not set(marks.session.connections or ()) <= marks.connections:
                with suppress(IkeDaemonError):
                    await self._update(marks)
                await trio.sleep((trio.current_time() - now_s) / _BUSY_SHARE)

    async def before_activation(self) -> None:
        """Restore the reservations in a restarted charon, because an activation opens part of each pool.

        The caller holds `changing`. Raises CharonUnavailableError.
        """
        session = self._follower.session
        if self._charon is not None and self._charon.session is not session:
            connections = session.connections or await session.listing.connections()
            await self._mark(session, self._charon.with_pools(connections), [*self._kept_s, *self._wanted])

    def leave_marked(self, state: ClientState) -> Iterator[HaMessage]:
        """The message that keeps a client's virtual IPs, if any, reserved when its IKE_SA is deleted."""
        addresses = state.ike_sa.virtual_addresses
        marked = [address for address in addresses if self._has(address)]
        if marked:
            self._kept_s.update(dict.fromkeys(marked, trio.current_time()))
            others = [each for each in addresses if each not in marked]
            ike_id = IkeId(version=2, spis=state.ike_sa.spis, we_initiated=state.ike_sa.we_initiated)
            yield with_addresses(ike_id, others)

    async def _update(self, marks: _Marks) -> None:
        session = marks.session
        loaded = set(await session.listing.connections())
        async with self._follower.changing:
            if session is not self._follower.session:
                raise CharonUnavailableError("charon restarted while its pools were being updated")
            now_s = trio.current_time()
            self._kept_s.update(dict.fromkeys(self._wanted, now_s))
            free = self._no_longer_wanted(now_s)
            # charon clears a mark when it deletes any IKE_SA with that address, such as a failed import.
            if not loaded <= marks.connections or now_s - marks.all_marked_s >= _MARK_AGAIN_S:
                marks.marked.clear()
                marks.all_marked_s = now_s
            fresh = [address for address in self._kept_s if address not in marks.marked]
            connections = marks.with_pools(loaded)
            await self._mark(session, connections, fresh)
            marks.marked = set(self._kept_s)
            marks.connections = loaded | set(session.connections or ())
            for connection in connections:
                # Never repeated: the address may have been leased in between.
                await self._follower.sender.send(
                    encode_in_each(unmarking_messages(connection, free), session.wire_formats)
                )
            await self._open(marks)

    async def _mark(
        self, session: CharonSession, connections: Iterable[str], addresses: list[IpAddress]
    ) -> None:
        for connection in connections:
            async for some in in_turns(addresses, _AT_ONCE):
                await self._follower.sender.send_until_read(
                    encode_in_each(marking_messages(connection, some), session.wire_formats)
                )

    def _no_longer_wanted(self, now_s: float) -> list[IpAddress]:
        """The addresses to release. The mark of a client that charon serves is left to charon."""
        wanted = set(self._wanted)
        free = [
            each for each, last_s in self._kept_s.items() if now_s - last_s >= KEPT_S and each not in wanted
        ]
        for address in free:
            del self._kept_s[address]
        if free:
            self._follower.read_messages()
        return [address for address in free if not self._follower.table.by_address.of(address.packed)]

    def _has(self, address: IpAddress) -> bool:
        return any(address in network for network in self._networks)

    async def _await_connections(self, marks: _Marks) -> None:
        """Wait for charon's connections: a pool can be marked only through a connection that uses it."""
        before: set[str] = set()
        while True:
            listed = await marks.session.listing.connections()
            # charon lists a `conn` of ipsec.conf as a child of an earlier one with the same IKE settings.
            loaded = {*listed, *(child for each in listed.values() for child in each.children)}
            is_late = trio.current_time() - marks.session.began_s >= self._connections_wait_s
            if loaded and loaded == before and (is_late or marks.files.pool_users <= loaded):
                return
            before = loaded
            await trio.sleep(_CONNECTIONS_POLL_S)

    async def _open(self, marks: _Marks) -> None:
        """Activate the closed segments, except those in which that would harm an IKE_SA.

        An activation also activates passive IKE_SAs, and may destroy unfinished logins.
        """
        session, count = marks.session, self._follower.segment_count
        closed = set(range(1, count + 1)) - marks.session.open_segments
        if not closed:
            return
        for sa in (await session.listing.ike_sas()).values():
            if sa.state == PASSIVE and sa.remote and count > 1:
                closed.discard(segment_of(sa.remote.address, segment_count=count))
        # The watchdog is about to activate the segments, which would be worse than ending their logins.
        is_overdue = trio.current_time() - session.began_s >= HALF_OPEN_WAIT_S
        async with session.logins.free_of_logins(closed, count, by_force=is_overdue) as free:
            messages = [HaMessage(MessageType.SEGMENT_DROP, ((Attribute.SEGMENT, each),)) for each in free]
            datagrams = encode_in_each(with_barrier(messages), session.wire_formats)
            await self._follower.sender.send_until_read(datagrams)
        session.open_segments.update(free)


async def _read_files() -> _Files:
    files = await trio.to_thread.run_sync(read_charon_configuration)
    users = {name for pool in list_pools(files) if pool.source is Source.HA for name in pool.connections}
    without = {name for name, connection in files.connections.items() if not connection.pools}
    return _Files(pool_users=frozenset(users), without_pools=frozenset(without))
