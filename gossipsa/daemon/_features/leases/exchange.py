"""Asks other gateways for their share of a pool, and answers them."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Annotated

import msgspec
import trio

from gossipsa.core.mesh.questions import AnswerGateway, AskGateway, HeardFromGateway, SayToGateway
from gossipsa.core.model.inputs import Input
from gossipsa.daemon._features.leases.ledger import WINDOW, Range, below
from gossipsa.daemon._features.leases.plan import Share
from gossipsa.daemon._features.task import Topic
from gossipsa.identifiers import GatewayName

_TOPIC = "leases"
MESSAGES = Topic(_TOPIC, numbers=range(5 << 56, 6 << 56))
_PATIENCE_S, _LOOK_S = 1.0, 0.05
_QUEUED_MAX = 256

Hex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]+\Z", max_length=WINDOW // 4)]


class _Answer(msgspec.Struct, omit_defaults=True):
    """A `Share`. An earlier release answers with an error, which reads as no share."""

    served: Hex = "0"
    blocked: Hex = "0"
    claimed: Hex = "0"
    fixed: Hex = "0"
    top: int | None = None
    holder: bool = False
    wants: Annotated[int, msgspec.Meta(ge=0)] = 0
    current: bool = True


def encode_share(share: Share) -> bytes:
    served, blocked, claimed, fixed = map(
        "{:x}".format, (share.served, share.blocked, share.claimed, share.fixed)
    )
    return msgspec.json.encode(
        _Answer(served, blocked, claimed, fixed, share.top, share.is_holder, share.wants, share.is_current)
    )


def decode_share(data: bytes, pool: Range) -> Share:
    """Raises ValueError."""
    try:
        answer, whole = msgspec.json.decode(data, type=_Answer), below(pool.size)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(error) from None
    return Share(
        served=int(answer.served, 16) & whole,
        blocked=int(answer.blocked, 16) & whole,
        claimed=int(answer.claimed, 16) & whole,
        fixed=int(answer.fixed, 16) & whole,
        top=answer.top,
        is_holder=answer.holder and answer.top is not None,
        wants=answer.wants,
        is_current=answer.current,
    )


class Exchange:
    """`share` returns this gateway's part in a range, and `tell` passes an input to the core."""

    def __init__(self, share: Callable[[Range], Share], tell: Callable[[Input], Awaitable[None]]) -> None:
        self._share, self._tell = share, tell
        self._waiting: dict[int, trio.MemorySendChannel[tuple[GatewayName, bytes]]] = {}
        self._asked, self._questions = trio.open_memory_channel[tuple[GatewayName, AskGateway]](_QUEUED_MAX)

    def hear(self, heard: HeardFromGateway) -> None:
        message = heard.message
        with suppress(trio.WouldBlock):
            if isinstance(message, AskGateway):
                self._asked.send_nowait((heard.sender, message))
            elif isinstance(message, AnswerGateway) and message.number in self._waiting:
                self._waiting[message.number].send_nowait((heard.sender, message.answer))

    async def answer(self) -> None:
        """Run until cancelled."""
        async for sender, question in self._questions:
            try:
                pool = Range.parse(question.subject)
            except ValueError:
                continue
            answer = AnswerGateway(number=question.number, answer=encode_share(self._share(pool)))
            await self._tell(SayToGateway(to=sender, message=answer))

    async def ask(
        self, gateways: Collection[GatewayName], pool: Range, *, live: Callable[[], Collection[GatewayName]]
    ) -> dict[GatewayName, Share]:
        """Return the answers that arrive in time. Each was made after this call began.

        A gateway that is no longer `live` is not waited for: its successor needs free addresses now.
        """
        number = MESSAGES.numbers[int.from_bytes(os.urandom(7))]
        self._waiting[number], answers = trio.open_memory_channel[tuple[GatewayName, bytes]](len(gateways))
        question = AskGateway(number=number, topic=_TOPIC, subject=str(pool))
        shares: dict[GatewayName, Share] = {}
        with trio.move_on_after(_PATIENCE_S):
            for name in gateways:
                await self._tell(SayToGateway(to=name, message=question))
            while len(shares) < len(gateways):
                with trio.move_on_after(_LOOK_S) as pause, suppress(ValueError):
                    name, data = await answers.receive()
                    shares[name] = decode_share(data, pool)
                if pause.cancelled_caught and ({*gateways} - shares.keys()).isdisjoint(live()):
                    break
        del self._waiting[number]
        return shares
