"""Sends the requests of drills to other gateways, and answers theirs."""

import itertools
from collections.abc import Awaitable, Callable

import trio

from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.model.questions import AnswerGateway, AskGateway
from gossipsa.daemon.features.drills.messages import (
    ANSWER_DECODER,
    REQUEST_DECODER,
    TOPIC,
    Answer,
    Objection,
    Refusal,
    Request,
)
from gossipsa.daemon.features.task import Topic
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.identifiers import GatewayName, Secret
from gossipsa.wire.codec import MessageDecodeError, encode

INVALID = Refusal(objection=Objection.CANNOT_TEST, cause="sent an invalid answer", remedy="see its log")
_NOT_UNDERSTOOD = Refusal(
    objection=Objection.CANNOT_TEST, cause="did not understand the request", remedy="upgrade it"
)
SILENT = Refusal(
    objection=Objection.CANNOT_TEST, cause="did not answer in time", remedy="run `gossipsa verify` again"
)
MESSAGES = Topic(TOPIC, numbers=range(1 << 63, (1 << 64) - 1))
_PATIENCE_S = 8.0
"""The first drill may have to wait for the kernel to load a cipher."""
_LOOK_S = 0.5
_REQUESTS_MAX = 128
"""The limit on queued requests, and on those being answered. Further ones are dropped."""


class Exchange:
    """Requests and answers. A request to this gateway itself is answered directly.

    Args:
        answer: carries out a request from a gateway.
        tell: passes an input to the core.
        is_live: False for a gateway whose answer is no longer worth waiting for.
    """

    def __init__(
        self,
        name: GatewayName,
        *,
        answer: Callable[[GatewayName, Request], Awaitable[Answer]],
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
        is_live: Callable[[GatewayName], bool],
    ) -> None:
        self._is_live = is_live
        self._name = name
        self._answer = answer
        self._tell = tell
        self._report = report
        self._numbers = itertools.count(MESSAGES.numbers.start)
        self._waiting: dict[tuple[int, GatewayName], trio.MemorySendChannel[bytes]] = {}
        self._asked, self._to_answer = trio.open_memory_channel[tuple[GatewayName, AskGateway]](_REQUESTS_MAX)

    def hear(self, heard: HeardFromGateway) -> bool:
        """Take a message from another gateway. Returns False if it is for another module. Never blocks."""
        message = heard.message
        if not isinstance(message, AskGateway | AnswerGateway) or not MESSAGES.includes(message):
            return False
        if isinstance(message, AnswerGateway):
            if waiting := self._waiting.pop((message.number, heard.sender), None):
                waiting.send_nowait(message.answer)
        elif self._asked.statistics().current_buffer_used < _REQUESTS_MAX:
            self._asked.send_nowait((heard.sender, message))
        return True

    async def ask(
        self,
        gateway: GatewayName,
        request: Request,
        *,
        within_s: float = _PATIENCE_S,
        is_obsolete: Callable[[], bool] = lambda: False,
    ) -> Answer:
        """Return a gateway's answer, or a `Refusal` that says why there is none."""
        key = (next(self._numbers), gateway)
        self._waiting[key], answers = trio.open_memory_channel[bytes](1)
        try:
            with trio.move_on_after(within_s):
                if gateway == self._name:
                    return await self._answer(gateway, request)
                await self._send(key[0], gateway, request)
                while self._is_live(gateway) and not is_obsolete():
                    with trio.move_on_after(_LOOK_S):
                        return ANSWER_DECODER.decode(await answers.receive())
        except MessageDecodeError:
            return INVALID
        finally:
            self._waiting.pop(key, None)
        return SILENT

    async def notify(self, gateway: GatewayName, request: Request) -> None:
        """Send a request to another gateway, and ignore its answer."""
        await self._send(next(self._numbers), gateway, request)

    async def _send(self, number: int, gateway: GatewayName, request: Request) -> None:
        question = AskGateway(number=number, topic=TOPIC, body=Secret(encode(request)))
        await self._tell(SayToGateway(to=gateway, message=question))

    async def run(self) -> None:
        """Answer other gateways until cancelled."""
        async with trio.open_nursery() as nursery:
            async for sender, question in self._to_answer:
                if len(nursery.child_tasks) < _REQUESTS_MAX:
                    nursery.start_soon(self._reply, sender, question)

    async def _reply(self, sender: GatewayName, question: AskGateway) -> None:
        with RequestBoundary("drill request", self._report, gateway=sender):
            try:
                answer = await self._answer(sender, REQUEST_DECODER.decode(question.body))
            except MessageDecodeError:
                answer = _NOT_UNDERSTOOD
            reply = AnswerGateway(number=question.number, answer=encode(answer))
            await self._tell(SayToGateway(to=sender, message=reply))
