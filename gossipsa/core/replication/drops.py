"""Asks gateways to drop copies of our records that they should no longer hold, until they acknowledge."""

from collections.abc import Collection, Container, Mapping
from itertools import islice

from gossipsa.core.model.replication_messages import (
    CLIENTS_A_MESSAGE_MAX,
    DropRecords,
    RecordVersion,
    ReleaseRecords,
    in_parts,
)
from gossipsa.core.replication.in_flight import IN_FLIGHT_MAX, InFlight
from gossipsa.identifiers import ClientId, GatewayName

DROPS_MAX = 100_000
"""Limit on pending drops per gateway."""
_NEW_OWNER_WAIT_NS = 1_000_000_000
"""Time within which a new owner has either replicated the record or been declared dead."""
_LEFT_NS = 10_000_000_000
"""Time within which a standby normally takes over a released client and announces it."""
_REMIND_NS = 5_000_000_000
_REMINDED_NS = 60_000_000_000
"""How long the release of an unclaimed client is repeated to gateways with an old copy. A gateway that missed
the release would reject every claim of the client.
"""
_FEW = 32
_GATHER_NS = 100_000_000
"""With more than _FEW drops pending, a new drop is sent alone and the full scan waits up to this long."""
_NO_CLIENTS: Mapping[ClientId, int] = {}


