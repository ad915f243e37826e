"""Runs drills on request and on a schedule, and keeps their latest results."""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial

import trio
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Kernel
from gossipsa.core.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import Input
from gossipsa.daemon._features.arrivals.links import connected_networks
from gossipsa.daemon._features.verify.drills import RUN_S, Drills, Standby
from gossipsa.daemon._features.verify.exchange import TOO_OLD, Exchange
from gossipsa.daemon._features.verify.messages import Answer, Objection, Refusal, Request, Results, Run
from gossipsa.daemon._features.verify.participant import Participant
from gossipsa.daemon._features.verify.pools import drill_pools
from gossipsa.daemon._features.verify.relay import open_relay
from gossipsa.daemon._features.verify.settings import parse_targets
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.errors import GossipsaError
from gossipsa.examination import named
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.status import DrillResult, Verification

_STANDBYS_MAX = 8
_OWNERS_AT_ONCE = 8
_LOOK_S = 5.0
_SETTLE_S = 15.0
"""After a gateway has started, its routing sessions and its clean-up of old routes need some time."""
_RETRY_S = (30.0, 300.0)
"""The first and the longest pause before a drill that did not pass is repeated."""
_ANSWER_S = RUN_S + 15.0


class Verifier:
    """This gateway's drills, and its part in those of other gateways.

    Args:
        configuration: returns the daemon's current configuration.
        is_busy: returns True while clients are being moved. Scheduled drills wait for that to end.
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
    ) -> None:
        self._inspection = inspection
        self._configuration = configuration
        self._is_busy = is_busy
        self._report = report
        self._exchange = Exchange(inspection.name, answer=self._answer, tell=tell, report=report)
        self._participant = Participant(
            kernel, configuration, report=report, open_relay=partial(open_relay, inspection, self._exchange)
        )
        self.hear = self._exchange.hear
        self._running = trio.Lock()
        self._results: Sequence[DrillResult] = ()
        self._results_s = 0.0
        self._tested: object = None
        """The `_circumstances` of the results."""
        self._retry_s = _RETRY_S[0]

    async def run(self) -> None:
        """Answer other gateways, and follow the schedule, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._exchange.run)
            nursery.start_soon(self._participant.run)
            await self._follow_schedule()

    def results(self) -> tuple[DrillResult, ...]:
        """The latest results for the current standbys. Empty unless `[verify]` has targets."""
        settings = self._configuration().verify
        return tuple(self._current(settings.age_max_s)) if settings.targets else ()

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
        owners = {name: can for name, can in inspection.live_peers() if inspection.serves_clients(name)}
        owners[inspection.name] = True
        if owner is not None:
            if owner not in owners:
                raise GossipsaError(f"no gateway named {owner[:64]} is up; `gossipsa members` lists them")
            owners = {GatewayName(owner): owners[GatewayName(owner)]}
        results: list[DrillResult] = []
        slots, end_s = trio.CapacityLimiter(_OWNERS_AT_ONCE), trio.current_time() + _ANSWER_S

        async def ask(name: GatewayName) -> None:
            async with slots:
                left_s = max(0.0, end_s - trio.current_time())
                answer = await self._exchange.ask(name, request, within_s=left_s) if owners[name] else TOO_OLD
            results.extend(_results_of(name, answer))

        async with trio.open_nursery() as nursery:
            for name in owners:
                nursery.start_soon(ask, name)
        results.sort(key=lambda each: (each.owner, each.standby))
        return Verification(works=all(each.outcome == "works" for each in results), results=tuple(results))

    async def _answer(self, sender: GatewayName, request: Request) -> Answer:
        if not isinstance(request, Run):
            return await self._participant.answer(sender, request)
        if not (request.targets or self._configuration().verify.targets):
            remedy = "run `gossipsa verify ADDRESS`, or set `[verify] targets` there and reload"
            return Refusal(objection=Objection.CANNOT_TEST, cause="has no targets", remedy=remedy)
        if not self._standbys():
            remedy = "start another gateway; `gossipsa members` lists them"
            return Refusal(objection=Objection.CANNOT_TEST, cause="has no standby that is up", remedy=remedy)
        return Results(results=tuple(await self._run_drills(request.targets)))

    async def _run_drills(self, targets: tuple[Endpoint, ...] = ()) -> Sequence[DrillResult]:
        async with self._running:
            configuration, circumstances = self._configuration(), self._circumstances()
            settings = dataclasses.replace(
                configuration.verify, targets=targets or configuration.verify.targets
            )
            lans = [network for network, _ in await connected_networks()] if configuration.xfrm else []
            pools = drill_pools(await self._participant.charon_files(), settings.addresses, lans=lans)
            drills = Drills(
                self._inspection.name,
                self._exchange,
                gateway=configuration.gateway,
                settings=settings,
                standbys=self._standbys(),
            )
            results = await drills.run(pools)
            if sites := self._inspection.site_connections():
                note = f"the paths of these site-to-site tunnels were not tested: {named(sites)}"
                results = [replace(each, notes=(*each.notes, note)) for each in results]
            if settings == configuration.verify:
                self._keep(results, circumstances)
                networks = {pool.name: pool.networks for pool in pools}
                failed = [each for each in results if each.outcome == "failed"]
                self._inspection.keep_failed_drills([(each, networks[each.pool]) for each in failed])
            return results

    def _keep(self, results: Sequence[DrillResult], circumstances: object) -> None:
        before = {(each.standby, each.pool, each.targets): each for each in self._results}
        is_news = False
        for result in results:
            earlier = before.get((result.standby, result.pool, result.targets))
            if earlier is None or (earlier.outcome, earlier.step) != (result.outcome, result.step):
                is_news = True
                self._report(_event(result))
        self._retry_s = _RETRY_S[0] if is_news else min(2 * self._retry_s, _RETRY_S[1])
        self._results, self._results_s, self._tested = results, trio.current_time(), circumstances

    def _current(self, age_max_s: float) -> Iterator[DrillResult]:
        age_s, remedy = round(trio.current_time() - self._results_s, 3), "run `gossipsa verify`"
        for name in sorted(self._standbys()):
            results = [each for each in self._results if each.standby == name]
            if not results:
                cause = "no drill has run since gossipsa started"
                yield DrillResult(
                    owner=self._inspection.name, standby=name, cause=cause, remedy=remedy, age_s=None
                )
            for result in results:
                if result.outcome == "works" and age_s > age_max_s:
                    cause = "the last drill passed, but is older than `[verify] age_max_ms`"
                    yield replace(result, outcome="not-checked", cause=cause, remedy=remedy, age_s=age_s)
                else:
                    yield replace(result, age_s=age_s)

    async def _follow_schedule(self) -> None:
        seen, settled_s = None, 0.0
        while True:
            await trio.sleep(random.uniform(0.8, 1.2) * _LOOK_S)
            settings, now_s = self._configuration().verify, trio.current_time()
            if not settings.targets:
                self._results, self._tested = (), None
                self._inspection.keep_failed_drills(())
                continue
            if (circumstances := self._circumstances()) != seen:
                seen, settled_s = circumstances, now_s + _SETTLE_S
            if not settings.interval_s or now_s < settled_s or self._is_busy() or self._running.locked():
                continue
            has_passed = all(each.outcome == "works" for each in self._results)
            pause_s = settings.interval_s if has_passed else min(settings.interval_s, self._retry_s)
            if circumstances != self._tested or now_s >= self._results_s + pause_s:
                with RequestBoundary("scheduled drill", self._report):
                    await self._run_drills()

    def _circumstances(self) -> object:
        """What calls for new drills when it changes: the settings, and the instances of the standbys."""
        return self._configuration().verify, {name: each.boot for name, each in self._standbys().items()}

    def _standbys(self) -> dict[GatewayName, Standby]:
        """The gateways that would get clients now, and then the nearest others."""
        inspection = self._inspection
        carried = inspection.rehearsal.carried if inspection.rehearsal is not None else {}
        tested = {each.standby for each in self._results}
        standbys: dict[GatewayName, Standby] = {}
        peers = sorted(inspection.live_peers(), key=lambda it: (it[0] not in carried, it[0] not in tested))
        for name, can_answer in peers:
            if len(standbys) < _STANDBYS_MAX and (found := inspection.standby(name)) is not None:
                standbys[name] = Standby(boot=found[0].boot, addresses=found[1], can_answer=can_answer)
        return standbys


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
