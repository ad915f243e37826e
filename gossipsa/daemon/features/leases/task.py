"""Watches charon's pools, and with `ike.reserve_leases` runs their keepers and the gate."""

import logging
import math
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from itertools import takewhile
from random import SystemRandom

import trio
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.exporting.follower import CharonSession
from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.backends.strongswan.pools.placeholders import placeholder_obstacle
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S, CharonSettings
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
)
from gossipsa.daemon.features.leases.duplicates import Duplicates
from gossipsa.daemon.features.leases.exchange import MESSAGES
from gossipsa.daemon.features.leases.host import LeaseHost
from gossipsa.daemon.features.leases.ledger import WINDOW
from gossipsa.daemon.features.leases.plan import Plan
from gossipsa.daemon.features.leases.survey import range_of
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import IpAddress
from gossipsa.status import GatewayStatus, PoolStatus

logger = logging.getLogger(__name__)

_ROUND_S, _WATCH_S, _URGENT_S = 1.0, 5.0, 0.1
_CLIENTS_A_SECOND = 2_000
"""With more, rounds are further apart."""
_RETRY_MAX_S, _FINISH_S = 30.0, 3.0
_FAILURES_REPORTED = 3
"""A reload of charon can make a single round fail."""
_HEARING_S = 1.5
"""How long a daemon that has started waits for further gateways."""
_AWAITED_S, _PATIENCE_S = 2.0, 60.0
"""How long logins wait for another gateway before the status says so, and before a charon without a free
address refuses them. The gate also delays clients that need no address."""
_STARVED_S, _STALLED_S = 10.0, 60.0
"""How long the holder may lack free addresses, and how long a round may take, before the status says so."""


