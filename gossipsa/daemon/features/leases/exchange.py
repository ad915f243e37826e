"""Asks other gateways for their share of a pool, and answers them."""

import os
import zlib
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Annotated

import msgspec
import trio

from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.model.questions import AnswerGateway, AskGateway
from gossipsa.daemon.features.leases.ledger import WINDOW, Bits, Range, below
from gossipsa.daemon.features.leases.share import Share, Tenant
from gossipsa.daemon.features.task import Topic
from gossipsa.identifiers import GatewayName

_TOPIC = "leases"
MESSAGES = Topic(_TOPIC, numbers=range(5 << 56, 6 << 56))
_PATIENCE_S, _LOOK_S = 1.0, 0.05
_QUEUED_MAX = 256
_REMOVED = "removed"
"""The subject of the notice that the sender is taken out of the mesh for good."""
TENANTS_MAX = 1_024

Hex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]+\Z", max_length=WINDOW // 4)]


class _Answer(msgspec.Struct, omit_defaults=True):
    """A `Share`. A gateway without such a pool may answer with an error, which reads as no share."""

    served: Hex = "0"
    blocked: Hex = "0"
    claimed: Hex = "0"
    fixed: Hex = "0"
    top: int | None = None
    holder: bool = False
    wants: Annotated[int, msgspec.Meta(ge=0)] = 0
    current: bool = True
    allotted: bytes | None = None
    """Present whenever `top` is, even if it is empty: 0.8.0 takes its absence for an older gateway."""
    intent: bytes = b""
    tenants: Annotated[tuple[Tenant, ...], msgspec.Meta(max_length=TENANTS_MAX)] = ()


def pack(bits: Bits) -> bytes:
    """For a set that spans the pool, but is regular."""
    return zlib.compress(bits.to_bytes((bits.bit_length() + 7) // 8, "little"), 1) if bits else b""


def unpack(data: bytes) -> Bits:
    """Raises ValueError."""
    try:
        return int.from_bytes(zlib.decompressobj().decompress(data, WINDOW // 8), "little")
    except zlib.error as error:
        raise ValueError(error) from None


def encode_share(share: Share) -> bytes:
    answer = _Answer(
        served=f"{share.served:x}",
        blocked=f"{share.blocked:x}",
        claimed=f"{share.claimed:x}",
        fixed=f"{share.fixed:x}",
        top=share.top,
        holder=share.is_holder,
        wants=share.wants,
        current=share.is_current,
        allotted=None if share.top is None else pack(share.allotted),
        intent=pack(share.intent & ~share.blocked),
        tenants=share.tenants,
    )
    return msgspec.json.encode(answer)


def decode_share(data: bytes, pool: Range) -> Share:
    """Raises ValueError."""
    try:
        answer, whole = msgspec.json.decode(data, type=_Answer), below(pool.size)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(error) from None
    intent = unpack(answer.intent) & whole
    return Share(
        served=int(answer.served, 16) & whole,
        blocked=int(answer.blocked, 16) & whole & ~intent,
        claimed=int(answer.claimed, 16) & whole,
        allotted=unpack(answer.allotted or b"") & whole,
        intent=intent,
        fixed=int(answer.fixed, 16) & whole,
        top=answer.top,
        is_holder=answer.holder and answer.top is not None,
        wants=answer.wants,
        tenants=answer.tenants,
        is_current=answer.current,
    )


class Exchange:
    """`share` returns this gateway's part in a range, and `tell` passes an input to the core.

    Attributes:
        on_urgency: called when another gateway needs this one to look at its share soon.
        on_removal: called with a gateway that is taken out of the mesh for good.
    """

    def __init__(self, share: Callable[[Range], Share], tell: Callable[[Input], Awaitable[None]]) -> None:
        self._share, self._tell = share, tell
        self.on_urgency: Callable[[], None] = lambda: None
        self.on_removal: Callable[[GatewayName], None] = lambda _: None
        self._waiting: dict[int, trio.MemorySendChannel[tuple[GatewayName, bytes]]] = {}
        self._asked, self._questions = trio.open_memory_channel[tuple[GatewayName, AskGateway]](_QUEUED_MAX)

    def hear(self, heard: HeardFromGateway) -> None:
        message = heard.message
        with suppress(trio.WouldBlock):
            if isinstance(message, AskGateway) and message.subject == _REMOVED:
                self.on_removal(heard.sender)
            elif isinstance(message, AskGateway):
                if message.since:
                    self.on_urgency()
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

    async def announce_removal(self, gateways: Collection[GatewayName]) -> None:
        for name in gateways:
            await self._tell(
                SayToGateway(to=name, message=AskGateway(number=0, topic=_TOPIC, subject=_REMOVED))
            )

    async def ask(
        self,
        gateways: Collection[GatewayName],
        pool: Range,
        *,
        live: Callable[[], Collection[GatewayName]],
        is_urgent: bool = False,
    ) -> dict[GatewayName, Share]:
        """Return the answers that arrive in time. Each was made after this call began.

        A gateway that is no longer `live` is not waited for: its successor needs free addresses now.
        """
        number = MESSAGES.numbers[int.from_bytes(os.urandom(7))]
        self._waiting[number], answers = trio.open_memory_channel[tuple[GatewayName, bytes]](len(gateways))
        question = AskGateway(number=number, topic=_TOPIC, subject=str(pool), since=int(is_urgent))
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
