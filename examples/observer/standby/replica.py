"""The replica role (section 11): stores other gateways' records, and the lanes granted with them."""

from dataclasses import dataclass

from examples.observer.kinds import Message
from examples.observer.standby.ipsec import CIPHERS, PRFS
from examples.observer.standby.link import BATCH, Link, batches
from examples.observer.standby.records import (
    Amendment,
    CounterUpdate,
    Instance,
    KeyNumbers,
    Ownership,
    Record,
    RecordCopy,
    Version,
)

LANES, BLOCK, FIRST_BLOCK, END_BLOCK = 64, 1 << 20, 1 << 10, 1 << 11
"""Block b has the sequence numbers from b * BLOCK, and belongs to lane b % LANES."""
_CONNECTION = "demo"
_TUNNEL = 2
_COPIES_MAX, _KEYS_MAX = 10_000, 1_000_000
_RESEND_S, _HOLD_S = 1.0, 3_600.0

Key = tuple[int, Instance]
"""The outbound SPI and the creator of one of a client's keys."""


@dataclass
class Copy:
    record: Record
    lanes: dict[Key, int]
    """The lanes that this instance holds, as bit sets. They are lost when the copy is dropped."""
    obstacle: str
    """Why this gateway could not serve the client; empty if it could."""
    expires_s: float
    is_released: bool = False

    def first_block(self, key: KeyNumbers) -> range | None:
        """Return our first block above all numbers that may have been sent under a key (rule R4)."""
        sent = (each.sent for each in self.record.counters if each.outbound_spi == key.outbound_spi)
        lanes = self.lanes.get(key[:2], 0)
        for block in range(max(FIRST_BLOCK, max([key.ceiling, *sent]) // BLOCK + 1), END_BLOCK):
            if lanes >> block % LANES & 1:
                return range(block * BLOCK, (block + 1) * BLOCK)
        return None


class Replica:
    def __init__(self, link: Link) -> None:
        self.copies: dict[bytes, Copy] = {}
        self._link = link
        self._granted: dict[tuple[bytes, Key], int] = {}
        """Every lane that was ever granted to this instance. None is accepted twice (rule R2)."""
        self._verdicts: dict[bytes, int] = {}
        """Clients with an unacknowledged verdict, and the number of the last message that contained it."""
        self._number, self._due_s = 0, 0.0

    def put(self, sender: Instance, received: RecordCopy) -> None:
        record, known = received.record, self.copies.get(received.record.client)
        if known is None and len(self.copies) >= _COPIES_MAX:
            return
        if known and known.record.owner != record.owner:
            if known.record.ownership.is_confirmed_after(record.ownership):
                self._correct(sender.gateway, known.record)
                return
            if known.record.epoch < record.epoch and self._link.live(known.record.owner):
                self._correct(known.record.owner, record)
        if known is None or known.record.version < record.version:
            self._store(received, known)
        if self._current(sender, record.version):
            self._link.add(sender.gateway, Message.ACKNOWLEDGE_RECORDS, record.version)

    def _store(self, received: RecordCopy, known: Copy | None) -> None:
        record, grants, lanes = received.record, dict(received.grants), {}
        for key in record.keys:
            seen = self._granted.get((record.client, key[:2]), 0)
            fresh = grants.get(key.outbound_spi, 0) & ~seen if len(self._granted) < _KEYS_MAX else 0
            if fresh:
                self._granted[record.client, key[:2]] = seen | fresh
            lanes[key[:2]] = fresh | (known.lanes.get(key[:2], 0) if known else 0)
        if known is not None:
            record = record.with_ceilings(
                {k.outbound_spi: k.ceiling for k in known.record.keys if k[:2] in lanes}
            )
            if known.record.epoch == record.epoch:
                record = record.with_counters(known.record.counters)
        copy = self.copies[record.client] = Copy(record, lanes, "", self._link.now_s + _HOLD_S)
        copy.obstacle = self._obstacle(copy)
        if copy.obstacle or (known and known.obstacle):
            # Without a verdict, the owner would count this copy as protection.
            self._verdicts[record.client] = 0

    def _obstacle(self, copy: Copy) -> str:
        sa, (ike_sas, children, uncarried) = copy.record.ike_sa, copy.record.state
        if sa.connection != _CONNECTION:
            return f"no-connection: the observer serves only the connection '{_CONNECTION}'"
        if len(sa.remote.address) != len(self._link.local.address):
            return "no-address: the observer's IKE address is of the other family"
        if uncarried or any(child.mode != _TUNNEL or child.ipcomp for child in children):
            return "other: the observer supports only plain tunnel mode"
        if not all(
            each.is_sk_d_known and {each.prf, each.old_prf or each.prf} <= PRFS.keys() for each in ike_sas
        ):
            return "other: the observer cannot derive the keys"
        ciphers = {(each.encryption, each.encryption_key_bits) for each in ike_sas}
        if not ciphers | {(each.encryption, each.encryption_key_bits) for each in children} <= CIPHERS:
            return "other: the observer supports only AES-GCM and ChaCha20-Poly1305"
        if not all(map(copy.first_block, copy.record.keys)):
            return "other: the observer has no lane, and cannot rekey"
        return ""

    def amend(self, sender: Instance, replicas: list[Instance], change: Amendment) -> None:
        version = Version(*change[:3])
        copy = self._current(sender, version)
        if copy and change.since <= copy.record.sequence < change.sequence:
            copy.record = copy.record._replace(sequence=change.sequence, replicas=replicas).with_ike_sa(
                message_id_initiator=change.message_id_initiator,
                message_id_responder=change.message_id_responder,
            )
        if copy and copy.record.sequence >= change.sequence:
            self._link.add(sender.gateway, Message.ACKNOWLEDGE_RECORDS, version)

    def count(self, sender: Instance, update: CounterUpdate) -> None:
        if copy := self._current(sender, Version(update.client, update.epoch, 0)):
            copy.record = copy.record.with_counters(update.counters)

    def drop(self, sender: Instance, version: Version) -> None:
        copy = self.copies.get(version.client)
        if copy and copy.record.owner == sender.gateway and copy.record.version <= version:
            del self.copies[version.client]
        self._link.add(sender.gateway, Message.ACKNOWLEDGE_DROPS, version)

    def release(self, sender: Instance, version: Version) -> None:
        copy = self.copies.get(version.client)
        if copy and copy.record.owner == sender.gateway and copy.record.epoch <= version.epoch:
            copy.is_released = True

    def hear_announcement(self, sender: Instance, ownership: Ownership) -> None:
        copy = self.copies.get(ownership.client)
        if ownership.owner != sender.gateway:
            # Only the new owner's own announcement makes a copy obsolete. Prompt the owner to send one.
            if copy and copy.record.epoch < ownership.epoch:
                self._correct(ownership.owner, copy.record)
        elif copy and copy.record.epoch > ownership.epoch:
            self._correct(sender.gateway, copy.record)
        else:
            if copy and copy.record.epoch < ownership.epoch:
                del self.copies[ownership.client]
            self._link.add(sender.gateway, Message.ACKNOWLEDGE_OWNERSHIP, ownership)

    def return_records(self, to: Instance) -> None:
        """Give a restarted owner the records of its earlier instances, all in one response."""
        records = [copy.record for copy in self.copies.values() if copy.record.owner == to.gateway]
        parts = batches([record for record in records if record.epoch.boot != to.boot]) or [[]]
        for part in parts:
            self._link.send(to.gateway, Message.RETURN_RECORDS, part, part is parts[-1], 256)

    def verdicts_acknowledged(self, number: int) -> None:
        self._verdicts = {
            client: sent for client, sent in self._verdicts.items() if not sent or sent != number
        }

    def tick(self) -> None:
        """Once a second, expire the copies of owners that are gone, and send the unacknowledged verdicts."""
        link = self._link
        if link.now_s < self._due_s:
            return
        self._due_s = link.now_s + _RESEND_S
        for client, copy in tuple(self.copies.items()):
            if link.live(copy.record.owner) == (copy.record.owner, copy.record.epoch.boot):
                copy.expires_s = link.now_s + _HOLD_S
            elif link.now_s >= copy.expires_s:
                del self.copies[client]
        self._verdicts = {client: sent for client, sent in self._verdicts.items() if client in self.copies}
        pending = [self.copies[client] for client in self._verdicts]
        for owner in filter(link.live, {copy.record.owner for copy in pending}):
            self._number += 1
            for copy in [copy for copy in pending if copy.record.owner == owner][:BATCH]:
                self._verdicts[copy.record.client] = self._number
                verdict = (copy.record.client, copy.record.epoch, copy.obstacle)
                link.add(owner, Message.TELL_VERDICTS, verdict, head=(self._number,))

    def _current(self, sender: Instance, version: Version) -> Copy | None:
        """Return the copy if the sender owns it in this epoch. Correct a sender whose epoch is outdated."""
        copy = self.copies.get(version.client)
        if copy and copy.record.epoch > version.epoch:
            self._correct(sender.gateway, copy.record)
        is_current = copy and copy.record.epoch == version.epoch and version.epoch.boot == sender.boot
        return copy if is_current else None

    def _correct(self, to: str, record: Record) -> None:
        self._link.add(to, Message.ANNOUNCE_OWNERSHIP, record.ownership)