class LeasesTask(Task):
    def __init__(self, daemon: Daemon, charon: Charon, settings: CharonSettings) -> None:
        super().__init__()
        self._daemon, self._charon, self._settings = daemon, charon, settings
        self._host = charon.leases = LeaseHost(daemon, charon.follower, settings)
        self.topics[MESSAGES] = self._host.exchange.hear
        self._wake, self._in_round = trio.Event(), trio.Semaphore(1)
        self._settled_s, self._empty_s = math.inf, -math.inf
        self._is_ready = bool(self._host.keepers)
        """The running charon may take new clients."""
        self._has_seen_charon = self._knows_pools = False
        self._is_first_restart = False
        """charon has stopped before any pool had a keeper, as when a joining gateway loads the ha plugin."""
        self._failures, self._failure = 0, ""
        self._used: dict[str, int] = {}
        self._exposed_s: dict[str, float] = {}
        self._starved_s: dict[str, float] = {}
        self._round_began_s = math.inf
        self._round_ended = trio.Event()
        self._waiting_s: dict[str, float] = {}
        """The pools whose logins wait for another gateway's answer."""
        self._duplicates = Duplicates(daemon, charon, self._host)
        self._host.exchange.on_urgency = lambda: self._wake.set()  # noqa: PLW0108 - the event is replaced

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._host.exchange.answer)
        nursery.start_soon(self._store)
        if self._settings.reserve_leases:
            nursery.start_soon(self._keep)
            nursery.start_soon(partial(self._host.absences.watch, is_needed=self._has_pools))
        else:
            self._host.gate.is_needed = False
            nursery.start_soon(self._watch)

    def _has_pools(self) -> bool:
        return self._host.gate.is_needed or self._host.survey.expects_pools or not self._knows_pools

    async def before_stop(self) -> None:
        if self._daemon.is_being_removed():
            await self._host.exchange.announce_removal(self._host.live_peers())

    async def finish(self) -> None:
        if self._settings.reserve_leases:
            # In the middle of a round, the gate may be closed and the pool empty. No further one begins.
            with trio.move_on_after(_FINISH_S):
                await self._in_round.acquire()
            await self._host.save()

    def follow(self, event: IkeDaemonEvent) -> None:
        match event:
            case ClientChanged(client=client, state=state) if self._host.note(client, state):
                self._duplicates.connected(client)
            case ClientDeleted(client=client) if self._duplicates.deleted(client):
                pass
            case IkeDaemonStarted():
                self._has_seen_charon = True
                self._notice_restart()
            case IkeDaemonStopped():
                self._is_first_restart = self._has_seen_charon and not self._knows_pools
            case CapabilitiesChanged():
                pass
            case _:
                return
        self._wake.set()

    async def before_addresses(self, addresses: list[IpAddress]) -> None:
        if any(each.is_unprepared() for each in self._host.keepers.values()):
            await self._host.delay_new_clients()
        self._wake.set()

    def _notice_restart(self) -> None:
        if self._host.charon_started():
            self._is_ready, self._failures, self._starved_s, self._waiting_s = False, 0, {}, {}
            self._duplicates.forget()
            self._host.gate.forget()

    async def _pause(self, seconds: float) -> None:
        await trio.sleep(_URGENT_S * max(1, sum(self._used.values()) / _CLIENTS_A_SECOND))
        with trio.move_on_after(seconds):
            await self._wake.wait()
        self._wake = trio.Event()

    async def _store(self) -> None:
        """Update the state directory. No round waits for this, because the disk may hang."""
        has_warned = False
        while True:
            self._round_ended = trio.Event()
            try:
                await self._host.gate.store()
            except OSError as error:
                if not has_warned:
                    directory = self._daemon.configuration().state_directory
                    logger.warning("%s: cannot be written: %s", directory, error.strerror)
                has_warned = True
            await self._round_ended.wait()

    async def _watch(self) -> None:
        while True:
            with RequestBoundary("listing of pools", self._daemon.report), suppress(IkeDaemonError):
                await self._host.survey.update(self._charon.follower.session)
            await self._pause(_WATCH_S)

    async def _keep(self) -> None:
        host, follower = self._host, self._charon.follower
        if not self._is_ready and host.gate.is_needed:
            await host.delay_new_clients()
        await self._pause(_ROUND_S)
        while True:
            if not follower.is_up:
                if host.keepers or self._is_first_restart:
                    await host.gate.close_for_next_start()
                await self._pause(POOL_FALLBACK_S / 2)
                continue
            if self._is_first_restart:
                self._is_first_restart = False
                await host.delay_new_clients()
                continue
            session, self._round_began_s = follower.session, trio.current_time()
            with RequestBoundary("reservation of leases", self._daemon.report) as boundary:
                try:
                    async with self._in_round:
                        await self._round(session)
                    self._failures = 0
                except IkeDaemonError as error:
                    self._failed(str(error))
            self._round_began_s = math.inf
            self._round_ended.set()
            if boundary.failure:
                self._failed(boundary.failure)
            if self._failures:
                with trio.move_on_after(min(_RETRY_MAX_S, _URGENT_S * 2 ** min(self._failures, 10))):
                    while self._failures and follower.is_up:
                        await self._pause(math.inf)
            else:
                # Jitter keeps the gateways' rounds apart.
                idle_s = (_ROUND_S + sum(self._used.values()) / _CLIENTS_A_SECOND) * SystemRandom().uniform(
                    0.5, 1
                )
                is_late = self._empty_s > session.began_s + POOL_FALLBACK_S
                if self._duplicates.are_pending:
                    idle_s = _ROUND_S / 2
                is_urgent = any(each.is_urgent for each in host.keepers.values())
                await self._pause(idle_s if (self._is_ready or is_late) and not is_urgent else _URGENT_S)

    def _failed(self, cause: str) -> None:
        self._failures, self._failure = self._failures + 1, cause
        if self._failures == _FAILURES_REPORTED:
            self._daemon.report(Report(event="addresses-not-kept", detail=cause))

    async def _round(self, session: CharonSession) -> None:
        host, now_s = self._host, trio.current_time()
        self._notice_restart()
        await host.survey.update(session)
        obstacle = placeholder_obstacle(session.plugins, host.survey.files.settings)
        if obstacle or "ha" not in session.plugins:
            self._is_ready = True
            await host.gate.set(is_closed=False)
            if obstacle:
                raise IkeDaemonError(obstacle)
            return
        if self._daemon.owned.has_settled:
            self._settled_s = min(self._settled_s, now_s)
        if host.survey.is_empty and not self._is_ready:
            # Such a charon refuses all clients, and would lease used addresses as soon as it is loaded.
            self._empty_s = now_s
            host.gate.extend()
        waited_s = now_s - max(session.began_s, self._empty_s)
        is_loaded = host.survey.is_loaded or waited_s > self._settings.connections_wait_ns / 1e9
        if now_s < self._settled_s + _HEARING_S * (not self._is_ready):
            return
        await host.follow_pools(session, is_loaded=is_loaded)
        self._knows_pools = True
        awaits_pools = not is_loaded and (host.survey.expects_pools or host.gate.is_needed)
        host.gate.is_needed = bool(host.keepers) or awaits_pools
        await self._duplicates.resolve()
        plans, errors = {}, []
        # The gate opens after the last pool, and only those of a holder usually close it.
        for name, pool in sorted(host.pools.items(), key=lambda each: host.is_holder(each[0])):
            try:
                plans[name] = await host.keepers[name].reconcile(is_resized=host.survey.is_resized(pool))
            except IkeDaemonError as error:
                plans[name] = host.keepers[name].plan()
                errors.append(f"cannot reserve addresses in {name!r}: {error}")
        await host.save()
        self._used = {name: plan.used.bit_count() for name, plan in plans.items()}
        self._exposed_s = {
            name: self._exposed_s.get(name, now_s) for name, plan in plans.items() if plan.is_exposed
        }
        self._is_ready = self._is_ready or is_loaded
        plans = {name: plan for name, plan in plans.items() if not self._is_spare(name, plans)}
        self._starved_s = {
            name: self._starved_s.get(name, now_s)
            for name, plan in plans.items()
            if plan.is_starved or (plan.is_holder and plan.is_at_limit)
        }
        self._waiting_s = {
            name: self._waiting_s.get(name, now_s) for name in self._starved_s if host.keepers[name].awaited
        }
        if session is self._charon.follower.session:
            if not errors and self._must_keep_waiting(plans):
                host.gate.extend()
            await host.gate.set(is_closed=self._must_delay_new_clients(plans))
        if errors:
            raise IkeDaemonError(errors[0])

    def _is_spare(self, name: str, plans: Mapping[str, Plan]) -> bool:
        """True for a pool that need not delay new clients, because other pools serve all its connections.

        charon tries a connection's pools in order. So one at its limit is safe only behind such a pool.
        """
        host, plan = self._host, plans[name]
        version = range_of(host.pools[name]).first.version

        def is_served(connection: str) -> bool:
            configured = host.survey.files.connections.get(connection)
            pools = configured.pools if configured else ()
            others = takewhile(name.__ne__, pools) if plan.is_at_limit else filter(name.__ne__, pools)
            return any(
                range_of(host.pools[each]).first.version == version and plans[each].has_room
                for each in others
                if each in plans
            )

        return not plan.is_exposed and all(map(is_served, host.pools[name].connections or ("",)))

    def _must_keep_waiting(self, plans: Mapping[str, Plan]) -> bool:
        """True if the gate must not expire, because one of several holders has used up its share."""
        return any(trio.current_time() < each + _PATIENCE_S for each in self._waiting_s.values()) or any(
            plans[name].is_at_limit and not self._host.is_sole_holder(name) for name in self._starved_s
        )

    def _must_delay_new_clients(self, plans: Mapping[str, Plan]) -> bool:
        if self._host.gate.is_needed and not self._is_ready:
            # charon is about to load a pool in which nothing is reserved yet.
            return True
        reachable = (plan for name, plan in plans.items() if self._host.is_reachable(name))
        if any(plan.is_exposed or plan.is_at_limit for plan in reachable):
            # A new client could get an address that is in use, or that is not this gateway's.
            return True
        if self._starved_s:
            # charon would refuse a client for which an address is on its way.
            return True
        # A disconnected client would get its address again, until gossipsa has leased that.
        return self._duplicates.are_ending

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        pools = [
            PoolStatus(
                name=pool.name,
                size=pool.size,
                leases=self._lease_count(pool),
                problem=problem,
                gate_problem=self._host.gate.problem,
                shortage=self._shortage(pool),
                waiting_for=self._waiting_for(pool),
                has_alternative=all(self._has_room_besides(pool, each) for each in pool.connections),
            )
            for pool in self._host.survey.pools
            if (problem := self._problem(pool)) or pool.connections
        ]
        return replace(status, pools=tuple(pools))

    def _lease_count(self, pool: Pool) -> int:
        """The count of the last round, or else that of the records."""
        if pool.name in self._used and pool.source is not Source.HA and self._charon.follower.is_up:
            return self._used[pool.name]
        return self._host.in_records(range_of(pool)).bit_count()

    def _has_room_besides(self, pool: Pool, connection: str) -> bool:
        survey, version = self._host.survey, range_of(pool).first.version
        configured = survey.files.connections.get(connection)
        if version == 4 and configured and "dhcp" in configured.pools:
            return True
        return any(
            range_of(each).first.version == version and self._lease_count(each) < each.size
            for each in survey.pools
            if each.name != pool.name and connection in each.connections
        )

    def _waiting_for(self, pool: Pool) -> tuple[str, ...]:
        keeper = self._host.keepers.get(pool.name)
        is_waiting = trio.current_time() > self._waiting_s.get(pool.name, math.inf) + _AWAITED_S
        return tuple(sorted(keeper.awaited)) if keeper and is_waiting and self._charon.follower.is_up else ()

    def _shortage(self, pool: Pool) -> str:
        if waiting_for := self._waiting_for(pool):
            return f"its share is used up, and gossipsa on {', '.join(waiting_for)} does not answer"
        if pool.name in self._host.keepers and self._charon.follower.is_up:
            now_s = trio.current_time()
            if now_s > self._starved_s.get(pool.name, math.inf) + _STARVED_S:
                return "charon has no free address"
            if now_s > self._round_began_s + _STALLED_S:
                return "gossipsa is waiting for charon or a disk, and releases no addresses"
        return ""

    def _problem(self, pool: Pool) -> str:
        host = self._host
        if pool.source is Source.HA:
            is_ours = any(each in self._settings.address_pools for each in pool.networks)
            if is_ours and host.survey.is_shadowed(pool):
                return "charon has it twice, in the ha plugin and in swanctl.conf or ipsec.conf"
            return ""
        if self._failures >= _FAILURES_REPORTED:
            return self._failure
        if trio.current_time() > self._exposed_s.get(pool.name, math.inf) + POOL_FALLBACK_S:
            return "charon has an old lease of an address that is in use. Restart strongSwan"
        if pool.name in host.keepers and pool.size > host.keepers[pool.name].ledger.top >= WINDOW:
            return f"charon has used more than its first {WINDOW:,} addresses. Restart strongSwan"
        return ""


def open_task(daemon: Daemon) -> Task:
    settings = daemon.configuration().charon
    return LeasesTask(daemon, daemon.ike, settings) if settings and isinstance(daemon.ike, Charon) else Task()
