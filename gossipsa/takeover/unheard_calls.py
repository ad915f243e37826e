"""Clients that may have obeyed a gateway, unheard: whoever called them, and their owner, find out.

`CalledAway`, at the owner: clients that another gateway, which took us for dead, told to come. They may have
obeyed it, though it heard no answer. A taker says at once when it has called a client whose owner turns out
to be alive, and again how that ended: until then it may take the client, and nothing needs to be done. If it
leaves the client to us, or dies before it says anything, the client is called back (handover.py), unless it
is heard.

`CalledOwners`, at the taker: whose clients it told to come, kept over restarts. A gateway that is cut off
from the mesh takes the others for dead, calls their clients, and may die before any of them could hear of it.
Clients that obeyed it have no gateway then, and their owners take them for idle. So the owners' names go to
disk when clients of theirs are called: the next boot tells them, and they call back whoever has been silent
since. An owner whose gossipsa alone began anew meanwhile finds its clients with its IKE daemon, and needs the
word as much.

`StrayClients`, at a replica: clients that speak to it though their owner lives. A gateway that took the owner
for dead told them to come, and died before the owner could hear of it. Its next boot knows nothing of that,
and its IKE daemon ignores them; to the owner they are like clients that have nothing to say. But the gateway
gets a copy of the record again, and with it the keys: it knows the client when that asks for something, and
tells the owner, which calls the client back (handover.py).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import msgspec

from gossipsa.core.effects import RememberCalledOwners
from gossipsa.core.outbox import Outbox
from gossipsa.identifiers import ClientId, Endpoint, GatewayName, Holder
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.ike_window import is_recent_request
from gossipsa.takeover.messages import AnswerOffers, OfferAnswer, OfferOutcome, TellOfCalls
from gossipsa.takeover.part import Part, Shared

_MS = 1_000_000
RECENT_NS = 2_500 * _MS
"""A client that was heard within this time may still be here: counters are read about once a second."""
FRESH_NS = 1_200 * _MS
"""What is read sooner after a conflict came up may have arrived before."""
PATIENCE_NS = 3_000 * _MS
"""A client that says nothing for so long after a conflict came up is the rival's."""
_KEPT_MAX = 65_536

T = TypeVar("T")


class Call(msgspec.Struct, frozen=True):
    """Who called a client."""

    taker: Holder
    next_message_id: int
    """That the client expects of its gateway, as far as the taker knew."""
    ended_ns: int = 0
    """When the taker left the client to us, or was lost."""
    was_told: bool = True
    """False if the other gateway only heard it: one that has changed its network asks all gateways that it
    knows, and stays with the one that answers."""

    @property
    def heard_from_ns(self) -> int:
        """A client that was heard here since then is here."""
        return self.ended_ns + (FRESH_NS if self.was_told else -FRESH_NS)


class CalledAway:
    """The calls that we were told of: those whose end the taker has still to tell, and those to undo."""

    def __init__(self) -> None:
        self._open: dict[ClientId, Call] = {}
        self._ended: dict[ClientId, Call] = {}
        self._hurried: dict[ClientId, Call] = {}

    def __contains__(self, client: object) -> bool:
        """True for one that was left to us, and is yet to be called back."""
        return client in self._ended or client in self._hurried

    def begin(self, client: ClientId, call: Call) -> None:
        """The taker waits for the client's answer."""
        remember(self._open, client, call)

    def end(self, client: ClientId, call: Call) -> None:
        """The taker left the client to us. The first word of it counts."""
        self._open.pop(client, None)
        known = self._ended.get(client)
        if known is None or (call.was_told and not known.was_told):
            remember(self._ended, client, call)
        elif known.was_told and not call.was_told:
            # It was told to come, and is heard elsewhere: there is nothing to wait for.
            self.hurry(client)

    def hurry(self, client: ClientId) -> None:
        """One that was left to us is called back at once."""
        if client in self._ended:
            remember(self._hurried, client, self._ended.pop(client))

    def taker_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """It failed, left, or began anew: it will never say how its calls ended."""
        for client, call in tuple(self._open.items()):
            if call.taker.gateway == name:
                self.end(client, msgspec.structs.replace(call, ended_ns=now_ns))

    def next_deadline_ns(self) -> int | None:
        """When the next client has been silent for long enough to be called back."""
        if self._hurried:
            return next(iter(self._hurried.values())).ended_ns
        return next(iter(self._ended.values())).ended_ns + PATIENCE_NS if self._ended else None

    def pop_due(self, now_ns: int) -> tuple[ClientId, Call] | None:
        """The next client to call back, if it is time."""
        due_ns = self.next_deadline_ns()
        if due_ns is None or now_ns < due_ns:
            return None
        calls = self._hurried or self._ended
        client = next(iter(calls))
        return client, calls.pop(client)


