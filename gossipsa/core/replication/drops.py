"""Copies of our records that gateways keep and should not: those have to drop them, and say so."""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping
from itertools import islice

from gossipsa.core.model.replication_messages import (
    CLIENTS_A_MESSAGE_MAX,
    DropRecords,
    RecordVersion,
    ReleaseRecords,
    in_parts,
)
from gossipsa.core.replication.in_flight import UNDER_WAY_MAX, InFlight
from gossipsa.identifiers import ClientId, GatewayName

DROPS_MAX = 100_000
"""At one gateway."""
_HAND_OVER_NS = 1_000_000_000
"""Within this time a new owner has copies of its own, or is found dead."""
_LEFT_NS = 10_000_000_000
"""Within this time somebody takes a client that was released, and says so."""
_REMIND_NS = 5_000_000_000
_REMINDED_NS = 60_000_000_000
"""Else whoever has an old copy is told of the release again and again, for so long: one that has not heard
of it refuses the client to every taker."""
_FEW = 32
_GATHER_NS = 100_000_000
"""Among more than a few, one that comes is told alone: all are looked at again after so long."""
_NOBODY: Mapping[ClientId, int] = {}


class Drops:
    """What each gateway is yet to drop.

    Args:
        repeat_ns: after which it is told again, unless it is slow.
    """

    def __init__(self, *, repeat_ns: int) -> None:
        self._repeat_ns = repeat_ns
        self._versions: dict[GatewayName, dict[ClientId, RecordVersion]] = {}
        self._in_flight: dict[GatewayName, InFlight] = {}
        """Of each that has to drop anything."""
        self._due_ns: int | None = None
        """None for at once, if there is anything."""
        self._told_ns = 0
        """When all were last looked at."""
        self._fresh: dict[GatewayName, dict[ClientId, None]] = {}
        """Those that came since."""
        self._absent: frozenset[GatewayName] = frozenset()
        """Those that could not be told last time."""
        self._reminded_ns: dict[GatewayName, int] = {}
        self._successors: dict[ClientId, tuple[GatewayName, int]] = {}
        """Of clients to be dropped: who owns them now, and when drops may begin."""

    def add(self, gateway: GatewayName, version: RecordVersion) -> None:
        """A gateway has to drop a record, in this version or an earlier one."""
        if gateway not in self._versions:
            self._versions[gateway] = {}
            self._in_flight[gateway] = InFlight(resend_interval_ns=self._repeat_ns)
        versions = self._versions[gateway]
        if len(versions) < DROPS_MAX:
            self._in_flight[gateway].forget(version.client)
            versions[version.client] = version
            self._fresh.setdefault(gateway, {})[version.client] = None
        self._tell_soon(len(versions))

    def cancel(self, gateway: GatewayName, client: ClientId) -> None:
        """A gateway keeps a client's record again, or has dropped it."""
        versions = self._versions.get(gateway)
        if versions is not None and versions.pop(client, None) is not None:
            self._in_flight[gateway].forget(client)
            if not versions:
                del self._versions[gateway], self._in_flight[gateway]
                self._reminded_ns.pop(gateway, None)
            self._forget_successor(client)

    def acknowledged(self, gateway: GatewayName, versions: tuple[RecordVersion, ...], *, now_ns: int) -> None:
        """A gateway has dropped these. It may have had a newer one since, and is yet to drop that."""
        for version in versions:
            wanted = self._versions.get(gateway, {}).get(version.client)
            if wanted is not None and (wanted.epoch, wanted.sequence) <= (version.epoch, version.sequence):
                self._in_flight[gateway].acknowledged(version.client, now_ns=now_ns)
                self.cancel(gateway, version.client)
        if gateway in self._versions:
            # There are more.
            is_full = len(versions) == CLIENTS_A_MESSAGE_MAX
            self._tell_soon(0 if is_full else len(self._versions[gateway]))

    def clients_at(self, gateway: GatewayName) -> tuple[ClientId, ...]:
        """Whose records a gateway is yet to drop."""
        return tuple(self._versions.get(gateway, ()))

    def count_at(self, gateway: GatewayName) -> int:
        return len(self._versions.get(gateway, ()))

    def wait_for(self, client: ClientId, successor: GatewayName, *, now_ns: int) -> None:
        """A client has a new owner: it gets a moment to have copies of its own, and as long as it does not
        live the old ones are better than none."""
        self._successors[client] = (successor, now_ns + _HAND_OVER_NS)

    def succeeded(self, client: ClientId, owner: GatewayName) -> None:
        """A client that was ours has yet another owner."""
        known = self._successors.get(client)
        if known is not None:
            self._successors[client] = (owner, known[1])

    def owned_again(self, client: ClientId) -> int:
        """A client is ours. Returns the first sequence number that no drop under way can take with it."""
        self._successors.pop(client, None)
        dropped = [versions[client] for versions in self._versions.values() if client in versions]
        return max((version.sequence + 1 for version in dropped), default=0)

    def take_due(
        self,
        live: Collection[GatewayName],
        *,
        lacking: Container[ClientId] = (),
        released: Mapping[ClientId, int] = _NOBODY,
        now_ns: int,
    ) -> list[tuple[GatewayName, DropRecords | ReleaseRecords]]:
        """What to tell gateways that live.

        Args:
            lacking: clients that have no other copy: an old one is better than none.
            released: clients that are left to whoever has a copy, and since when.
        """
        if not self._versions:
            self._due_ns = None
            self._fresh.clear()
            return []
        fresh, self._fresh = self._fresh, {}
        # Whoever is back is told at once: it would take over what others take over too.
        looks_at_all = self._due_ns is None or now_ns >= self._due_ns or not self._absent.isdisjoint(live)
        if looks_at_all:
            self._due_ns, self._told_ns = now_ns + self._repeat_ns, now_ns
            self._absent = frozenset(name for name in self._versions if name not in live)

        def is_ripe(client: ClientId) -> bool:
            return (
                client not in lacking
                and client not in released
                and self._is_handed_over(client, live, now_ns)
            )

        due: list[tuple[GatewayName, DropRecords | ReleaseRecords]] = []
        for name in tuple(self._versions if looks_at_all else fresh):
            if name in live and looks_at_all:
                left = self._take_unclaimed(name, released, now_ns)
                due += [(name, ReleaseRecords(versions=part)) for part in in_parts(left)]
            waiting = self._versions.get(name)
            if waiting is None:
                continue
            under_way = self._in_flight[name]
            if name not in live:
                under_way.clear()
                continue
            clients = under_way.lost(now_ns=now_ns) if looks_at_all else []
            untold = (
                client
                for client in (waiting if looks_at_all else fresh[name])
                if client in waiting and client not in under_way and is_ripe(client)
            )
            clients += islice(untold, CLIENTS_A_MESSAGE_MAX if len(under_way) < UNDER_WAY_MAX else 0)
            versions = []
            for client in clients:
                if is_ripe(client):
                    under_way.sent(client, now_ns=now_ns)
                    versions.append(waiting[client])
                else:
                    under_way.forget(client)
            due += [(name, DropRecords(versions=part)) for part in in_parts(versions)]
        return due

    def _take_unclaimed(
        self, gateway: GatewayName, released: Mapping[ClientId, int], now_ns: int
    ) -> tuple[RecordVersion, ...]:
        """Released clients for which whoever had a newer copy has not come."""
        if not released or now_ns < self._reminded_ns.get(gateway, now_ns - _REMIND_NS) + _REMIND_NS:
            return ()
        left = tuple(
            version
            for version in self._versions[gateway].values()
            if now_ns - released.get(version.client, now_ns) >= _LEFT_NS
        )
        # mark: released-client-left-to-copy
        if left:
            # mark: release-reminder-sent
            self._reminded_ns[gateway] = now_ns
        for version in left:
            if now_ns - released[version.client] >= _REMINDED_NS:
                self.cancel(gateway, version.client)
        return left

    def next_deadline_ns(self) -> int | None:
        return self._due_ns

    def _tell_soon(self, waiting: int) -> None:
        if waiting <= _FEW:
            self._due_ns = None
        elif self._due_ns is not None:
            self._due_ns = min(self._due_ns, self._told_ns + _GATHER_NS)

    def _is_handed_over(self, client: ClientId, live: Collection[GatewayName], now_ns: int) -> bool:
        """False for a drop that waits for the new owner."""
        successor, due_ns = self._successors.get(client, (None, 0))
        return successor is None or (now_ns >= due_ns and successor in live)

    def _forget_successor(self, client: ClientId) -> None:
        """If nobody has to drop the client any more."""
        if client in self._successors and not any(client in each for each in self._versions.values()):
            del self._successors[client]
