"""A record that this gateway owns, with its replication state on each replica."""

from collections.abc import Mapping
from types import MappingProxyType

import msgspec

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.record import ClientRecord, KeyNumbers
from gossipsa.core.model.replication_messages import Amendment, LaneGrant
from gossipsa.identifiers import GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import LaneBook, NumberRange

_NONE_IN_USE: Mapping[int, NumberRange] = MappingProxyType({})
_NO_REFUSALS: Mapping[GatewayInstance, str] = MappingProxyType({})
_NO_REPORTS: Mapping[int, LaneBook] = MappingProxyType({})


class Copy(msgspec.Struct, gc=False):
    """The state of one record on one replica. `acknowledged` and `sent` are record sequences, 0 for none."""

    acknowledged: int = 0
    sent: int = 0
    grants: tuple[LaneGrant, ...] = ()
    """One grant per key, including empty grants."""
    has_lanes: bool = False
    """True if the replica had a copy in the previous epoch, and so already has lanes for those keys."""
    is_unchecked: bool = False
    """True while the replica reports that it has not checked whether it could take the client over."""
    reported: Mapping[int, LaneBook] = _NO_REPORTS
    """The lanes that the replica last said it holds, by outbound SPI."""

    def forget_reports(self) -> None:
        self.reported = _NO_REPORTS

    def lacks_numbers(self, key: KeyNumbers) -> bool:
        """True if the replica could not send under a key, by its own report or else by our grant."""
        if (book := self.reported.get(key.outbound_spi)) is not None:
            return book.first_range(key.ceiling) is None
        return not self.has_lanes and any(
            grant.outbound_spi == key.outbound_spi and not grant.lanes for grant in self.grants
        )


class OwnedRecord(msgspec.Struct, gc=False):
    """An owned client. There can be very many, so GC tracking is off: no field may form a reference cycle."""

    record: ClientRecord

    shard: int
    placed_in: int
    """The shard that selects the replicas: the client's own, or that of another connection of its peer."""
    since: int
    """The record sequence since which only the replicas and message IDs have changed."""
    copies: dict[GatewayInstance, Copy]
    former: tuple[GatewayName, ...] = ()
    """Former owners and replicas, which may not know the current owner."""
    refusals: Mapping[GatewayInstance, str] = _NO_REFUSALS
    """The gateways that cannot take the client over, with reasons: replicas and substitutes that were
    tried."""
    in_use: Mapping[int, NumberRange] = _NONE_IN_USE
    """ESP sequence numbers in the shared region that we may have sent, by outbound SPI."""
    esp_changed: int = 0
    """The record sequence in which the client's ESP keys or encapsulation last changed, or 0."""

    @property
    def is_presumed(self) -> bool:
        return self.record.presumed is not None

    @property
    def is_copied(self) -> bool:
        """True if every replica has acknowledged some version of the current epoch."""
        return bool(self.copies) and all(copy.acknowledged for copy in self.copies.values())

    def acknowledged_by(self) -> tuple[GatewayInstance, ...]:
        """Return the replicas that have the latest version."""
        sequence = self.record.sequence
        return tuple(replica for replica, copy in self.copies.items() if copy.acknowledged == sequence)

    def with_whole_state(self) -> tuple[GatewayInstance, ...]:
        """Return the replicas that have the latest version, except for its replicas and message IDs."""
        return tuple(replica for replica, copy in self.copies.items() if copy.acknowledged >= self.since)

    def standbys(self) -> tuple[GatewayInstance, ...]:
        """Return the replicas that have the latest version and could take the client over."""
        return tuple(replica for replica in self.acknowledged_by() if replica not in self.refusals)

    def could_be_taken_by(self, replica: GatewayInstance) -> bool:
        """Return whether a gateway is among `standbys`."""
        copy = self.copies.get(replica)
        return copy is not None and copy.acknowledged == self.record.sequence and replica not in self.refusals

    def lacks_numbers(self, replica: GatewayInstance) -> bool:
        """True if a replica would have to replace a key before it could send to the client."""
        copy = self.copies.get(replica)
        return copy is not None and any(map(copy.lacks_numbers, self.record.keys))

    def is_endangered_at(self, replica: GatewayInstance) -> bool:
        """True if a replica's lack of numbers could cost the client its session."""
        return self.lacks_numbers(replica) and not self.record.is_rekeyed_on_waking

    def note_lanes(self, replica: GatewayInstance, outbound_spi: int, book: LaneBook) -> None:
        """Record a replica's report of its lanes, and forget those about replaced keys."""
        if (copy := self.copies.get(replica)) is not None:
            current = {spi: each for spi, each in copy.reported.items() if self.record.ceiling_of(spi)}
            copy.reported = {**current, outbound_spi: book}

    def usable_copies(self) -> int:
        """Return the number of `standbys`."""
        if self.refusals:
            return len(self.standbys())
        return [copy.acknowledged for copy in self.copies.values()].count(self.record.sequence)

    def obstacle(self) -> IneligibleReason | None:
        """Return the first replica's reason if all replicas refuse the client.

        None means that the client can fail over, or that this is not known yet.
        """
        if (
            not self.refusals
            or not self.copies
            or not all(replica in self.refusals for replica in self.copies)
        ):
            return None
        first = next(replica for replica in self.record.replicas if replica in self.copies)
        return IneligibleReason.of(self.refusals[first])

    def amendment(self) -> Amendment:
        """Return the update for a replica that has version `since` or later."""
        record = self.record
        ike_sa = record.state.ike_sa
        return Amendment(
            client=record.client,
            epoch=record.epoch,
            sequence=record.sequence,
            since=self.since,
            message_id_initiator=ike_sa.message_id_initiator,
            message_id_responder=ike_sa.message_id_responder,
        )
