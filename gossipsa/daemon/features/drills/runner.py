"""Runs drills on request, on a schedule and after changes, and says what they have found."""

import dataclasses
import random
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

import trio
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Kernel
from gossipsa.core.drain import DrainReason
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import DrillsFailed, Input
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.daemon.features.drills.carriers import Carriers
from gossipsa.daemon.features.drills.comparison import with_blame, with_differences
from gossipsa.daemon.features.drills.drills import RUN_S, Drills, Standby
from gossipsa.daemon.features.drills.exchange import Exchange
from gossipsa.daemon.features.drills.messages import Answer, Objection, Play, Refusal, Request, Results, Run
from gossipsa.daemon.features.drills.own_path import drill_own_path, requested
from gossipsa.daemon.features.drills.participant import Participant
from gossipsa.daemon.features.drills.pools import DrillPool, drill_pools, internet_gap
from gossipsa.daemon.features.drills.relay import open_relay
from gossipsa.daemon.features.drills.replies import ReplyWatch, count_icmp_errors
from gossipsa.daemon.features.drills.results import DrillCode, shows_outage
from gossipsa.daemon.features.drills.schedule import GAP_S, LOST_MAX_S, Schedule
from gossipsa.daemon.features.drills.settings import DrillSettings, parse_targets
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.errors import GossipsaError
from gossipsa.findings import named
from gossipsa.identifiers import Endpoint, GatewayName, IpNetwork
from gossipsa.status import DrillResult, Verification

_OWNERS_AT_ONCE = 8
_LOOK_S = 1.0
_MOVED_S = 1.5
"""How long the network gets to follow a move, or a gateway's return to service, before the drill."""
_ANSWER_S = RUN_S + 15.0
_NO_STANDBY = Refusal(
    objection=Objection.CANNOT_TEST,
    cause="has no standby that is up",
    remedy="start another gateway; `gossipsa members` lists them",
)


