"""Answers operators' queries, on this gateway and by asking the other gateways.

Queries to other gateways pass through the core as encrypted messages; see `core/model/questions.py`.
"""

import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from itertools import islice
from typing import Any

import msgspec
import trio

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import Input, MoveClient, SayToGateway
from gossipsa.core.model.questions import ANSWER_BYTES_MAX, AnswerGateway, AskGateway
from gossipsa.core.swim.token_bucket import SenderTokenBuckets
from gossipsa.daemon.admin.admin_client import DaemonRefusedError, DaemonUnreachableError, decode_answer
from gossipsa.daemon.admin.gateway_answers import (
    Events,
    Found,
    InvalidAnswerError,
    TakeoversAnswer,
    checked_answer,
)
from gossipsa.daemon.admin.session_search import FOUND_MAX, search_texts, sessions_among
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.process.version import own_version
from gossipsa.daemon.request_boundary import RequestBoundary, log_failure
from gossipsa.errors import GossipsaError
from gossipsa.findings import Examination
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.status import GatewayStatus, Rehearsal, StopCost

_FRESH = "fresh"
"""The subject of a `doctor` query that needs a new examination."""
_LONG_PATIENCE_S = 20.0
"""The timeout for that, and for a rehearsal, which examines every client."""
_PATIENCE_S = 2.0
"""The timeout for answers, many times what a live gateway needs."""
_RECHECK_POLL_S = 0.1
_LOOKED_AT_AT_ONCE = 64
"""Items examined between two checkpoints; about 1 ms of work."""
_REHEARSAL_INTERVAL_S = 5.0
_REST = 90
_FOUND_MAX = 16
_EVENTS_MAX = 512
_ASKED_MAX = 256
"""Only this many gateways are asked, nearest first."""
_QUESTIONS_MAX = 64
"""The limit on queued incoming queries. Further ones are dropped."""
_PER_SECOND = 8
_BURST = 64
_SENDERS_MAX = 1_024


class GatewayNotFoundError(GossipsaError):
    """This gateway has never seen a gateway of that name."""


class MeshAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The answers of all gateways that were asked, including this one."""

    answers: dict[str, Any]
    """Each gateway's answer, by gateway name."""
    silent: tuple[str, ...] = ()
    """Live gateways that did not answer in time, refused, or gave an invalid answer."""
    invalid: tuple[str, ...] = ()
    """The gateways in `silent` whose answer was invalid."""
    older: tuple[str, ...] = ()
    """Always empty."""
    not_asked: int = 0
    """How many gateways were skipped because only the nearest 256 are asked."""


