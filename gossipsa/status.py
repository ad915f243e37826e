"""What a gateway tells its operator about itself. No key material."""

from __future__ import annotations

import msgspec

from gossipsa.addresses.status import AddressStatus
from gossipsa.diagnosis.examination import Finding


class IdentityStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Who this gateway is, by the word of its mesh's authority."""

    mesh: str
    site: str
    zone: str
    serial: str
    """In hexadecimal."""
    ends_s: int
    """Unix seconds."""
    ends_in_s: int
    """By the daemon's own clock; negative if it has ended."""
    trust_version: int
    """Of the trust list that the gateway goes by."""
    authority: str = ""
    """Who signed the identity: its public key in hexadecimal."""
    issued_s: int = 0
    """Unix seconds."""
    refusal: str = ""
    """Why it does not count any more, by this gateway's trust list and clock; empty if it does."""


class MemberStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway of the mesh as this one sees it."""

    name: str
    state: str
    """alive, suspect, failed or left."""
    boot: str
    incarnation: int
    round_trip_ms: float | None
    estimate_ms: float | None = None
    """Round-trip time estimated from the coordinates of both."""
    closed: tuple[str, ...] = ()
    """Ways on which nothing passes though it is alive: datagrams to it, datagrams from it, stream."""
    flapping: bool = False
    """True for one that keeps failing and returning, until it has been calm for a while."""
    heard_ms_ago: float
    """Since the last sign of life, first hand."""
    site: str
    zone: str
    draining: bool = False
    """True while it is being emptied."""
    address: str = ""
    """Of its mesh port."""
    level: int = 0
    """What its release can read: see `wire.levels`. A lower one than ours is an older release."""
    authority: str = ""
    """Of its identity, as in `IdentityStatus`; empty if the identity is not known."""
    serial: str = ""
    issued_s: int = 0
    ends_s: int = 0


class ClientStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One client whose record this gateway holds."""

    client: str
    """Client id in hexadecimal."""
    role: str
    """owner, replica, or the state of a takeover under way."""
    owner: str
    epoch: str
    sequence: int
    """Of the record's version within the epoch."""
    remote: str
    virtual_addresses: tuple[str, ...]
    children: int
    replicas: tuple[str, ...]
    acknowledged: int
    """Of an owned client: replicas that acknowledged its latest version."""
    ike_spis: str = ""
    """SPIs of the current IKE_SA, as `swanctl --list-sas` shows them."""
    inbound_spis: tuple[str, ...] = ()
    """The gateway's inbound SPIs of the CHILD_SAs, the oldest first, in hexadecimal."""
    identity: str = ""
    """As the client authenticated itself, by EAP if it did."""
    connection: str = ""
    """The IKE daemon's name of the configuration that the client uses."""
    refusals: dict[str, str] = {}
    """By gateway, why it could not take the client over: a word of `obstacles.py`, a colon, particulars. Of a
    client of another gateway only this one's own refusal is known here."""
    movable: bool | None = None
    """Of an owned client: whether it is protected, that is, would fail over if this gateway died now."""
    nat: str = ""
    """Of an owned client behind a NAT, unless its gateway's address moves with it: `open` if it keeps the way
    open from other gateways, `closed` if the NAT may keep them out."""
    unprotected_because: str = ""
    """Why `movable` is False: a word of `obstacles.py` or `no-copy`, a colon, particulars."""


class Rehearsal(msgspec.Struct, frozen=True, kw_only=True):
    """What would become of a gateway's clients if it died now."""

    gateway: str
    clients: int
    carried: dict[str, int]
    """How many each other gateway would take over."""
    left: dict[str, int]
    """How many nobody could, by reason: see `obstacles.py`, and `no-copy` for those whose copies are on their
    way, or have nobody to go to."""
    by: str = ""
    """Who says so: the gateway itself, or another one by the copies that it keeps."""
    obstacle: str = ""
    """Why no client of the gateway can fail over, including clients that gossipsa does not see."""


class TakeoverProgress(msgspec.Struct, frozen=True, kw_only=True):
    """How far a gateway is with clients of others."""

    done: int
    """Clients that came here since it began."""
    waiting: int
    """Others that this gateway works on, or that a nearer one may take."""
    failed: int
    """Those that did not answer, or could not be installed. They are tried again."""
    a_second: int
    """Clients that came in the last second."""

    def __str__(self) -> str:
        return f"{self.done} done, {self.waiting} waiting, {self.failed} failed, {self.a_second} a second"


class GatewayStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `gossipsa status`."""

    name: str
    boot: str
    identity: IdentityStatus
    name_lost: bool = False
    """True once a newer host has this name: this one says nothing any more, and serves the clients it has."""
    members: tuple[MemberStatus, ...]
    clients: tuple[ClientStatus, ...]
    copies: dict[str, int]
    """Owned clients by number of acknowledged copies that could be used: "0", "1", "2", ..."""
    copies_since_s: dict[str, float] = {}
    """For how long the worst of the clients with so many copies has had no more, if those are too few."""
    roles: dict[str, int] = {}
    """Clients whose record is here, by role."""
    short_since_s: float | None = None
    """For how long the worst of the owned clients has had fewer copies that can be used than it should have;
    None if all clients have theirs. Those that no gateway could take count in `immovable`."""
    counts: dict[str, int]
    """How often each reported event happened since the start."""
    draining: bool = False
    """True while this gateway is being emptied."""
    draining_because: tuple[str, ...] = ()
    """Why it is, in words."""
    settled: bool = True
    """False while it is still being found out which clients an earlier boot left here."""
    moving: int = 0
    """Clients that are being moved to other gateways by plan, or are next, or went and are not quite gone."""
    immovable: dict[str, int] = {}
    """Unprotected own clients by reason (see `obstacles.py`), except those that only lack a copy. Reasons
    other than refusals by replicas come from `rehearsal`, and are as old."""
    version: str = ""
    """The release of gossipsa."""
    rehearsal: Rehearsal | None = None
    """What would become of its clients if this gateway died now, a few seconds old; None after a start."""
    addresses: tuple[AddressStatus, ...] = ()
    """Service addresses: see docs/addresses.md."""
    takeover: TakeoverProgress | None = None
    """While clients of others are taken over."""
    findings: tuple[Finding, ...] = ()
    """What the gateway found wrong with itself when it looked last, as `gossipsa doctor` does."""
    address_clashes: tuple[str, ...] = ()
    """Virtual IPs that a client of this gateway shares with another client now; at most 64."""

    @property
    def owned(self) -> int:
        """Own clients."""
        return sum(self.copies.values())


class Happening(msgspec.Struct, frozen=True, kw_only=True):
    """Something that a gateway reported."""

    number: int
    """Counts all that this boot of the gateway reported."""
    ago_s: float
    """By the gateway's own steady clock, when it was asked: clocks of two gateways need not agree."""
    event: str
    own: str
    """The gateway that reported it."""
    gateway: str = ""
    """The gateway that it is about."""
    client: str = ""
    """Client id in hexadecimal."""
    identity: str = ""
    """Of the client, as in `ClientStatus`, if it is known."""
    detail: str = ""
    count: int = 1
    takeover: str = ""
    """The same at all gateways for all that belongs to one takeover."""


class CopyStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One copy of a client, as the client's owner knows it."""

    gateway: str
    usable: bool
    """The gateway lives, has the latest version, and could take the client over."""
    because: str = ""
    """Why not: a word of `obstacles.py`, a colon, particulars; or that the copy is not there yet."""


class ClientExplanation(msgspec.Struct, frozen=True, kw_only=True):
    """What one gateway knows of a client that somebody asks for."""

    own: str
    """The gateway that says it."""
    names: tuple[str, ...]
    """Identity, virtual addresses and address of the client."""
    status: ClientStatus | None = None
    """None for a client that is gone."""
    since_s: float | None = None
    """For how long it has been served here, if it is and that is known."""
    copies: tuple[CopyStatus, ...] = ()
    """Of an own client, in the order in which they take over."""
    taker: str = ""
    """Of an own client: who would take it over if this gateway died now. Empty if nobody could."""
    history: tuple[Happening, ...] = ()
    """The latest of what happened to it here, the oldest first."""


class UnservedClient(msgspec.Struct, frozen=True, kw_only=True):
    """A client whose gateway is dead, and that no other one serves yet, as one holder of a copy knows it."""

    client: str
    """Client id in hexadecimal."""
    identity: str
    remote: str
    owner: str
    """The dead gateway."""
    why: str
    """`moving` while it is being taken over; `silent` if it was called and did not answer; else a word of
    `obstacles.py`."""
    detail: str = ""


class Unserved(msgspec.Struct, frozen=True, kw_only=True):
    """Clients that nobody serves. The numbers of all gateways of the mesh add up."""

    counts: dict[str, dict[str, int]]
    """By dead gateway and reason, as in `UnservedClient`."""
    clients: tuple[UnservedClient, ...]
    """Some of them, those first that nobody could take over. Other holders may name them too."""


class TakeoverMoment(msgspec.Struct, frozen=True, kw_only=True):
    """Something about a dead gateway, and no client in particular."""

    ago_s: float
    event: str
    count: int = 1
    detail: str = ""


class ClientCourse(msgspec.Struct, frozen=True, array_like=True):
    """What became of one client, in seconds before now; None for what did not happen."""

    client: str
    """The beginning of its id, in hexadecimal."""
    called_s: float | None
    served_s: float | None
    held_s: float | None
    """It did not answer, or could not be installed: it is tried again."""


class TakeoverAccount(msgspec.Struct, frozen=True, kw_only=True):
    """One takeover as one gateway saw it."""

    takeover: str
    """As in `Happening`."""
    gateway: str
    """The dead one."""
    own: str
    """The gateway that tells it."""
    moments: tuple[TakeoverMoment, ...]
    clients: tuple[ClientCourse, ...]
    """Those with which it did something."""
    untold: int = 0
    """How many clients there were too many to be remembered."""
