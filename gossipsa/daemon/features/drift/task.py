"""Fetches the other gateways' inventories, answers their requests, and keeps the result of the comparison."""

import hashlib
import itertools
import math
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import msgspec
import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import ANSWER_BYTES_MAX, AnswerGateway, AskGateway
from gossipsa.daemon.features.drift.comparison import differences, gaps, uncompared
from gossipsa.daemon.features.drift.files import take_inventory
from gossipsa.daemon.features.drift.inventory import Inventory, pack, unpack
from gossipsa.daemon.features.drift.loaded import Listing, read_listing
from gossipsa.daemon.features.drift.narrowing import Selectors, lesser_selectors, loss
from gossipsa.daemon.features.drift.vtis import Child, Vtis
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.errors import IkeDaemonError, PeerError
from gossipsa.findings import named
from gossipsa.identifiers import GatewayName
from gossipsa.status import DriftStatus, GatewayStatus

_TOPIC = "inventory"
MESSAGES = Topic(_TOPIC, numbers=range(5 << 60, 6 << 60))
_INTERVAL_S = 15.0
"""A difference is reported once two rounds have found it, so that reloads in turn raise no alarm."""
_REUSE_S = 10.0
"""How long one reading of charon serves all gateways that ask."""
_PATIENCE_S = 6.0
_FILES_REST, _FILES_REST_MAX_S = 200, 300.0
"""While charon lists nothing new, the files are read again after this many times as long as that took."""
_PEERS_MAX = 16
_SHOWN_MAX = 12


class _Answer(msgspec.Struct, frozen=True):
    inventory: bytes = b""
    """Left out if it has the checksum that the request names."""
    problem: str = ""


class _Result(NamedTuple):
    status: DriftStatus
    selectors: Mapping[str, Selectors]
    vtis: Mapping[str, tuple[Child, ...]] = {}


class DriftTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._charon = daemon.configuration().charon
        self._own = _Answer()
        self._source: object = None
        """What `_own` was made from."""
        self._listed_s = self._files_due_s = -math.inf
        self._reading = trio.Lock()
        self._comparing = trio.Lock()
        self._numbers = itertools.count(MESSAGES.numbers.start)
        self._waiting: dict[tuple[int, str], trio.MemorySendChannel[bytes]] = {}
        self._asked, self._to_answer = trio.open_memory_channel[tuple[GatewayName, AskGateway]](64)
        self._answers: dict[str, _Answer] = {}
        self._result = _Result(DriftStatus(), {})
        self._shown = DriftStatus()
        self._vtis = Vtis(daemon)
        self.topics[MESSAGES] = self._hear
        self.requests["compare"] = lambda _: self._compare_now()

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._answer_others)
        if self._charon is not None:
            nursery.start_soon(self._watch)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        if self._charon is None:
            return status
        return replace(status, drift=self._status(), findings=(*status.findings, *self._vtis.findings()))

    def _status(self) -> DriftStatus:
        """The last result, for the gateways that are live now."""
        shown, peers = self._shown, self._peers()
        live = {self._daemon.inspection.name, *peers}
        skipped = [each for each in shown.not_compared if each.gateway in live]
        if waiting := sorted({*peers} - self._answers.keys()):
            why = f"only {_PEERS_MAX} gateways are asked" if len(peers) > _PEERS_MAX else "not asked yet"
            skipped.append(uncompared("", f"{named(waiting)}: {why}", remedy="run `gossipsa doctor` there"))
        compared = tuple(name for name in shown.compared if name in live)
        return replace(shown, compared=compared, not_compared=tuple(skipped)) if peers else DriftStatus()

    def _peers(self) -> list[GatewayName]:
        inspection = self._daemon.inspection
        return [name for name in inspection.live_peers() if inspection.serves_clients(name)]

    async def _watch(self) -> None:
        await trio.sleep(_INTERVAL_S / 3)
        while True:
            # A comparison takes CPU time from a takeover, but a busy gateway must still make it.
            with trio.move_on_after(_INTERVAL_S / 2):
                while self._daemon.is_moving_clients():  # noqa: ASYNC110
                    await trio.sleep(1)
            with RequestBoundary("comparison of configurations", self._daemon.report) as boundary:
                await self._compare(at_once=False)
            if boundary.failure:
                self._answers, self._shown = {}, DriftStatus()
            await trio.sleep(_INTERVAL_S if len(self._answers) > 1 else _INTERVAL_S / 3)

    async def _compare_now(self) -> DriftStatus:
        if self._charon is None:
            return DriftStatus()
        await self._compare(at_once=True)
        return self._status()

    async def _compare(self, *, at_once: bool) -> None:
        inspection = self._daemon.inspection
        answers = await self._collect(at_once=at_once)
        async with self._comparing:
            before = set(self._result.status.differences)
            shown = {each.item for each in self._shown.differences}
            if answers != self._answers:
                self._result = await trio.to_thread.run_sync(_compared, answers, inspection.name)
                self._answers = answers
            found, selectors, vtis = self._result
            self._vtis.follow(vtis)
            inspection.keep_narrowing({name: partial(loss, standby=it) for name, it in selectors.items()})
            lasting = [each for each in found.differences if at_once or each in before or each.item in shown]
            self._shown = replace(
                found,
                differences=tuple(lasting[:_SHOWN_MAX]),
                count=len(lasting),
                changing=len(lasting) < len(found.differences),
            )

    async def _collect(self, *, at_once: bool) -> dict[str, _Answer]:
        own, peers = self._daemon.inspection.name, self._peers()
        if len(peers) > _PEERS_MAX:
            status = self._daemon.status()
            first = {*self._result.selectors, *(status.rehearsal.carried if status.rehearsal else ())}
            first.update(*(each.takers for each in status.addresses if each.holder == own))
            peers = sorted(peers, key=lambda name: name not in first)[:_PEERS_MAX]
        names = [own, *peers] if peers else []
        answers: dict[str, _Answer] = dict.fromkeys(names, _Answer(problem="it did not answer in time"))

        async def fetch(name: GatewayName) -> None:
            if name == own:
                answers[name] = await self._read(at_once=at_once)
            else:
                answers[name] = await self._ask(name, at_once)

        with trio.move_on_after(_PATIENCE_S):
            async with trio.open_nursery() as nursery:
                for name in names:
                    nursery.start_soon(fetch, name)
        return answers

    async def _ask(self, name: GatewayName, at_once: bool) -> _Answer:
        known, number = self._answers.get(name, _Answer()), next(self._numbers)
        subject = "" if at_once else _checksum(known)
        self._waiting[number, name], answers = trio.open_memory_channel[bytes](1)
        try:
            question = AskGateway(number=number, topic=_TOPIC, subject=subject)
            await self._daemon.tell(SayToGateway(to=name, message=question))
            answer = decode_answer(await answers.receive())
        finally:
            self._waiting.pop((number, name), None)
        return answer if answer.inventory or answer.problem else known

    def _hear(self, heard: HeardFromGateway) -> None:
        message = heard.message
        if isinstance(message, AnswerGateway):
            if waiting := self._waiting.pop((message.number, heard.sender), None):
                waiting.send_nowait(message.answer)
        elif isinstance(message, AskGateway) and self._daemon.inspection.serves_clients(heard.sender):
            with suppress(trio.WouldBlock):
                self._asked.send_nowait((heard.sender, message))

    async def _answer_others(self) -> None:
        async for sender, question in self._to_answer:
            with RequestBoundary("request for the configuration", self._daemon.report, gateway=sender):
                own = await self._read(at_once=not question.subject)
                if question.subject == _checksum(own):
                    own = replace(own, inventory=b"")
                if len(answer := msgspec.msgpack.encode(own)) > ANSWER_BYTES_MAX:
                    answer = msgspec.msgpack.encode(_Answer(problem="its configuration is too large"))
                reply = AnswerGateway(number=question.number, answer=answer)
                await self._daemon.tell(SayToGateway(to=sender, message=reply))
            # Limits the work that other gateways can cause.
            await trio.sleep(0.1)

    async def _read(self, *, at_once: bool) -> _Answer:
        """This gateway's inventory."""
        if self._charon is None:
            return _Answer(problem="it runs without charon")
        async with self._reading:
            if not at_once and trio.current_time() - self._listed_s < _REUSE_S:
                return self._own
            configuration, status = self._daemon.configuration(), self._daemon.status()
            try:
                listing = await read_listing(self._charon)
            except IkeDaemonError:
                return _Answer(problem="its charon does not answer")
            service = configuration.gateway.addresses
            known = {*service.own, *self._daemon.inspection.address_holders()}
            gateway = Inventory(
                site=status.identity.site,
                zone=status.identity.zone,
                addresses=tuple(sorted(map(str, filter(service.can_hold, known)))),
                ignore=configuration.drift_ignore,
                vtis=await self._vtis.look(),
            )
            begun_s = trio.current_time()
            if at_once or (gateway, listing) != self._source or begun_s >= self._files_due_s:
                mesh, before = status.identity.mesh, self._own
                self._own, cpu_s = await trio.to_thread.run_sync(_packed, gateway, listing, mesh)
                if before.inventory and self._own != before:
                    self._daemon.note_change()
                self._source = gateway, listing
                self._files_due_s = begun_s + min(_FILES_REST * cpu_s, _FILES_REST_MAX_S)
            self._listed_s = begun_s
            return self._own


def decode_answer(data: bytes) -> _Answer:
    try:
        return msgspec.msgpack.decode(data, type=_Answer)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return _Answer(problem="its answer is invalid")


def _packed(gateway: Inventory, listing: Listing, mesh: str) -> tuple[_Answer, float]:
    """This gateway's answer, and the CPU time that it took."""
    begun_s = time.thread_time()
    return _Answer(pack(take_inventory(gateway, listing, mesh=mesh))), time.thread_time() - begun_s


def _checksum(answer: _Answer) -> str:
    return hashlib.sha256(answer.inventory).hexdigest()


def _compared(answers: Mapping[str, _Answer], own: str) -> _Result:
    gateways, skipped = {}, []
    for name, answer in sorted(answers.items()):
        try:
            gateways[name] = unpack(answer.inventory)
        except PeerError as error:
            skipped.append(uncompared(name, answer.problem[:256] or str(error)))
    others = tuple(name for name in gateways if name != own)
    if own not in gateways or not others:
        return _Result(DriftStatus(not_compared=tuple(skipped)), {})
    status = DriftStatus(
        compared=others,
        differences=tuple(differences(gateways, is_complete=not skipped and len(others) < _PEERS_MAX)),
        not_compared=(*skipped, *gaps(gateways, own=own)),
    )
    lesser = {name: it for name in others if (it := lesser_selectors(gateways[own], gateways[name]))}
    return _Result(status, lesser, {name: gateways[name].vtis for name in others})
