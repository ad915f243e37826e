"""The data of a takeover. What matters in only one state is in that state's phase."""

from dataclasses import dataclass, field
from enum import IntEnum, auto

from gossipsa.core.failover.state.redirect import BUSY, Redirect
from gossipsa.core.model.final_states import FinalState
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import BootId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import IkeSpis


@dataclass(slots=True)
class Claiming:
    asked: dict[GatewayName, None]
    """Replicas that have not answered the claim yet."""


@dataclass(slots=True)
class Yielded:
    rival: GatewayName


@dataclass(slots=True)
class Redirecting:
    began_ns: int
    sendings: int = 0
    held_ns: int | None = None
    """The first transmission since this gateway became the only holder of the client's service address."""


class Exposure(IntEnum):
    """The most that a takeover has sent to its client."""

    NOTHING = auto()
    REDIRECT = auto()
    """The client may have moved, even if no response arrives."""
    EARLIER_ESP = auto()
    """SAs that are now deleted could send, so the client may have advanced its replay window."""
    ESP = auto()
    """The installed SAs can send ahead of the commit (groups.py)."""


@dataclass(eq=False)
class TakeoverAttempt:
    """The state of one takeover, across all its retries."""

    owner: GatewayName
    """The gateway that died, released the client, or asked for a switchover."""
    base: Epoch
    """The owner's epoch, according to the local copy."""
    epoch: Epoch
    """The epoch under which this gateway claims the client, and owns it once the client answers."""
    promised: Epoch
    """The highest epoch that another replica is known to have claimed. Initially `base`."""
    is_from_ticket: bool
    """True if the record came from the client's ticket."""
    ranges: dict[int, NumberRange] = field(default_factory=dict)
    """The sequence numbers that this gateway will use, by outbound SPI."""
    phase: Claiming | Yielded | Redirecting | None = None
    exposure: Exposure = Exposure.NOTHING
    failure: str = ""
    """Why the last installation failed. Empty if it did not."""

    # The owner and the other replicas.
    consented: bool = False
    """True in a switchover."""
    released: bool = False
    """True if the owner is alive but no longer has the client's SAs."""
    is_release_unused: bool = False
    """True if that became known while an attempt was being removed."""
    with_address: IpAddress | None = None
    """The client's service address, if this gateway held it or was about to when it made the claim."""
    claimed_ns: int = 0
    """When the last claim was sent. Answers that come too late are timed too."""
    has_lost_rival: bool = False
    """True if a replica to which it had yielded failed, left or restarted. That replica may have completed
    its takeover first, and placed newer copies on any gateway."""
    over: bool = False
    """True if the takeover is superseded: it ends once the SAs are removed, and is not retried."""

    # The redirect.
    record: ClientRecord | None = None
    """The version of the record from which the SAs were installed or the redirect was built."""
    deferred_ns: int | None = None
    """Since when the installation waits for the client's response. This gateway serves another connection of
    the same peer, whose traffic the installation would block."""
    spis: tuple[IkeSpis, ...] = ()
    """The IKE_SAs whose incoming messages are passed to this takeover. Set by `ClientContexts.listen`."""
    inbound_spis: tuple[int, ...] = ()
    """The inbound SPIs of the CHILD_SAs that this takeover installed last. `ClientContexts` indexes them."""
    redirect: Redirect | None = None
    remote: Endpoint | None = None
    """The source of the client's last authentic request during this takeover."""
    updated_at: IpAddress | None = None
    """This gateway's own address, if the client has sent an address update there, and so uses it already."""
    held_until_ns: int | None = None
    """When the client is given up. None until it has had to wait."""
    has_failed: bool = False
    """True once the client has been in the state `held` here."""
    entrusted: dict[GatewayInstance, int] = field(default_factory=dict)
    """The instances that were given the copy (custody.py), and when each is sent it again."""
    may_have_ended: bool = False
    """True if the client left the local IKE daemon while gossipsa was not running. It has to answer."""
    is_in_crowd: bool = False
    """True if the client may be presumed without being contacted first (confirmations.py)."""
    may_be_replaced: bool = False
    """True if the same device has connected again (reconnections.py). It has to answer."""
    is_passed: bool = False
    """True if the client's group came with an address that its holder passed on."""
    final: FinalState | None = None
    """The former owner's statement on which the client is committed without an exchange."""
    is_again: bool = False
    """True for a reinstallation. Its client has a fault, and must not queue behind a large import."""
    request: bytes = b""
    """The client's request that the IKE daemon is to answer as soon as it has the client."""

    @property
    def claiming(self) -> Claiming:
        assert isinstance(self.phase, Claiming)
        return self.phase

    @property
    def redirecting(self) -> Redirecting:
        assert isinstance(self.phase, Redirecting)
        return self.phase

    @property
    def yielded_to(self) -> GatewayName | None:
        return self.phase.rival if isinstance(self.phase, Yielded) else None

    @property
    def is_deferred(self) -> bool:
        return self.deferred_ns is not None

    @property
    def is_client_busy(self) -> bool:
        """True if the client has refused the last redirect, because it awaits another gateway's response."""
        return self.redirect is not None and self.redirect.refusal == BUSY

    @property
    def has_sent(self) -> bool:
        return self.exposure is not Exposure.NOTHING

    @classmethod
    def of(cls, record: ClientRecord | PackedRecord) -> TakeoverAttempt:
        """Return a new attempt to take over `record`."""
        return cls(record.owner, record.epoch, record.epoch, record.epoch, record.is_from_ticket)

    @property
    def takes_turns(self) -> bool:
        """True if the client has had to wait for a redirect, which other replicas may be sending too."""
        return self.held_until_ns is not None and self.with_address is None

    @property
    def may_be_overtaken(self) -> bool:
        """True if gateways other than the record's replicas may hold a newer version of it."""
        return self.released or self.is_from_ticket or self.has_lost_rival or self.held_until_ns is not None

    @classmethod
    def with_consent(cls, record: ClientRecord) -> TakeoverAttempt:
        """Return the attempt for a switchover."""
        attempt = cls.of(record)
        attempt.consented = True
        return attempt

    @classmethod
    def after_late_rekey(cls, record: ClientRecord, redirect: Redirect) -> TakeoverAttempt:
        """Return the attempt that reinstalls an owned client on the IKE_SA that `redirect` has reached."""
        attempt = cls.of(record)
        attempt.released, attempt.with_address, attempt.redirect = True, redirect.local.address, redirect
        return attempt

    def raise_epoch(self, known: Epoch, boot: BootId) -> None:
        """Choose an epoch above `known`, above every known claim, and above this attempt's last one."""
        self.epoch = Epoch.above(max(known.counter, self.promised.counter, self.epoch.counter), boot)

    def use_numbers(self, ranges: dict[int, NumberRange]) -> None:
        self.ranges = ranges

    def stop_waiting_for(self, replica: GatewayName) -> bool:
        """Return True if it was the last replica whose answer to the claim was missing."""
        if not isinstance(self.phase, Claiming) or replica not in self.phase.asked:
            return False
        del self.phase.asked[replica]
        return not self.phase.asked

    def yield_to(self, rival: GatewayName, epoch: Epoch) -> None:
        self.phase, self.promised = Yielded(rival), max(self.promised, epoch)

    @property
    def is_owner_aware(self) -> bool:
        """True if the owner offered the client, or released it with its service address.

        That owner need not be told to reclaim its clients if we restart. Each reclaim skips sequence numbers.
        """
        return self.consented or (self.released and self.with_address is not None)

    @property
    def ended_claim(self) -> Epoch:
        """The epoch for `EndClaims`. The claim's own withdraws its ceilings, which ESP may have reached."""
        return self.base if self.exposure >= Exposure.EARLIER_ESP else self.epoch

    def defer_install(self, now_ns: int) -> None:
        self.deferred_ns = now_ns

    def prepare(self, record: ClientRecord, redirect: Redirect) -> None:
        """Start a new round of redirects, built from `record`."""
        self.record, self.redirect = record, redirect

    def begin_forwarding(self) -> None:
        self.exposure = Exposure.ESP

    def end_forwarding(self) -> None:
        self.exposure = min(self.exposure, Exposure.EARLIER_ESP)

    def redirect_began(self, now_ns: int) -> None:
        self.phase, self.exposure = Redirecting(now_ns), max(self.exposure, Exposure.REDIRECT)

    def note_address(self, *, is_held_alone: bool, now_ns: int) -> None:
        """Count the client's silence only from the time at which its packets could arrive here."""
        phase = self.redirecting
        if not is_held_alone:
            phase.held_ns = None
        elif phase.held_ns is None:
            phase.held_ns = now_ns
            if self.redirect is not None:
                self.redirect.begin_again()

    def is_outdated_by(self, newest: PackedRecord | None) -> bool:
        """True if the stored copy shows that the client has rekeyed its IKE_SA, or roamed across a NAT."""
        if self.record is None or newest is None or newest.version == self.record.version:
            return False
        theirs, ours = newest.unpack().state.ike_sa, self.record.state.ike_sa
        return theirs.spis != ours.spis or is_encapsulated(theirs) != is_encapsulated(ours)

    def heard_at(self, source: Endpoint) -> None:
        """Send further redirects to `source`, from which an authentic request came."""
        self.remote = source
        if self.redirect is not None:
            self.redirect.remote = source

    def hold(self, *, until_ns: int) -> int:
        """Return when the client is given up. Only the first call sets that time."""
        if self.held_until_ns is None:
            self.held_until_ns = until_ns
        return self.held_until_ns
