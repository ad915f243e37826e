"""Passes mesh messages, IKE and ESP packets, and the time to the replica, the standby and the owner."""

import os
from collections.abc import Callable
from typing import Any

from examples.observer.introductions import Endpoint
from examples.observer.kinds import Message
from examples.observer.observer import Observer
from examples.observer.standby.link import NON_ESP_MARKER, REFUSED, Link, Metadata
from examples.observer.standby.owner import Owner
from examples.observer.standby.records import (
    U64,
    Amendment,
    ClaimAnswer,
    ClientClaim,
    CounterUpdate,
    GroupClients,
    Instance,
    Name,
    Ownership,
    PackedEndpoint,
    RecordCopy,
    Version,
    read,
)
from examples.observer.standby.redirect import is_probe_response, reject_probe
from examples.observer.standby.replica import Replica
from examples.observer.standby.takeover import Takeovers

_CAPACITY = 100


class Roles:
    """Makes an observer a gateway that sends and receives IKE and ESP in UDP at the endpoint `ike`."""

    def __init__(self, observer: Observer, ike: Endpoint, draw: Callable[[int], bytes] = os.urandom) -> None:
        self.ike = ike
        self.link = Link(observer, ike, draw)
        self.replica, self.owner = Replica(self.link), Owner(self.link)
        self._takeovers = Takeovers(self.link, self.replica, self.owner)
        self._version_handlers: dict[int, Callable[[Instance, Version], None]] = {
            Message.ACKNOWLEDGE_RECORDS: self.owner.record_acknowledged,
            Message.DROP_RECORDS: self.replica.drop,
            Message.RELEASE_RECORDS: self.replica.release,
            Message.END_CLAIMS: self._takeovers.hear_end,
            Message.OFFER_CLIENTS: self._refuse_offer,
        }
        """For the messages that are an array of record versions."""
        observer.extend(Metadata(1, _CAPACITY, [self.link.local.address]), self.hear_message)

    def tick(self, now_s: float) -> None:
        self.link.now_s = now_s
        self.replica.tick()
        self._takeovers.tick()
        self.owner.tick()
        self.link.flush()

    def hear_datagram(self, data: bytes, source: Endpoint, now_s: float) -> None:
        self.link.now_s, message = now_s, data.removeprefix(NON_ESP_MARKER)
        if not data.startswith(NON_ESP_MARKER):
            self.owner.hear_esp(data, source)
        elif is_probe_response(message):
            self._takeovers.hear_probe_response(message[:8])
        elif rejection := reject_probe(message):
            self.link.send_ike(PackedEndpoint(*source.packed()), rejection)
        else:
            self._takeovers.hear_ike(message)

    def hear_message(self, name: str, boot: bytes, message: list[Any], now_s: float) -> None:
        """Handle a mesh message. Raises Garbage, before any change, if the message is malformed."""
        self.link.now_s = now_s
        self._dispatch(Instance(name, boot), message)
        self._takeovers.end_obsolete()
        self.link.flush()

    def _dispatch(self, sender: Instance, message: list[Any]) -> None:
        link, replica, owner, takeovers = self.link, self.replica, self.owner, self._takeovers
        match message:
            case [Message.PUT_RECORDS, copies, *_]:
                for copy in read(list[RecordCopy], copies):
                    record = copy.record
                    is_for_us = (record.owner, record.epoch.boot) == sender and link.me in record.replicas
                    if is_for_us and record.is_well_formed and not owner.keeps(sender, record.ownership):
                        replica.put(sender, copy)
            case [Message.AMEND_RECORDS, *values]:
                replicas, amendments = read(tuple[list[Instance], list[Amendment]], values)
                for amendment in amendments:
                    replica.amend(sender, replicas, amendment)
            case [Message.UPDATE_COUNTERS, updates, *rest]:
                updates, number = read(tuple[list[CounterUpdate], U64], [updates, *rest, 0])
                for update in updates:
                    replica.count(sender, update)
                link.send(sender.gateway, Message.ACKNOWLEDGE_COUNTERS, number)
            case [Message.ACKNOWLEDGE_VERDICTS, int(number), *_]:
                replica.verdicts_acknowledged(number)
            case [Message.RECALL_RECORDS, *_]:
                replica.return_records(sender)
            case [Message.CLAIM, *values]:
                former, claims = read(tuple[Name, list[ClientClaim]], values)
                for claim in claims:
                    answer = (claim.client, claim.epoch, *takeovers.judge(sender, former, claim))
                    link.add(sender.gateway, Message.ANSWER_CLAIMS, answer)
            case [Message.CLAIM_GROUP, number, _, _, _, _, clients, *_]:
                # Section 12.8: as exceptions, the clients are claimed singly.
                number, clients = read(tuple[U64, GroupClients], [number, clients])
                link.send(sender.gateway, Message.ANSWER_GROUP_CLAIM, number, False, clients)
            case [Message.ANSWER_CLAIMS, answers, *_]:
                for each in read(list[ClaimAnswer], answers):
                    takeovers.hear_answer(sender, each)
            case [Message.ANNOUNCE_OWNERSHIP, ownerships, *_]:
                for ownership in read(list[Ownership], ownerships):
                    is_known = ownership.owner == link.me.gateway or link.members.get(ownership.owner)
                    if is_known and not owner.keeps(sender, ownership) and ownership.owner != link.me.gateway:
                        replica.hear_announcement(sender, ownership)
            case [Message.ACKNOWLEDGE_OWNERSHIP, ownerships, *_]:
                for ownership in read(list[Ownership], ownerships):
                    owner.ownership_acknowledged(sender, ownership)
            case [int(kind), versions, *_] if kind in self._version_handlers:
                for version in read(list[Version], versions):
                    self._version_handlers[kind](sender, version)

    def _refuse_offer(self, sender: Instance, offer: Version) -> None:
        self.link.add(sender.gateway, Message.ANSWER_OFFERS, (offer.client, offer.epoch, REFUSED))