def remember(kept: dict[ClientId, T], client: ClientId, value: T) -> None:
    """Of too many, the oldest is forgotten."""
    kept[client] = value
    if len(kept) > _KEPT_MAX:
        del kept[next(iter(kept))]


CALLED_OWNERS_MAX = 256
_CALLING_BACK_NS = 10_000_000_000
"""An owner that begins anew so soon after it was told has not come to call its clients back."""

_TELLING_NS = 10_000_000_000
"""An owner that lives has heard of all its clients within that time."""


class CalledOwners:
    """The owners, by boot.

    Args:
        earlier: those that an earlier boot of ours left behind.
    """

    def __init__(self, *, outbox: Outbox, earlier: tuple[Holder, ...]) -> None:
        self._outbox = outbox
        self._earlier = dict.fromkeys(earlier[:CALLED_OWNERS_MAX])
        self._ours: dict[Holder, None] = {}
        self._alive_ns: dict[GatewayName, int] = {}
        """Since when those of `_ours` live that are being told."""
        self._told_ns: dict[GatewayName, int] = {}
        self._to_tell_again: dict[GatewayName, None] = {}

    def add(self, owner: Holder) -> None:
        """One of its clients is about to be called."""
        self._alive_ns.pop(owner.gateway, None)
        if owner not in self._ours:
            self._ours[owner] = None
            self._remember()

    def hear(self, sender: Holder, *, now_ns: int) -> None:
        """A gateway speaks to us, and will hear us: it learns what an earlier boot could not tell."""
        for told in [each for each, since_ns in self._alive_ns.items() if now_ns - since_ns >= _TELLING_NS]:
            self._forget_ours(told)
        name = sender.gateway
        if any(owner.gateway == name for owner in self._earlier):
            self._told_ns[name] = now_ns
            self._earlier = {owner: None for owner in self._earlier if owner.gateway != name}
            self._remember()
        elif name in self._to_tell_again:
            del self._to_tell_again[name]
        else:
            return
        self._outbox.send(name, TellOfCalls())

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """Whatever this boot has done with its clients, it is told client by client (takeovers.py): of those
        that are ours by now, once there are copies (news.py). Until then we may die."""
        if any(owner.gateway == name for owner in self._ours):
            self._alive_ns[name] = now_ns

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """It has forgotten what it was told of its clients."""
        told_ns = self._told_ns.pop(name, None)
        if told_ns is not None and now_ns - told_ns < _CALLING_BACK_NS:
            self._to_tell_again[name] = None
        self._forget_ours(name)

    def _forget_ours(self, name: GatewayName) -> None:
        self._alive_ns.pop(name, None)
        before = len(self._ours)
        self._ours = {owner: None for owner in self._ours if owner.gateway != name}
        if len(self._ours) != before:
            self._remember()

    def _remember(self) -> None:
        owners = tuple({**self._ours, **self._earlier})
        self._outbox.do(RememberCalledOwners(owners=owners[:CALLED_OWNERS_MAX]))


class StrayClients(Part):
    """Hears them, and tells their owners.

    Args:
        is_being_taken: True for a client with which a takeover of ours has begun.
        claim_if_served: tells the owner of a record that the client is ours, if it is under another id.
    """

    def __init__(
        self,
        shared: Shared,
        *,
        is_being_taken: Callable[[ClientId], bool],
        claim_if_served: Callable[[ClientRecord], bool],
    ) -> None:
        super().__init__(shared)
        self._is_being_taken = is_being_taken
        self._claim_if_served = claim_if_served

    def hear(self, header: Header, data: bytes, source: Endpoint) -> None:
        """An IKE message arrived, perhaps of a client that should be elsewhere."""
        if header.is_response:
            return
        record = self._store.of_ike_sa(IkeSpis(header.spi_i, header.spi_r))
        if (
            record is None
            or not self._peers.is_live(record.owner)
            or self._is_being_taken(record.client)
            or not is_recent_request(header, data, record.state.ike_sa)
            or self._claim_if_served(record)
        ):
            return
        self._outbox.report("client-astray", client=record.client, gateway=record.owner)
        answer = OfferAnswer(
            client=record.client,
            epoch=record.epoch,
            outcome=OfferOutcome.GAVE_UP,
            next_message_id=record.state.ike_sa.message_id_initiator,
            remote=source,
        )
        self._outbox.send(record.owner, AnswerOffers(answers=(answer,)))
