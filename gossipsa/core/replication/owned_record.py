"""A record that this gateway owns, and what each replica has of it."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

import msgspec

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import Amendment, LaneGrant
from gossipsa.identifiers import GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import NumberRange

_NONE_IN_USE: Mapping[int, NumberRange] = MappingProxyType({})
_NO_REFUSALS: Mapping[GatewayInstance, str] = MappingProxyType({})


class Copy(msgspec.Struct, gc=False):
    """What one replica has of one record: sequence numbers of the record, 0 for none."""

    acknowledged: int = 0
    sent: int = 0
    grants: tuple[LaneGrant, ...] = ()
    """One for each key, those of no lanes too."""
    has_lanes: bool = False
    """True if it had a copy under the epoch before, and so lanes of the keys there were."""
    is_unchecked: bool = False
    """True while the replica reports that it has not checked whether it could take the client over."""


class OwnedRecord(msgspec.Struct, gc=False):
    """One client. There may be very many: nothing in it can be part of a cycle."""

    record: ClientRecord

    shard: int
    placed_in: int
    """The shard whose replicas keep its copies: its own, or that of another connection of the same peer."""
    since: int
    """The sequence number since which nothing but the replicas and message IDs has changed."""
    copies: dict[GatewayInstance, Copy]
    former: tuple[GatewayName, ...] = ()
    """Gateways that owned or kept it before, and may not know who owns it now."""
    refusals: Mapping[GatewayInstance, str] = _NO_REFUSALS
    """Who could not take the client over, and why: replicas, and others that were tried."""
    in_use: Mapping[int, NumberRange] = _NONE_IN_USE
    """By outbound SPI, numbers in the shared region that we may have sent."""

    @property
    def is_copied(self) -> bool:
        """True if every replica has acknowledged it under its present epoch, in whatever version."""
        return bool(self.copies) and all(copy.acknowledged for copy in self.copies.values())

    def acknowledged_by(self) -> tuple[GatewayInstance, ...]:
        """Who has its latest version."""
        sequence = self.record.sequence
        return tuple(holder for holder, copy in self.copies.items() if copy.acknowledged == sequence)

    def takers(self) -> tuple[GatewayInstance, ...]:
        """Who has its latest version, and could take the client over."""
        return tuple(holder for holder in self.acknowledged_by() if holder not in self.refusals)

    def could_be_taken_by(self, holder: GatewayInstance) -> bool:
        """True for one of `takers`."""
        copy = self.copies.get(holder)
        return copy is not None and copy.acknowledged == self.record.sequence and holder not in self.refusals

    def usable_copies(self) -> int:
        """How many could take the client over with its latest version."""
        if self.refusals:
            return len(self.takers())
        return [copy.acknowledged for copy in self.copies.values()].count(self.record.sequence)

    def obstacle(self) -> IneligibleReason | None:
        """Why the client cannot be moved: what the first of its replicas says, if all of them refuse it. None
        if it can be moved, or if that is yet to be found out."""
        if not self.refusals or not self.copies or not all(holder in self.refusals for holder in self.copies):
            return None
        first = next(holder for holder in self.record.replicas if holder in self.copies)
        return IneligibleReason.of(self.refusals[first])

    def amendment(self) -> Amendment:
        """All that is new to a replica that has it in version `since` or a later one."""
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