class Drops:
    """The pending drops of each gateway.

    Args:
        repeat_ns: retransmission interval. It grows for a slow gateway.
    """

    def __init__(self, *, repeat_ns: int) -> None:
        self._repeat_ns = repeat_ns
        self._versions: dict[GatewayName, dict[ClientId, RecordVersion]] = {}
        self._in_flight: dict[GatewayName, InFlight] = {}
        """Has an entry for each gateway with pending drops."""
        self._due_ns: int | None = None
        """When the next full scan is due. None means at once, if any drop is pending."""
        self._scanned_ns = 0
        """When the last full scan ran."""
        self._fresh: dict[GatewayName, dict[ClientId, None]] = {}
        """Drops added since the last call of `take_due`."""
        self._absent: frozenset[GatewayName] = frozenset()
        """Gateways with pending drops that were not alive at the last full scan."""
        self._reminded_ns: dict[GatewayName, int] = {}
        self._successors: dict[ClientId, tuple[GatewayName, int]] = {}
        """For clients with a pending drop: the new owner, and the earliest time to send the drop."""

    def add(self, gateway: GatewayName, version: RecordVersion) -> None:
        """Ask a gateway to drop a record in this or an earlier version."""
        if gateway not in self._versions:
            self._versions[gateway] = {}
            self._in_flight[gateway] = InFlight(resend_interval_ns=self._repeat_ns)
        versions = self._versions[gateway]
        if len(versions) < DROPS_MAX:
            self._in_flight[gateway].forget(version.client)
            versions[version.client] = version
            self._fresh.setdefault(gateway, {})[version.client] = None
        self._schedule_scan(len(versions))

    def cancel(self, gateway: GatewayName, client: ClientId) -> None:
        """Cancel a pending drop, because the gateway is a replica again or has dropped the record."""
        versions = self._versions.get(gateway)
        if versions is not None and versions.pop(client, None) is not None:
            self._in_flight[gateway].forget(client)
            if not versions:
                del self._versions[gateway], self._in_flight[gateway]
                self._reminded_ns.pop(gateway, None)
            self._forget_successor(client)

    def acknowledged(self, gateway: GatewayName, versions: tuple[RecordVersion, ...], *, now_ns: int) -> None:
        """Complete the acknowledged drops. A pending drop of a newer version remains."""
        for version in versions:
            wanted = self._versions.get(gateway, {}).get(version.client)
            if wanted is not None and (wanted.epoch, wanted.sequence) <= (version.epoch, version.sequence):
                self._in_flight[gateway].acknowledged(version.client, now_ns=now_ns)
                self.cancel(gateway, version.client)
        if gateway in self._versions:
            # More drops are pending. After a full message, send the next one at once.
            is_full = len(versions) == CLIENTS_A_MESSAGE_MAX
            self._schedule_scan(0 if is_full else len(self._versions[gateway]))

    def clients_at(self, gateway: GatewayName) -> tuple[ClientId, ...]:
        """Return the clients whose records a gateway has yet to drop."""
        return tuple(self._versions.get(gateway, ()))

    def count_at(self, gateway: GatewayName) -> int:
        return len(self._versions.get(gateway, ()))

    def wait_for(self, client: ClientId, successor: GatewayName, *, now_ns: int) -> None:
        """Delay a client's drops so that its new owner can replicate first.

        The drops also wait while the new owner is not alive, because old copies are better than none.
        """
        self._successors[client] = (successor, now_ns + _NEW_OWNER_WAIT_NS)

    def succeeded(self, client: ClientId, owner: GatewayName) -> None:
        """Note that a former client of ours has changed owner again."""
        known = self._successors.get(client)
        if known is not None:
            self._successors[client] = (owner, known[1])

    def owned_again(self, client: ClientId) -> int:
        """Note that we own a client again. Return the lowest record sequence that no pending drop covers."""
        self._successors.pop(client, None)
        dropped = [versions[client] for versions in self._versions.values() if client in versions]
        return max((version.sequence + 1 for version in dropped), default=0)

    def take_due(
        self,
        live: Collection[GatewayName],
        *,
        lacking: Container[ClientId] = (),
        released: Mapping[ClientId, int] = _NO_CLIENTS,
        now_ns: int,
    ) -> list[tuple[GatewayName, DropRecords | ReleaseRecords]]:
        """Return the drops and repeated releases to send to live gateways now.

        Args:
            lacking: clients without a current copy. Their old copies are kept.
            released: clients that were released to their replicas, with the time of release.
        """
        if not self._versions:
            self._due_ns = None
            self._fresh.clear()
            return []
        fresh, self._fresh = self._fresh, {}
        # Scan at once if a gateway has returned: with stale copies it would duplicate others' takeovers.
        looks_at_all = self._due_ns is None or now_ns >= self._due_ns or not self._absent.isdisjoint(live)
        if looks_at_all:
            self._due_ns, self._scanned_ns = now_ns + self._repeat_ns, now_ns
            self._absent = frozenset(name for name in self._versions if name not in live)

        def is_ripe(client: ClientId) -> bool:
            return client not in lacking and client not in released and self._may_drop(client, live, now_ns)

        due: list[tuple[GatewayName, DropRecords | ReleaseRecords]] = []
        for name in tuple(self._versions if looks_at_all else fresh):
            if name in live and looks_at_all:
                left = self._take_unclaimed(name, released, now_ns)
                due += [(name, ReleaseRecords(versions=part)) for part in in_parts(left)]
            waiting = self._versions.get(name)
            if waiting is None:
                continue
            in_flight = self._in_flight[name]
            if name not in live:
                in_flight.clear()
                continue
            clients = in_flight.lost(now_ns=now_ns) if looks_at_all else []
            untold = (
                client
                for client in (waiting if looks_at_all else fresh[name])
                if client in waiting and client not in in_flight and is_ripe(client)
            )
            clients += islice(untold, CLIENTS_A_MESSAGE_MAX if len(in_flight) < IN_FLIGHT_MAX else 0)
            versions = []
            for client in clients:
                if is_ripe(client):
                    in_flight.sent(client, now_ns=now_ns)
                    versions.append(waiting[client])
                else:
                    in_flight.forget(client)
            due += [(name, DropRecords(versions=part)) for part in in_parts(versions)]
        return due

    def _take_unclaimed(
        self, gateway: GatewayName, released: Mapping[ClientId, int], now_ns: int
    ) -> tuple[RecordVersion, ...]:
        """Return the released clients that no standby has claimed in time, if a reminder is due."""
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

    def _schedule_scan(self, waiting: int) -> None:
        if waiting <= _FEW:
            self._due_ns = None
        elif self._due_ns is not None:
            self._due_ns = min(self._due_ns, self._scanned_ns + _GATHER_NS)

    def _may_drop(self, client: ClientId, live: Collection[GatewayName], now_ns: int) -> bool:
        """Return False while a client's drop must wait for the new owner."""
        successor, due_ns = self._successors.get(client, (None, 0))
        return successor is None or (now_ns >= due_ns and successor in live)

    def _forget_successor(self, client: ClientId) -> None:
        """Forget a client's new owner once no drop of the client is pending."""
        if client in self._successors and not any(client in each for each in self._versions.values()):
            del self._successors[client]