class DrillRunner:
    """This gateway's drills, and its part in those of other gateways.

    Args:
        configuration: returns the daemon's current configuration.
        is_busy: returns True while clients are being moved. Drills wait for that to end.
        accused: returns the gateways that have dropped the packets of other gateways' drills.
        examine: asks for the checks of `gossipsa doctor`, which may find a cause that no drill does.
    """

    def __init__(
        self,
        inspection: Inspection,
        kernel: Kernel,
        configuration: Callable[[], Configuration],
        *,
        is_busy: Callable[[], bool],
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
        accused: Callable[[], frozenset[GatewayName]],
        examine: Callable[[], None],
    ) -> None:
        self._inspection, self._own = inspection, inspection.name
        self._configuration = configuration
        self._is_busy = is_busy
        self._tell = tell
        self._report = report
        self._accused = accused
        self._examine = examine
        self._exchange = Exchange(
            self._own, answer=self._answer, tell=tell, report=report, is_live=inspection.is_live
        )
        relay = partial(open_relay, inspection, self._exchange)
        self._participant = Participant(
            kernel, configuration, report=report, open_relay=relay, is_busy=is_busy
        )
        self.hear = self._exchange.hear
        self.replies = ReplyWatch(count_icmp_errors)
        self._running = trio.Lock()
        self._schedule = Schedule()
        self._carriers = Carriers(inspection, self._schedule.has_result)
        self._networks: dict[str, tuple[IpNetwork, ...]] = {}
        """By pool."""
        self._demoted: frozenset[GatewayName] = frozenset()

    async def run(self) -> None:
        """Answer other gateways, and follow the schedule, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._exchange.run)
            nursery.start_soon(self._participant.run)
            await self._follow_schedule()

    def results(self) -> tuple[DrillResult, ...]:
        """The latest results for the current standbys, and this gateway's own lost packets.

        Empty unless `[verify]` has targets.
        """
        if not self._configuration().verify.targets:
            return ()
        standbys = self._carriers.standbys()
        found = [
            each
            for each in self._schedule.results((self._own, *standbys), trio.current_time())
            if each.standby != self._own or each.step
        ]
        found += (self._without_result(name) for name in standbys if not self._schedule.has_result(name))
        return tuple(sorted(found, key=lambda each: each.standby))

    def _without_result(self, standby: GatewayName) -> DrillResult:
        result = partial(DrillResult, owner=self._own, standby=standby, age_s=None)
        if self._schedule.is_pending(standby, trio.current_time()):
            cause = "the first drill after a start follows in a few seconds"
            return result(cause=cause, remedy="`gossipsa doctor` waits for it", code=DrillCode.PENDING)
        return result(cause="no drill has run since gossipsa started", remedy="run `gossipsa verify`")

    def unanswered(self) -> int:
        """See `GatewayStatus.unanswered`."""
        now_s = trio.current_time()
        own = list(self._schedule.results((self._own,), now_s))
        if any(shows_outage(each, own) for each in own):
            return self.replies.unanswered(now_s, only_certain=False)
        count = self.replies.unanswered(now_s, only_certain=True)
        # One client may only be talking to a host that is down.
        return 0 if count == 1 and any(each.answering for each in own) and self._carriers.player() else count

    def note_move(self, *, is_address: bool) -> None:
        """An address or a client has arrived or left. Single clients can keep doing so for a long time."""
        at_s, gap_s = trio.current_time() + _MOVED_S, GAP_S if is_address else LOST_MAX_S
        self.replies.note_arrival()
        self._schedule.hurry_all(at_s, gap_s=gap_s)

    async def verify(self, texts: Sequence[str], owner: str | None) -> Verification:
        """Have one gateway, or all, run their drills now. Raises GossipsaError.

        Args:
            texts: targets instead of the configured ones. Their results are not kept.
        """
        try:
            request = Run(targets=parse_targets(texts))
        except ValueError as error:
            raise GossipsaError(str(error)) from None
        inspection = self._inspection
        owners = [*filter(inspection.serves_clients, inspection.live_peers()), inspection.name]
        if owner is not None:
            if owner not in owners:
                raise GossipsaError(f"no gateway named {owner[:64]} is up; `gossipsa members` lists them")
            owners = [GatewayName(owner)]
        results: list[DrillResult] = []
        slots, end_s = trio.CapacityLimiter(_OWNERS_AT_ONCE), trio.current_time() + _ANSWER_S

        async def ask(name: GatewayName) -> None:
            async with slots:
                left_s = max(0.0, end_s - trio.current_time())
                answer = await self._exchange.ask(name, request, within_s=left_s)
            results.extend(_results_of(name, answer))

        async with trio.open_nursery() as nursery:
            for name in owners:
                nursery.start_soon(ask, name)
        results.sort(key=lambda each: (each.owner, each.standby))
        return Verification(works=all(each.outcome == "works" for each in results), results=tuple(results))

    async def _answer(self, sender: GatewayName, request: Request) -> Answer:
        if isinstance(request, Play):
            return await self._play(sender, request)
        if not isinstance(request, Run):
            return await self._participant.answer(sender, request)
        if not (request.targets or self._configuration().verify.targets):
            remedy = "run `gossipsa verify ADDRESS`, or set `[verify] targets` there and reload"
            return Refusal(objection=Objection.CANNOT_TEST, cause="has no targets", remedy=remedy)
        if not self._carriers.standbys():
            return _NO_STANDBY
        return Results(results=tuple(await self._run_now(request.targets)))

    async def _play(self, owner: GatewayName, request: Play) -> Answer:
        """This takes no lock, because two gateways may ask each other at the same time."""
        pools, settings = requested(request, self._configuration().verify)
        if not pools or owner not in (standbys := self._carriers.standbys(first=owner)):
            return _NO_STANDBY
        return Results(results=tuple(await self._drills(settings, standbys, only=(owner,)).run(pools)))

    async def _run_now(self, targets: tuple[Endpoint, ...]) -> list[DrillResult]:
        async with self._running:
            configured, names = self._configuration().verify, list(self._carriers.standbys())
            if targets not in ((), configured.targets):
                settings = dataclasses.replace(configured, targets=targets)
                pools = await self._pools()
                results = await self._test_standbys(pools, settings, names, is_obsolete=bool)
                return await self._compare(results, pools, settings, is_obsolete=bool)
            self._follow()
            names += [self._own] if any(each.standby == self._own for each in self.results()) else []
            await self._keep(await self._test(names, is_obsolete=bool))
            return list(self.results())

    async def _run_due(self, names: Sequence[GatewayName]) -> None:
        """Run scheduled drills. They yield to a change in the mesh, and to a command."""
        situation = self._carriers.situation()

        def is_obsolete() -> bool:
            return self._carriers.situation() != situation or bool(self._running.statistics().tasks_waiting)

        self._schedule.postpone(names, trio.current_time())
        async with self._running:
            results = await self._test(names, is_obsolete=is_obsolete)
            if not is_obsolete():
                await self._keep(results)

    async def _test(
        self, names: Collection[GatewayName], *, is_obsolete: Callable[[], bool]
    ) -> list[DrillResult]:
        """Test the gateways, and after a failure others until one passes: the target may be down."""
        settings, pools = self._configuration().verify, await self._pools()
        results: list[DrillResult] = []

        async def test(some: Collection[GatewayName]) -> None:
            if self._own in some and (player := self._carriers.player()):
                path = partial(drill_own_path, self._exchange, pools, settings, own=self._own, player=player)
                results.extend(await path(is_obsolete=is_obsolete))
            results.extend(await self._test_standbys(pools, settings, some, is_obsolete=is_obsolete))

        await test(names)
        for control in (each for each in self._carriers.testable() if each not in names):
            if any(_needs_control(each, results) for each in results):
                await test([control])
        results = await self._compare(with_blame(results), pools, settings, is_obsolete=is_obsolete)
        return results if settings == self._configuration().verify else []

    async def _compare(
        self,
        results: Sequence[DrillResult],
        pools: Sequence[DrillPool],
        settings: DrillSettings,
        *,
        is_obsolete: Callable[[], bool],
    ) -> list[DrillResult]:
        """Hold the standbys against this gateway, if clients use it. Otherwise its rules prove nothing."""
        inspection, own = self._inspection, self._own
        if not (inspection.roles()["owner"] or own in inspection.address_holders().values()):
            return list(results)
        reference = [each for each in results if each.standby == own]
        if not reference and any(each.packets for each in results) and (player := self._carriers.player()):
            reference = await drill_own_path(
                self._exchange, pools, settings, own=own, player=player, is_obsolete=is_obsolete
            )
        return [each if each.standby == own else with_differences(each, reference) for each in results]

    async def _test_standbys(
        self,
        pools: Sequence[DrillPool],
        settings: DrillSettings,
        names: Collection[GatewayName],
        *,
        is_obsolete: Callable[[], bool],
    ) -> list[DrillResult]:
        tested = [each for each in pools if not each.is_fixed_address] or pools
        drills = self._drills(settings, self._carriers.standbys(), only=names, is_obsolete=is_obsolete)
        results, notes = await drills.run(tested), []
        if results and (sites := self._inspection.site_connections()):
            notes.append(f"the paths of these site-to-site tunnels were not tested: {named(sites)}")
        if fixed := [each.name for each in pools if each not in tested]:
            notes.append(f"not checked: the paths of these fixed virtual IPs: {named(fixed)}")
        if gap := internet_gap(pools, (each.address for each in settings.targets)):
            notes.append(f"not checked: {gap}")
        return [replace(each, notes=(*each.notes, *notes)) for each in results]

    def _drills(
        self,
        settings: DrillSettings,
        standbys: dict[GatewayName, Standby],
        *,
        only: Collection[GatewayName],
        is_obsolete: Callable[[], bool] = bool,
    ) -> Drills:
        configuration = self._configuration()
        return Drills(
            self._own,
            self._exchange,
            gateway=configuration.gateway,
            probe_port=configuration.ike_probe_port if configuration.charon else 0,
            settings=settings,
            standbys=standbys,
            only=only,
            is_obsolete=is_obsolete,
        )

    async def _pools(self) -> list[DrillPool]:
        configuration = self._configuration()
        lans = [network for network, _ in await connected_networks()] if configuration.xfrm else []
        pools = drill_pools(await self._participant.charon_files(), configuration.verify.addresses, lans=lans)
        self._networks = {pool.name: pool.networks for pool in pools}
        return pools

    async def _keep(self, results: Sequence[DrillResult]) -> None:
        holders, news = set(self._inspection.address_holders().values()), []
        for name in sorted({GatewayName(each.standby) for each in results}):
            through = [each for each in results if each.standby == name]
            was_lost = any(each.step for each in self._schedule.results((name,), trio.current_time()))
            found = self._schedule.keep(name, through, trio.current_time(), has_address=name in holders)
            news += [each for each in found if name != self._own or each.step or was_lost]
        await self._publish()
        for result in news:
            self._report(_event(result))

    async def _publish(self) -> None:
        """Tell the core which clients are unprotected, and which gateways come last."""
        failed = [
            each
            for each in self.results()
            if each.outcome == "failed" and each.code != DrillCode.DROPPED_BY_ALL
        ]
        self._inspection.keep_failed_drills([(each, self._networks.get(each.pool, ())) for each in failed])
        demoted = self._accused() | {GatewayName(each.dropped_by) for each in failed if each.dropped_by}
        if demoted != self._demoted:
            self._demoted = demoted
            await self._tell(DrillsFailed(gateways=demoted))

    async def _follow_schedule(self) -> None:
        situation, accused, was_answered = self._carriers.situation(), self._accused(), False
        while True:
            await trio.sleep(random.uniform(0.8, 1.2) * _LOOK_S)
            now_s, schedule = trio.current_time(), self._schedule
            self._follow()
            if self.replies.take_suspicion():
                schedule.hurry((self._own,), now_s)
                self._examine()
            schedule.hurry(accused ^ (accused := self._accused()), now_s)
            has_recovered = was_answered < (was_answered := self.replies.has_replies(now_s))
            if situation != (situation := self._carriers.situation()) or has_recovered:
                schedule.hurry_lost(now_s + _MOVED_S)
            if was_answered and not self._carriers.player():
                # No drill can end the alarm.
                schedule.forget(self._own)
            await self._publish()
            is_stopping = DrainReason.STOPPING in self._inspection.drain_reasons
            if self._is_busy() or is_stopping or self._running.locked():
                continue
            if names := schedule.due(self._carriers.testable(), now_s):
                with RequestBoundary("scheduled drill", self._report):
                    await self._run_due(names)

    def _follow(self) -> None:
        boots = {self._own: b"", **{name: each.boot for name, each in self._carriers.standbys().items()}}
        self._schedule.follow(boots, self._configuration().verify, trio.current_time())


def _needs_control(lost: DrillResult, results: Sequence[DrillResult]) -> bool:
    has_control = any(
        (it.pool, it.targets, it.outcome) == (lost.pool, lost.targets, "works") for it in results
    )
    return (lost.outcome == "failed" or lost.code == DrillCode.UPDOWN) and not has_control


def _results_of(owner: GatewayName, answer: Answer) -> list[DrillResult]:
    if isinstance(answer, Results) and answer.results:
        return [replace(each, owner=owner, age_s=0.0) for each in answer.results]
    if isinstance(answer, Refusal):
        return [DrillResult(owner=owner, standby="", cause=f"{owner} {answer.cause}", remedy=answer.remedy)]
    return [DrillResult(owner=owner, standby="", cause=f"{owner} gave an invalid answer")]


def _event(result: DrillResult) -> Report:
    standby = GatewayName(result.standby)
    if result.outcome == "works":
        return Report(event="drill-passed", gateway=standby, detail=f"pool {result.pool}")
    detail = f"{result.cause}; {result.remedy}"
    if result.outcome == "failed":
        return Report(event="drill-failed", gateway=standby, detail=detail)
    return Report(event="drill-not-checked", gateway=standby, detail=detail)