class MeshQuestions:
    """Sends the local operator's queries to other gateways, and answers their queries.

    Args:
        inspection: read access to the core's state.
        status: returns this gateway's status, without clients.
        tell: passes an input to the core.
        examine: runs the checks of `gossipsa doctor` on this gateway.
        report: takes events about invalid answers and failed requests.
        knows_all_clients: False while the IKE daemon has clients that it has not reported.
        recent: returns an examination of at most the given age, for another daemon; None if there is none.
        notice_reload: looks for a change of the IKE daemon's configuration.
        note: is given the topic and the answers of each query to the mesh.
        judge_stop: adds the verdict on the standbys to the core's prediction of a stop.
    """

    def __init__(
        self,
        inspection: Inspection,
        *,
        status: Callable[[], GatewayStatus],
        tell: Callable[[Input], Awaitable[None]],
        examine: Callable[[], Awaitable[Examination]] | None = None,
        report: Callable[[Report], None] = log_failure,
        knows_all_clients: Callable[[], bool],
        recent: Callable[[float], Awaitable[Examination | None]] | None = None,
        notice_reload: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        note: Callable[[str, Mapping[str, Any]], Awaitable[None]] | None = None,
        judge_stop: Callable[[StopCost, GatewayStatus], StopCost] = lambda stop, _: stop,
    ) -> None:
        self._recent = recent
        self._notice_reload = notice_reload
        self._note = note
        self._judge_stop = judge_stop
        self._knows_all_clients = knows_all_clients
        self._report = report
        self._inspection = inspection
        self._examine = examine
        self._status = status
        self._tell = tell
        self._number = 0
        self._waiting: dict[tuple[int, GatewayName], trio.MemorySendChannel[bytes]] = {}
        self._asked, self._to_answer = trio.open_memory_channel[HeardFromGateway](_QUESTIONS_MAX)
        self._allowances = SenderTokenBuckets(per_second=_PER_SECOND, burst=_BURST, senders_max=_SENDERS_MAX)

    def hear(self, heard: HeardFromGateway) -> None:
        """Accept a query or an answer from another gateway. Never blocks."""
        if isinstance(heard.message, AnswerGateway):
            waiting = self._waiting.pop((heard.message.number, heard.sender), None)
            if waiting is not None:
                waiting.send_nowait(heard.message.answer)
        elif self._to_answer.statistics().current_buffer_used < _QUESTIONS_MAX and self._allowances.take(
            heard.sender, 1, monotonic_ns()
        ):
            self._asked.send_nowait(heard)

    async def run(self) -> None:
        """Answer other gateways' queries one at a time, and refresh the rehearsal, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._refresh_rehearsal)
            await self._answer_others()

    async def _refresh_rehearsal(self) -> None:
        while True:
            spent_s = 0.0
            with RequestBoundary("periodic rehearsal", self._report):
                steps, rehearsal = self._inspection.rehearse(self._inspection.name), None
                while rehearsal is None:
                    await trio.lowlevel.checkpoint()
                    begun_s = time.thread_time()
                    *_, rehearsal = islice(steps, _LOOKED_AT_AT_ONCE)
                    spent_s += time.thread_time() - begun_s
                self._inspection.keep_rehearsal(rehearsal)
            # The pause bounds the CPU share with many clients. Time that other tasks took does not count.
            await trio.sleep(max(_REHEARSAL_INTERVAL_S, _REST * spent_s))

    async def _answer_others(self) -> None:
        async for heard in self._to_answer:
            question = heard.message
            assert isinstance(question, AskGateway)
            with RequestBoundary(
                f"question {question.topic!r}", self._report, gateway=heard.sender
            ) as boundary:
                if question.topic == "give-back":
                    told: object = await self._give_back(question.subject, heard.sender)
                else:
                    told = await self.answer(question)
                answer = msgspec.json.encode(told)
            if boundary.failure:
                answer = msgspec.json.encode({"error": boundary.failure})
            if len(answer) > ANSWER_BYTES_MAX:
                answer = msgspec.json.encode({"error": "the answer is too long for one message"})
            reply = AnswerGateway(number=question.number, answer=answer)
            await self._tell(SayToGateway(to=heard.sender, message=reply))

    async def answer(self, question: AskGateway) -> object:
        """Answer a query from this gateway's own state."""
        now_ns = monotonic_ns()
        match question.topic:
            case "status":
                return msgspec.structs.replace(self._status(), version=own_version())
            case "explain":
                found = self._inspection.explain(question.subject, now_ns=now_ns)
                return Found(clients=tuple(await _collect(found, most=_FOUND_MAX)))
            case "sessions":
                is_complete = self._inspection.has_settled and self._knows_all_clients()
                known = (
                    each.status if each else None
                    for text in search_texts(question.subject)
                    for each in self._inspection.explain(text, now_ns=now_ns)
                )
                clients = await _collect(known, most=FOUND_MAX)
                return sessions_among(clients, question.subject, self._inspection, is_complete=is_complete)
            case "doctor" if question.subject == _FRESH and self._recent is not None:
                await self._notice_reload()
                examination = await self._recent(0)
                await self._await_rechecks()
                return examination
            case "doctor" if question.since and self._recent is not None:
                return await self._recent(question.since) or {"error": "gossipsa has just started"}
            case "doctor" if self._examine is not None:
                return await self._examine()
            case "rehearse":
                return await self._rehearse_with_drills(GatewayName(question.subject))
            case "events":
                events = self._inspection.events(since=question.since, most=_EVENTS_MAX, now_ns=now_ns)
                return Events(boot=self._inspection.boot, events=events)
            case "unserved":
                (unserved,) = await _collect(self._inspection.unserved(), most=1)
                return unserved
            case "takeovers":
                return TakeoversAnswer(takeovers=self._inspection.takeovers(now_ns=now_ns))
            case _:
                return {"error": f"this version of gossipsa does not support the query {question.topic}"}

    async def _await_rechecks(self) -> None:
        """Let the owner get the verdicts on its copies first. It counts a late answer as a fault."""
        with trio.move_on_after(_LONG_PATIENCE_S):
            while self._inspection.is_rechecking_copies:  # noqa: ASYNC110 - the core has no event
                await trio.sleep(_RECHECK_POLL_S)

    async def move(self, client: ClientId) -> None:
        """Start a switchover of one of this gateway's clients to its first standby."""
        self._report(Report(event="move-requested", client=client))
        await self._tell(MoveClient(client=client))

    async def request_failback(self, client: ClientId, *, gateway: str) -> bool:
        """Ask a gateway to return a client that moved there from here. Returns whether it agreed."""
        question = AskGateway(number=0, topic="give-back", subject=client.hex())
        answers, _ = await self._ask({GatewayName(gateway): question})
        return any(answer.ok for answer in answers.values())

    async def _give_back(self, client: str, sender: GatewayName) -> object:
        """Return a client, but only to its previous owner, so that a stolen key cannot attract clients."""
        try:
            wanted = ClientId(bytes.fromhex(client))
        except ValueError:
            return {"error": "invalid client ID"}
        if not self._inspection.was_given_by(wanted, sender):
            return {"error": "the client is not here, or was not moved here from the requesting gateway"}
        self._report(Report(event="move-requested", client=wanted))
        await self._tell(MoveClient(client=wanted, to=sender))
        return {"ok": True}

    async def rehearse(self, gateway: GatewayName) -> Rehearsal:
        """Predict, from this gateway's state, what would happen if `gateway` failed."""
        (rehearsal,) = await _collect(self._inspection.rehearse(gateway), most=1)
        return rehearsal

    async def rehearse_death(self, gateway: str | None, *, alone: bool) -> object:
        """Get a gateway's own rehearsal, which is the most accurate, or else compute one from local copies.

        Raises GatewayNotFoundError.
        """
        name = GatewayName(gateway or self._inspection.name)
        if not self._inspection.knows(name):
            raise GatewayNotFoundError(
                f"the mesh has no gateway named {name[:64]}; `gossipsa members` lists them"
            )
        if name in self._inspection.live_peers() and not alone:
            question = AskGateway(number=0, topic="rehearse", subject=name)
            answers, _ = await self._ask({name: question})
            if name in answers:
                return answers[name]
        return await self._rehearse_with_drills(name)

    async def _rehearse_with_drills(self, gateway: GatewayName) -> Rehearsal:
        rehearsal = await self.rehearse(gateway)
        if gateway != self._inspection.name:
            return rehearsal
        status = self._status()
        stop = rehearsal.stop and self._judge_stop(rehearsal.stop, status)
        return msgspec.structs.replace(rehearsal, drills=status.drills, stop=stop)

    async def ask_some(self, topic: str, among: Collection[str], *, age_max_s: int = 0) -> None:
        """Query this gateway and some others for the daemon itself: only `note` gets the answers."""
        question = AskGateway(number=0, topic=topic, since=age_max_s)
        names = (name for name in self._inspection.live_peers() if name in among)
        answers, _ = await self._ask(dict.fromkeys(names, question))
        if topic == "doctor":
            await self.answer(question)
        await self._take_note(topic, answers)

    async def _take_note(self, topic: str, answers: Mapping[str, Any]) -> None:
        if self._note is not None:
            await self._note(topic, answers)

    async def ask_mesh(
        self, topic: str, *, subject: str = "", since: Mapping[str, int] | None = None, alone: bool = False
    ) -> MeshAnswer:
        """Query this gateway and, unless `alone` is set, the other live gateways.

        Args:
            since: by gateway, the number of the last event already seen.
        """
        since = since or {}
        own = self._inspection.name
        peers = () if alone else self._inspection.live_peers()
        able = [name for name in peers if self._inspection.serves_clients(name)]

        def question(name: GatewayName) -> AskGateway:
            return AskGateway(number=0, topic=topic, subject=subject, since=since.get(name, 0))

        answers, invalid = await self._ask({name: question(name) for name in able[:_ASKED_MAX]})
        silent = tuple(name for name in able[:_ASKED_MAX] if name not in answers)
        own_answer = await self.answer(question(own))
        await self._take_note(topic, answers)
        return MeshAnswer(
            answers={own: own_answer, **answers},
            silent=silent,
            invalid=invalid,
            not_asked=len(able[_ASKED_MAX:]),
        )

    async def _ask(
        self, questions: Mapping[GatewayName, AskGateway]
    ) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Asks all at once. Returns the valid answers by gateway, and the gateways with an invalid answer."""
        answers: dict[str, Any] = {}
        invalid: list[str] = []

        async def ask(name: GatewayName, question: AskGateway) -> None:
            self._number += 1
            key = (self._number, name)
            sender, receiver = trio.open_memory_channel[bytes](1)
            self._waiting[key] = sender
            try:
                numbered = msgspec.structs.replace(question, number=self._number)
                await self._tell(SayToGateway(to=name, message=numbered))
                answers[name] = _read(question.topic, await receiver.receive(), sender=name)
            except DaemonRefusedError:
                pass
            except InvalidAnswerError as error:
                invalid.append(name)
                detail = f"answer to {question.topic!r}: {error}"
                self._report(Report(event="answer-refused", gateway=name, detail=detail))
            finally:
                self._waiting.pop(key, None)

        is_long = any(
            each.topic == "rehearse" or (each.topic, each.subject) == ("doctor", _FRESH)
            for each in questions.values()
        )
        with trio.move_on_after(_LONG_PATIENCE_S if is_long else _PATIENCE_S):
            async with trio.open_nursery() as nursery:
                for name, question in questions.items():
                    nursery.start_soon(ask, name, question)
        return answers, tuple(sorted(invalid))


def _read(topic: str, answer: bytes, *, sender: GatewayName) -> Any:
    """Decodes and validates an answer. Raises InvalidAnswerError, or DaemonRefusedError for a refusal."""
    try:
        return checked_answer(topic, decode_answer(answer), sender=sender)
    except DaemonUnreachableError:
        raise InvalidAnswerError("it is not a JSON object") from None


async def _collect[T](found: Iterator[T | None], *, most: int) -> list[T]:
    """Collect up to `most` results, yielding regularly so that the gateway does not stall and appear dead."""
    taken: list[T] = []
    for index, each in enumerate(found, start=1):
        if each is not None:
            taken.append(each)
            if len(taken) == most:
                break
        if index % _LOOKED_AT_AT_ONCE == 0:
            await trio.lowlevel.checkpoint()
    await trio.lowlevel.checkpoint()
    return taken
