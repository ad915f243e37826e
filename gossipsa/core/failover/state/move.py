"""The owner's data of a switchover, and of a reclaim, in which a failed switchover ends."""

from dataclasses import dataclass, field

import msgspec

from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.model.presumption import Presumption
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy, RecordVersion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName


class Rival(msgspec.Struct, frozen=True):
    """Another gateway that owns or claims a client, and its epoch."""

    gateway: GatewayName
    epoch: Epoch
    last_confirmed: SentRequest | None = None
    """The message ID that the client expected next when it last confirmed the rival, if known."""
    connection: RecordVersion | None = None
    """The rival's record, if it has another client ID, as after the client reconnected to either gateway."""
    is_same: bool = False
    """True if `connection` has the same IKE_SA as the local client. The rival adopted the client from its IKE
    daemon when no copy was left, and gave it a new ID. Only one of the two gateways can keep it."""
    presumed: Presumption | None = None
    """Set if the client has not confirmed the rival."""
    is_unproven: bool = False
    """True if `connection` may be the one that the peer has abandoned."""

    @property
    def instance(self) -> GatewayInstance:
        return GatewayInstance(self.gateway, self.epoch.boot)

    def outranks(self, other: Rival | None) -> bool:
        """True if this rival, rather than the other, is to get a client that stays silent."""
        return other is None or (not self.is_unproven, self.epoch) > (not other.is_unproven, other.epoch)


@dataclass(slots=True)
class Switchover:
    began_ns: int = 0
    is_prepared: bool = False
    """True once the client is frozen, or is to be offered without a freeze."""
    epoch: Epoch | None = None
    """The epoch that the offer named."""
    serves: bool = False
    """True once the target reports that it serves the client. This can precede its ownership announcement,
    which waits until the target's replicas have copies."""
    left: tuple[ClientRecord, Rival] | None = None
    """This gateway's last record and the new owner, once the target owns the client."""
    copy: RecordCopy | None = None
    """The target's record, if it arrived while this gateway was the owner. It may be the only copy."""


@dataclass(slots=True)
class Reclaiming:
    redirect: Redirect | None = None
    sendings: int = 0


@dataclass(eq=False)
class Move:
    """One switchover or reclaim. The fields beside `phase` are what a reclaim starts from."""

    target: GatewayInstance
    """The gateway to which the client is offered. In a reclaim, the gateway that may have redirected it."""
    phase: Switchover | Reclaiming = field(default_factory=Switchover)
    is_redirected: bool = True
    """False for a mere liveness check: the target never redirected the client on this IKE_SA."""
    next_message_id: int = 0
    rival: Rival | None = None
    """The gateway that gets the client if the client does not answer the reclaim."""

    @property
    def switchover(self) -> Switchover:
        assert isinstance(self.phase, Switchover)
        return self.phase

    @property
    def reclaiming(self) -> Reclaiming:
        assert isinstance(self.phase, Reclaiming)
        return self.phase

    def is_offer(self, target: GatewayInstance, epoch: Epoch) -> bool:
        """True if this is a switchover whose offer named this target and epoch."""
        return isinstance(self.phase, Switchover) and (self.target, self.phase.epoch) == (target, epoch)

    @property
    def other(self) -> GatewayInstance:
        """The other gateway that may have the client."""
        return self.target if self.rival is None else self.rival.instance

    def left_by(self, gateway: GatewayInstance) -> None:
        """Stop treating `gateway` as a rival because it gave the client up. Otherwise both would yield."""
        if self.rival is not None and self.rival.instance == gateway:
            self.rival = None

    def meet(self, rival: Rival) -> None:
        """Record a rival, unless an earlier one outranks it."""
        if rival.outranks(self.rival):
            self.rival = rival
