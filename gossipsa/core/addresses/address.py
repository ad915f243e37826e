"""This gateway's state for one service address."""

from gossipsa.core.addresses.states import AddressState
from gossipsa.core.failover.takeover.dead_gateways import IkeLiveness
from gossipsa.core.model.address_messages import AddressClaim, HoldReason
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch, GatewayName, IpAddress

NO_EPOCH = Epoch(0, BootId(bytes(BOOT_ID_BYTES)))


class ServiceAddress:
    """An address's claims and any takeover in progress. Written by `ServiceAddresses` and
    `Election`."""

    __slots__ = (
        "address",
        "asked",
        "claims",
        "doubted",
        "epoch",
        "failbacks",
        "heard_ns",
        "heirs",
        "is_cut_off",
        "is_dead",
        "is_pinned",
        "is_proven",
        "is_silent",
        "keepers",
        "left_ns",
        "liveness",
        "lost_ns",
        "passed_to",
        "planned_ns",
        "promised",
        "questions",
        "reason",
        "retry_ns",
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
        """The latest claim of each other gateway, including dead ones."""
        self.heard_ns: dict[GatewayName, int] = {}
        """When each claim was received."""
        self.left_ns: int | None = None
        """When the last holder reported that it no longer has the address, if unclaimed since."""
        self.heirs: tuple[GatewayName, ...] = ()
        """The standbys that the last holder had listed."""
        self.epoch = NO_EPOCH
        """Our own epoch, set when we ask for the address."""
        self.promised = NO_EPOCH
        """The highest epoch granted to another standby."""
        self.doubted: GatewayName | None = None
        """The holder that is suspected or dead; this gateway if it wants an address that has no holder."""
        self.is_dead = False
        """True once the mesh has declared `doubted` dead."""
        self.turn_ns = 0
        """When our turn starts, after the standbys with higher priority have had theirs."""
        self.retry_ns = 0
        """After our host has failed to add the address: the earliest time for the next attempt."""
        self.liveness: IkeLiveness | None = None
        self.is_silent = False
        """True once our liveness probes have timed out, since we asked the other standbys."""
        self.asked: dict[GatewayName, None] = {}
        """Standbys that have not answered our request yet."""
        self.questions: dict[GatewayName, Epoch] = {}
        """Requests from other standbys that we have not answered yet."""
        self.rival: GatewayName | None = None
        """The standby that is taking the address instead of us."""
        self.passed_to: GatewayName | None = None
        self.planned_ns: int | None = None
        """When the move to `passed_to` was decided; None if it cannot wait."""
        self.reason = HoldReason.HOME
        self.since_ns = 0
        """When we became the holder."""
        self.was_left_here = False
        """True if our previous instance held the address until it stopped."""
        self.lost_ns = 0
        """When we last released clients of this address."""
        self.keepers: tuple[GatewayName, ...] = ()
        """The replicas of those released clients."""
        self.is_cut_off = False
        """True if we last removed the address because our uplink was down, and kept its clients."""
        self.is_proven = False
        """True once it is known that clients' packets for the address that we hold arrive here."""
        self.is_pinned = False
        self.failbacks = 0
        """How often we have failed the address back to its home gateway."""

    @property
    def holder(self) -> GatewayName | None:
        """The other gateway whose claim has the highest epoch."""
        return max(self.claims, key=lambda name: self.claims[name].epoch, default=None)

    @property
    def highest(self) -> Epoch:
        """The highest known epoch of the address."""
        return max(self.epoch, self.promised, *(claim.epoch for claim in self.claims.values()))
