"""The epoch and the sequence numbers of a taker: nobody else uses them, whoever takes the client besides."""

from __future__ import annotations

from gossipsa.identifiers import Epoch, Holder
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.outbox import Outbox
from gossipsa.replication.lane_ledger import LaneLedger
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.attempt import Attempt


class TakerNumbers:
    """Chooses them from the lanes that the owner granted us."""

    def __init__(self, *, me: Holder, ledger: LaneLedger, outbox: Outbox) -> None:
        self._me = me
        self._ledger = ledger
        self._outbox = outbox

    def choose(self, attempt: Attempt, record: ClientRecord) -> bool:
        """An epoch, and sequence numbers; False if a key has none."""
        counter = max(record.epoch.counter, attempt.promised.counter, attempt.epoch.counter)
        attempt.epoch = Epoch.above(counter, self._me.boot)
        attempt.ranges = self.free_ranges(record)
        if len(attempt.ranges) < len(record.keys):
            self._outbox.report("no-lane", client=attempt.client, gateway=attempt.owner)
            return False
        return True

    def suffice(self, attempt: Attempt, record: ClientRecord) -> bool:
        """True if there are numbers for every key, or new keys come before anything is sent.

        A client may rekey while it is in the queue. With its owner's consent others are chosen then.
        """
        if not attempt.consented:
            return True
        if attempt.ranges.keys() != {key.outbound_spi for key in record.keys}:
            attempt.ranges = self.free_ranges(record)
        return len(attempt.ranges) == len(record.keys)

    def free_ranges(self, record: ClientRecord) -> dict[int, NumberRange]:
        """Numbers in our lanes, above all that anybody sent, by outbound SPI. Some keys may have none."""
        ranges = {}
        for key in record.keys:
            counters = record.counters_of(key.outbound_spi)
            above = max(key.ceiling, counters.sent if counters else 0)
            book = self._ledger.book((record.client, key.outbound_spi, key.creator))
            numbers = book.first_range(above)
            if numbers is not None:
                ranges[key.outbound_spi] = numbers
        return ranges
