"""What a packet of another member does: its claims, then what it says about its sender, then its messages."""

from __future__ import annotations

from collections.abc import Sequence

from gossipsa.identifiers import BootId, GatewayName
from gossipsa.swim.allowance import SenderAllowances
from gossipsa.swim.claims_about_others import ClaimsAboutOthers
from gossipsa.swim.claims_about_us import ClaimsAboutUs
from gossipsa.swim.dissemination import PiggybackQueue
from gossipsa.swim.findings import Findings
from gossipsa.swim.hearing import Hearing
from gossipsa.swim.membership import Membership
from gossipsa.swim.messages import (
    Ack,
    DigestReply,
    DigestRequest,
    Fetch,
    Heard,
    IndirectAck,
    MemberState,
    Message,
    Nack,
    Ping,
    PingRequest,
    StateReply,
    StateRequest,
    StreamAck,
    StreamPing,
    SwimPacket,
    Update,
    Yielded,
    Yielding,
)
from gossipsa.swim.outbox import Outbox
from gossipsa.swim.outputs import Event, UpdatesRefused
from gossipsa.swim.probing import Probing
from gossipsa.swim.reunion import SeedCalls
from gossipsa.swim.state_exchange import StateExchange
from gossipsa.swim.way_checks import WayChecks

GOSSIPED_MAX = 32
"""Updates that arrive at one time and are passed on as news: what comes in bulk spreads in bulk."""


class Arrivals:
    """Hands everything in a packet to the part that it is for."""

    def __init__(
        self,
        *,
        name: GatewayName,
        boot: BootId,
        table: Membership,
        senders: SenderAllowances,
        hearing: Hearing,
        about_us: ClaimsAboutUs,
        about_others: ClaimsAboutOthers,
        findings: Findings,
        probing: Probing,
        ways: WayChecks,
        exchange: StateExchange,
        seeds: SeedCalls,
        news: PiggybackQueue,
        outbox: Outbox,
        events: list[Event],
    ) -> None:
        """Args:
        senders: how many updates of each are taken in.
        events: what is to be reported is added to it.
        """
        self._name = name
        self._boot = boot
        self._table = table
        self._senders = senders
        self._hearing = hearing
        self._about_us = about_us
        self._about_others = about_others
        self._findings = findings
        self._probing = probing
        self._ways = ways
        self._exchange = exchange
        self._seeds = seeds
        self._news = news
        self._outbox = outbox
        self._events = events

    def hear(self, sender: GatewayName, packet: SwimPacket, *, now_ns: int) -> None:
        """Take in a packet of an authenticated sender."""
        if sender == self._name:
            if packet.boot != self._boot:
                self._about_us.tell_clash(packet.boot)
                self._take_in(packet.updates, sender, quiet=False, now_ns=now_ns)
            return
        if self._table.expelled(sender):
            return
        if self._table.live(sender):
            self._hearing.heard(now_ns=now_ns)
        # The state that a newcomer asked for is known to the others already.
        quiet = len(packet.updates) > GOSSIPED_MAX or (
            not self._seeds.joined and any(isinstance(message, StateReply) for message in packet.messages)
        )
        self._take_in(packet.updates, sender, quiet=quiet, now_ns=now_ns)
        self._note_sender(sender, packet, now_ns)
        for message in packet.messages:
            self._handle(sender, packet.boot, message, now_ns)

    def _take_in(self, updates: Sequence[Update], sender: GatewayName, *, quiet: bool, now_ns: int) -> None:
        allowed = self._senders.take(sender, len(updates), now_ns) if updates else 0
        refused = len(updates) - allowed
        # Who bears witness may be known from the same packet.
        for update in sorted(updates[:allowed], key=lambda update: bool(update.evidence)):
            if update.member == self._name:
                self._about_us.answer(update, sender, now_ns=now_ns)
            elif self._about_others.hear(update, sender, quiet=quiet, now_ns=now_ns):
                self._news.known_by(sender, update)
            else:
                refused += 1
        if refused:
            self._events.append(UpdatesRefused(sender=sender, count=refused))

    def _note_sender(self, sender: GatewayName, packet: SwimPacket, now_ns: int) -> None:
        member = self._table.get(sender)
        if member is None:
            introduced = (StateRequest, StateReply, DigestRequest, DigestReply)
            if not any(isinstance(message, introduced) for message in packet.messages):
                self._exchange.compare(sender, now_ns=now_ns)
        elif member.boot != packet.boot:
            # It learns with our next packet as what it is known, and outbids it.
            member.spoken_boot = packet.boot
            self._outbox.open(sender)
        else:
            member.spoken_boot = None
            self._findings.heard(member, now_ns=now_ns)
            self._about_us.pass_on_farewell(member)
            if member.state is MemberState.FAILED:
                self._outbox.open(sender)

    def _handle(self, sender: GatewayName, boot: BootId, message: Message, now_ns: int) -> None:
        match message:
            case Ping():
                self._probing.handle_ping(sender, message, now_ns=now_ns)
            case Ack():
                self._findings.answered(self._probing.handle_ack(sender, boot, message, now_ns=now_ns))
            case StreamPing():
                self._ways.handle_stream_ping(sender, message, now_ns=now_ns)
            case StreamAck():
                self._findings.answered(self._probing.handle_stream_ack(sender, boot, message, now_ns=now_ns))
            case PingRequest():
                self._probing.handle_ping_request(sender, message, now_ns=now_ns)
            case IndirectAck():
                self._probing.handle_indirect_ack(sender, message, now_ns=now_ns)
            case Nack():
                self._probing.handle_nack(sender, message)
            case Heard():
                self._findings.heard_by_another(sender, message)
            case StateRequest():
                self._exchange.handle_state_request(sender, message, now_ns=now_ns)
            case StateReply():
                self._seeds.answered(sender, part=message.part, parts=message.parts)
            case DigestRequest():
                self._exchange.handle_digest_request(sender, message, now_ns=now_ns)
            case DigestReply():
                self._exchange.handle_digest_reply(sender, message, now_ns=now_ns)
            case Fetch():
                self._exchange.handle_fetch(sender, message, now_ns=now_ns)
            case Yielding():
                self._about_us.handle_yielding(sender, boot, message)
            case Yielded():
                self._about_us.handle_yielded(sender, message, now_ns=now_ns)
