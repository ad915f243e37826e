"""Puts a question to the session logs of several gateways, and answers theirs."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

import trio

from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import AnswerGateway, AskGateway
from gossipsa.daemon.features.sessions.messages import ANSWER_DECODER, QUESTION_DECODER, Answer, Fetch, Find
from gossipsa.daemon.features.task import Daemon, Topic
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.identifiers import GatewayName, Secret
from gossipsa.wire.codec import MessageDecodeError, encode

_TOPIC = "session-log"
MESSAGES = Topic(_TOPIC, numbers=range(6 << 56, 7 << 56))
_PATIENCE_S = 3.0
_QUESTIONS_MAX = 16
_SILENT = Answer("it did not answer in time")


class Exchange:
    """`answer` asks this gateway's own log."""

    def __init__(self, daemon: Daemon, answer: Callable[[Find | Fetch], Awaitable[Answer]]) -> None:
        self._daemon, self._answer = daemon, answer
        self._numbers = iter(MESSAGES.numbers)
        self._waiting: dict[tuple[int, GatewayName], trio.MemorySendChannel[bytes]] = {}
        self._asked, self._to_answer = trio.open_memory_channel[tuple[GatewayName, AskGateway]](
            _QUESTIONS_MAX
        )

    def hear(self, heard: HeardFromGateway) -> None:
        message = heard.message
        if isinstance(message, AnswerGateway):
            if (waiting := self._waiting.pop((message.number, heard.sender), None)) is not None:
                waiting.send_nowait(message.answer)
        elif isinstance(message, AskGateway):
            with suppress(trio.WouldBlock):
                self._asked.send_nowait((heard.sender, message))

    async def run(self) -> None:
        """Answer one question at a time."""
        async for sender, message in self._to_answer:
            with RequestBoundary(f"question {_TOPIC!r}", self._daemon.report, gateway=sender):
                try:
                    answer = await self._answer(QUESTION_DECODER.decode(message.body))
                except MessageDecodeError:
                    answer = Answer("its version of gossipsa does not support the question")
                reply = AnswerGateway(number=message.number, answer=encode(answer))
                await self._daemon.tell(SayToGateway(to=sender, message=reply))

    async def ask(self, names: Iterable[GatewayName], question: Find | Fetch) -> dict[GatewayName, Answer]:
        """Return an answer for each gateway, if only its `problem`."""
        answers = dict.fromkeys(names, _SILENT)

        async def ask_one(name: GatewayName) -> None:
            is_own = name == self._daemon.inspection.name
            answers[name] = await (self._answer(question) if is_own else self._ask_other(name, question))

        with trio.move_on_after(_PATIENCE_S):
            async with trio.open_nursery() as nursery:
                for name in answers:
                    nursery.start_soon(ask_one, name)
        return answers

    async def _ask_other(self, name: GatewayName, question: Find | Fetch) -> Answer:
        message = AskGateway(number=next(self._numbers), topic=_TOPIC, body=Secret(encode(question)))
        self._waiting[message.number, name], received = trio.open_memory_channel[bytes](1)
        try:
            await self._daemon.tell(SayToGateway(to=name, message=message))
            data = await received.receive()
        finally:
            self._waiting.pop((message.number, name), None)
        try:
            return ANSWER_DECODER.decode(data)
        except MessageDecodeError:
            # Every gateway refuses an unknown topic in JSON.
            is_older = data.startswith(b'{"error":')
            return Answer(
                "its version of gossipsa has no session log" if is_older else "its answer is invalid"
            )
