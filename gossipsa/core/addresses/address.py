"""One service address, as this gateway knows it."""

from __future__ import annotations

from gossipsa.core.addresses.states import AddressState
from gossipsa.core.failover.dead_gateways import IkeLiveness
from gossipsa.core.model.address_messages import AddressClaim, HoldReason
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch, GatewayName, IpAddress

NO_EPOCH = Epoch(0, BootId(bytes(BOOT_ID_BYTES)))


class ServiceAddress:
    """What is known of it, and what is being done about it. `ServiceAddresses` and `Succession` write it."""

    __slots__ = (
        "address",
        "asked",
        "claims",
        "doubted",
        "epoch",
        "heard_ns",
        "heirs",
        "is_dead",
        "is_pinned",
        "is_silent",
        "keepers",
        "left_ns",
        "liveness",
        "lost_ns",
        "passed_to",
        "promised",
        "questions",
        "reason",
        "returns",
        "rival",
        "since_ns",
        "state",
        "turn_ns",
        "was_left_here",
    )

    def __init__(self, address: IpAddress) -> None:
        self.address = address
        self.state = AddressState.ELSEWHERE
        self.claims: dict[GatewayName, AddressClaim] = {}
        """Of other gateways, as they said last: the dead are among them."""
        self.heard_ns: dict[GatewayName, int] = {}
        """When they said so."""
        self.left_ns: int | None = None
        """When its last holder said that it has it no more, and nobody else did."""
        self.heirs: tuple[GatewayName, ...] = ()
        """Its takers, as that one had named them."""
        self.epoch = NO_EPOCH
        """Ours, once we ask for it."""
        self.promised = NO_EPOCH
        """The highest one that another taker was granted."""
        self.doubted: GatewayName | None = None
        """Whose death it is watched for; ourselves, if it belongs here and nobody holds it."""
        self.is_dead = False
        """True once the mesh says so too."""
        self.turn_ns = 0
        """When the takers before us have had their time."""
        self.liveness: IkeLiveness | None = None
        self.is_silent = False
        """True once nobody has answered us for long enough, since we asked the other takers."""
        self.asked: dict[GatewayName, None] = {}
        """Takers that have yet to answer."""
        self.questions: dict[GatewayName, Epoch] = {}
        """Takers to whom we have yet to answer."""
        self.rival: GatewayName | None = None
        """Who is at it in our place."""
        self.passed_to: GatewayName | None = None
        self.reason = HoldReason.HOME
        self.since_ns = 0
        """When we got it."""
        self.was_left_here = False
        """True if an earlier boot of ours held it to its end."""
        self.lost_ns = 0
        """When we last released clients of it."""
        self.keepers: tuple[GatewayName, ...] = ()
        """Who has their copies."""
        self.is_pinned = False
        self.returns = 0
        """How often we gave it back to its home."""

    @property
    def holder(self) -> GatewayName | None:
        """Of the other gateways, the one with the highest epoch."""
        return max(self.claims, key=lambda name: self.claims[name].epoch, default=None)

    @property
    def highest(self) -> Epoch:
        """The highest epoch that is known."""
        return max(self.epoch, self.promised, *(claim.epoch for claim in self.claims.values()))
