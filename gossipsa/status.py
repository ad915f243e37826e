"""What a gateway reports about itself. No key material.

The first paragraph of each docstring is its description in docs/reference/json.md.
"""

import msgspec

from gossipsa.findings import Check, Finding, NotChecked, counted, named


class AddressStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One service address, as this gateway knows it."""

    address: str
    """The service address."""
    home: str = ""
    """The gateway that has the address in `[addresses] own`; empty if unknown."""
    holder: str = ""
    """The gateway that holds the address, or held it last; empty if none does."""
    others: tuple[str, ...] = ()
    """Other gateways that hold the address at the same time. Only one of them will keep it."""
    since_s: int | None = None
    """For how many seconds the holder has had the address; None if unknown."""
    reason: str = ""
    """Why the holder has it: `home` (it belongs there), `taken` (failover), `passed` (planned move), or
    `found` (the host had it when gossipsa started)."""
    takers: tuple[str, ...] = ()
    """The standbys for the address, in the order in which they would take it over."""
    pinned: bool = False
    """True if the address stays with its holder for as long as that gateway is alive."""
    state: str = "elsewhere"
    """What this gateway is doing with the address: `elsewhere` (nothing), `watched` (probing a suspected
    holder), `asked` (claiming it from the other standbys), `yielded` (waiting for another standby), `taking`,
    `held` or `leaving`."""
    clients: int | None = None
    """If this gateway holds the address: how many clients use it, including those still to be taken over.
    Otherwise None."""
    kept: dict[str, int] = {}
    """By gateway, for how many of those clients it has an up-to-date copy."""
    waiting: int | None = None
    """How many of those clients are still to be taken over; None if `clients` is None."""
    answers: bool | None = None
    """While no live gateway holds the address: whether an IKE daemon answers liveness probes there. None if
    that was not checked."""
    members: tuple[str, ...] = ()
    """The other addresses of its group, except link-local ones. The client counts cover the whole group."""
    incomplete: dict[str, str] = {}
    """By gateway, why it could not place all addresses and routes of the group."""
    reach: str = ""
    """The result of other gateways' probes: `answers`; `silent` (they have stopped getting through, and no
    client's packet arrives); `doubted` (some fail, but the address is reached); `checking` (just after a
    move); or `unchecked` (none has ever got through). Empty if the holder does not say."""
    unreached_at: tuple[str, ...] = ()
    """The gateways on which the address was silent when they last held it."""


class RefusalStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A mesh identity that was refused at first contact. The other host is not authenticated."""

    gateway: str
    """The name that the other host presented."""
    address: str
    """The address and port of that host."""
    reason: str
    """Why, as in the event `identity-refused`."""
    refuses_us: bool = False
    """True if that host refuses this gateway; false if this gateway refuses that host."""


class IdentityStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway's mesh identity, as the mesh authority issued it."""

    mesh: str
    """The name of the mesh."""
    site: str
    """The gateway's site. Copies of a client go to other sites first."""
    zone: str
    """The gateway's failure zone. Copies go to the same zone only if no other has room."""
    serial: str
    """The identity's serial number, in hexadecimal."""
    ends_s: int
    """When the identity expires, in Unix seconds."""
    ends_in_s: int
    """Seconds until it expires, by the daemon's clock; negative once it has expired."""
    trust_version: int
    """The version of the trust list that the gateway uses."""
    authority: str = ""
    """The public key of the authority that signed the identity, in hexadecimal."""
    issued_s: int = 0
    """When the identity became valid, in Unix seconds."""
    refusal: str = ""
    """Why the identity is no longer valid, by this gateway's trust list and clock; empty if it is valid."""


class MemberStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Another gateway of the mesh, as this gateway sees it."""

    name: str
    """The gateway's name."""
    state: str
    """`alive`, `suspect`, `failed` (declared dead) or `left` (its daemon was stopped)."""
    boot: str
    """Its instance ID, which changes each time its daemon starts. Empty for a failed gateway that is known
    only from the state directory."""
    incarnation: int
    """Its SWIM incarnation number, which it raises to refute a suspicion."""
    round_trip_ms: float | None
    """The measured round-trip time; None if it has not been measured."""
    estimate_ms: float | None = None
    """The round-trip time estimated from network coordinates; None if there is no estimate."""
    closed: tuple[str, ...] = ()
    """The paths that are blocked although the gateway is alive: `datagrams to it` and `datagrams from it`
    (UDP), and `stream` (TCP)."""
    flapping: bool = False
    """True if the gateway has failed and returned repeatedly, until it has been stable for a while."""
    heard_ms_ago: float
    """Milliseconds since the last packet directly from it."""
    site: str
    """The site in its mesh identity."""
    zone: str
    """The failure zone in its mesh identity."""
    draining: bool = False
    """True while it is draining."""
    failed_checks: int = 0
    """How many of its `[track]` checks have failed."""
    address: str = ""
    """The address and port of its mesh port."""
    level: int = 0
    """The mesh protocol level, which is 2."""
    is_older: bool = False
    """True if it lacks procedures of this gateway's version."""
    authority: str = ""
    """The public key of the authority that signed its identity, in hexadecimal; empty if unknown."""
    serial: str = ""
    """The serial number of its identity, in hexadecimal; empty if unknown."""
    issued_s: int = 0
    """When its identity became valid, in Unix seconds; 0 if unknown."""
    ends_s: int = 0
    """When its identity expires, in Unix seconds; 0 if unknown."""
    stranded: int = 0
    """For a gateway that has left the mesh: how many of its clients this gateway still holds a copy of. These
    clients stayed with charon there, and their copies are no longer updated. 0 for every other gateway."""
    ike_daemon_down: bool = False
    """True if it reports that its charon is not running or does not respond."""
    uplink_down: bool = False
    """True if it reports that the link over which its clients arrive is down."""
    has_unserved: bool = False
    """True if it reports clients that it could not take over."""
    silent: bool = False
    """True if it has left the mesh and its IKE daemon does not answer either, as after a shutdown."""
    post_quantum: bool | None = None
    """True if the keys of the mesh session with it depend on ML-KEM; None if there is no session."""

    @property
    def is_expected(self) -> bool:
        """False if only gossipsa was stopped there. Any other member counts as up or as down."""
        return self.state != "left" or self.silent


class ClientStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A client that this gateway serves, or of which it holds a copy."""

    client: str
    """The client ID, in hexadecimal. It stays the same across rekeys and failovers."""
    role: str
    """`owner` if this gateway serves the client, `replica` if it holds a copy, or else the current step of a
    takeover or planned move, such as `redirecting` or `held`."""
    owner: str
    """The gateway that serves the client."""
    epoch: str
    """Identifies the current ownership. The number before the dot rises with each change of owner."""
    sequence: int
    """The version of the client's state within the epoch."""
    remote: str
    """The client's outer address and port."""
    virtual_addresses: tuple[str, ...]
    """The client's virtual IPs."""
    children: int
    """The number of CHILD_SAs."""
    replicas: tuple[str, ...]
    """The gateways that were chosen to hold a copy."""
    acknowledged: int
    """On the owner: how many replicas have acknowledged the latest version."""
    ike_spis: str = ""
    """The SPIs of the current IKE_SA, as `swanctl --list-sas` shows them."""
    inbound_spis: tuple[str, ...] = ()
    """The gateway's inbound SPIs of the CHILD_SAs in hexadecimal, oldest first."""
    identity: str = ""
    """The client's IKE identity, or its EAP identity if it used EAP."""
    connection: str = ""
    """The name of the strongSwan connection that the client uses."""
    refusals: dict[str, str] = {}
    """By standby, why it cannot take the client over, as `REASON: details`. A replica knows only its own
    refusal.

    `core/model/ineligible_reasons.py` has the reasons."""
    movable: bool | None = None
    """On the owner: whether the client is protected, that is, would fail over if this gateway died now. None
    on other gateways."""
    nat: str = ""
    """On the owner, for a client behind NAT that does not use a service address: `open` if the client agent
    keeps NAT pinholes open, `closed` if the NAT may drop a redirect. Otherwise empty."""
    unprotected_because: str = ""
    """Why the client is unprotected, as `REASON: details`; empty if it is protected."""
    redirect_unproven: bool = False
    """On the owner: the client is protected only if it follows a redirect, which it is not known to do."""
    presumed: bool = False
    """True if the client has moved with its service address, and has not answered its new owner yet."""
    not_served: str = ""
    """On the owner: the evidence that the client has no service; otherwise empty. The wording may change."""
    started_s: int | None = None
    """When the client logged in, in Unix seconds by its first owner's clock; None if unknown."""
    bytes_in: int | None = None
    """On the owner: the bytes that the current CHILD_SAs have received there; None if unknown."""
    bytes_out: int | None = None
    """The bytes that they have sent; None if unknown."""


class DrillPacket(msgspec.Struct, frozen=True, kw_only=True):
    """What a gateway did with one packet of a drill."""

    protocol: str
    """`ping`, `TCP` or `UDP`."""
    target: str
    """The packet's destination, with its port."""
    link: str
    """Where it left: `outer` for the tunnel's own link, or `inner`. Empty if it was dropped."""
    translated: bool
    """True if it left with another source address."""
    answered: bool
    """True if a reply reached the synthetic client."""


class DrillResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one failover drill: a synthetic client from an owner's pool, served by one standby."""

    owner: str
    """The gateway whose clients the synthetic client stands for."""
    standby: str
    """The gateway that served it; empty if the owner ran no drills. It is the owner itself in a drill of the
    path that its clients use now."""
    pool: str = ""
    """The owner's pool; empty if the result is about no pool in particular."""
    address: str = ""
    """The synthetic client's virtual IP."""
    targets: tuple[str, ...] = ()
    """The targets that it sent packets to."""
    outcome: str = "not-checked"
    """`works`, `failed` or `not-checked`."""
    step: str = ""
    """Where a packet was lost: `install`, `tunnel`, `routing`, `reverse-path`, `forward`, `nat`, `network`,
    `target`, `return-route`, `forward-reply`, `mtu` or `ike`. Empty if none was lost."""
    target: str = ""
    """The first target whose packet was lost."""
    cause: str = ""
    """What was observed, or why the drill could not run. The wording may change between versions."""
    remedy: str = ""
    """The likely fix."""
    notes: tuple[str, ...] = ()
    """What a drill that works did not cover."""
    age_s: float | None = 0.0
    """How many seconds ago the drill ended; None if none has run."""
    dropped_by: str = ""
    """The gateway against which a lost packet counts. Empty if no other gateway reached the target either."""
    answers_ike: bool | None = None
    """Whether the standby's charon answered a liveness probe; None if none was sent."""
    passed_on: bool = False
    """True if an address's holder gave the replies to the standby, so that their route was not checked."""
    code: str = ""
    """`no-reply` if only a target's answer was missing, `updown` if a script may permit what was lost,
    `dropped-by-all` if no gateway forwards it, `untestable` if no drill can run, or `pending` shortly before
    the first drill after a start. Otherwise empty."""
    packets: tuple[DrillPacket, ...] = ()
    """What the standby did with each packet."""
    compared: bool = False
    """True if the standby has forwarded TCP and UDP as the owner does."""
    owner_fault: str = ""
    """Names a packet that the standby has forwarded, and the owner has dropped; otherwise empty."""

    @property
    def answering(self) -> set[str]:
        """The targets that have answered."""
        if self.outcome == "works":
            return set(self.targets)
        return {each.target for each in self.packets if each.answered}.intersection(self.targets)

    @property
    def verdict(self) -> str:
        """The outcome and the step, in words."""
        return f"failed at {self.step}" if self.outcome == "failed" else self.outcome.replace("-", " ")


class Verification(msgspec.Struct, frozen=True, kw_only=True):
    """The results of `gossipsa verify`."""

    works: bool
    """True if every drill ran and passed."""
    results: tuple[DrillResult, ...]
    """The drills, by owner and standby."""


class StopCost(msgspec.Struct, frozen=True, kw_only=True):
    """A prediction of what a reboot of a gateway, or a stop of its strongSwan, would cost now."""

    safe: bool
    """True if all its clients and service addresses are known to move, to gateways without `faults`."""
    moved: dict[str, int] = {}
    """By standby, how many clients would move there."""
    lost: dict[str, int] = {}
    """By reason, how many clients would be disconnected. `no-standby` means that no other gateway is in
    service, and `no-drain` refers to `obstacle`."""
    at_risk: dict[str, int] = {}
    """By reason, how many clients may or may not keep their service. `redirect-unproven` means that they are
    not known to follow a redirect, and `arriving` that this gateway is still taking them over."""
    addresses: dict[str, str] = {}
    """For each service address that the gateway holds, the standby that would get it; empty if none would."""
    incomplete: tuple[str, ...] = ()
    """The addresses whose standby could not place their whole group."""
    obstacle: str = ""
    """Why the stop would not drain the gateway; empty if it would."""
    faults: tuple[str, ...] = ()
    """What is known to break traffic or logins on the gateways that would get the clients and addresses."""
    not_checked: tuple[str, ...] = ()
    """What no drill has shown about those gateways. This does not make the stop unsafe."""
    tested: tuple[str, ...] = ()
    """What drills have shown about those gateways."""

    @property
    def targets(self) -> set[str]:
        """The gateways that would get clients or addresses."""
        return {*self.moved, *self.addresses.values()} - {""}


class Failover(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of the failover history: clients or service addresses left a gateway."""

    time: float
    """When it began, in Unix seconds. For a dead gateway, this is when it was first suspected."""
    duration_s: float
    """Seconds until the last client or address had its new owner. This is not the length of an outage."""
    planned: bool
    """True for a drain, a stop, a failback or a requested move; false after a fault."""
    cause: str
    """What happened to `gateway`. The wording may change between versions."""
    gateway: str
    """The gateway that the clients and addresses left."""
    to: dict[str, int]
    """By new owner, how many clients it took."""
    addresses: tuple[str, ...]
    """The service addresses that moved; of a group, only the first."""
    moved: int
    """How many clients have a new owner."""
    lost: int
    """How many clients no gateway took over, including unprotected ones."""
    lost_is_complete: bool = False
    """False if more clients than `lost` may have been lost: the gateway's number of clients is unknown, or
    clients are still moving."""
    unconfirmed: int
    """How many clients are still moving or asleep, or went to a gateway that has not reported."""


class Rehearsal(msgspec.Struct, frozen=True, kw_only=True):
    """A prediction of what would happen to a gateway's clients if it failed now."""

    gateway: str
    """The gateway whose failure is predicted."""
    clients: int
    """How many clients it serves."""
    carried: dict[str, int]
    """By standby, how many clients it would take over."""
    left: dict[str, int]
    """By reason, how many clients would not fail over. `no-copy` means that no live standby has a usable
    copy."""
    by: str = ""
    """The gateway that made the prediction: the gateway itself, or another one from the copies that it
    holds."""
    obstacle: str = ""
    """Why no client of the gateway can fail over, including clients that gossipsa does not see; empty if
    there is no such reason."""
    drills: tuple[DrillResult, ...] = ()
    """The gateway's latest drills, as in its status. Only `gossipsa rehearse` fills this in."""
    armed: dict[str, int] = {}
    """By standby, for how many of the clients it is armed. Only `gossipsa rehearse` fills this in."""
    unproven: int = 0
    """How many clients in `carried` need a redirect that they are not known to follow."""
    stop: StopCost | None = None
    """What a planned stop would cost; None unless the gateway itself made the prediction."""
    site: str = ""
    """The gateway's site; empty if it has none, or another gateway made the prediction."""
    lost_with_site: int = 0
    """How many of its clients would have to reconnect if all gateways of `site` failed together."""


class TakeoverProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a takeover on this gateway."""

    done: int
    """Clients taken over since the takeover began."""
    waiting: int
    """Clients that this gateway is still working on, or that a nearer standby may take."""
    failed: int
    """Clients that did not answer or could not be installed. They are retried."""
    a_second: int
    """Clients taken over in the last second."""

    def __str__(self) -> str:
        return f"{self.done} done, {self.waiting} waiting, {self.failed} failed, {self.a_second} a second"


class TrackStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One check of `[track]`."""

    name: str
    """The kind of check and its subject, such as `interface eth1` or `ping 10.0.0.1`."""
    state: str
    """`passing`; `failing` during its down delay; `failed`; or `recovering` during its up delay."""
    problem: str = ""
    """What is wrong, or was wrong if the check is recovering. The wording may change between versions."""

    @property
    def has_failed(self) -> bool:
        """True from the end of the down delay to the end of the up delay."""
        return self.state in ("failed", "recovering")


class PoolStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A pool of virtual IPs."""

    name: str
    """As in charon's configuration."""
    size: int
    """Its number of addresses."""
    leases: int
    """How many of them IKEv2 clients use, on any gateway."""
    problem: str = ""
    """Why it could lease an address twice; empty if no cause is known."""
    gate_problem: str = ""
    """Why new clients cannot be delayed while addresses are being reserved; empty if they can."""
    shortage: str = ""
    """Why this gateway can refuse new clients although the pool has room; empty if no cause is known."""
    has_alternative: bool = False
    """True if each connection that leases from it has another pool with room."""
    waiting_for: tuple[str, ...] = ()
    """The gateways for whose answer new clients wait, because this gateway's share is used up."""


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """One difference between the strongSwan configurations of gateways."""

    check: Check
    """The subject under which `gossipsa doctor` lists it."""
    item: str
    """What differs, as `[drift] ignore` names it, such as `secret eap-bob` or `pool staff: dns`."""
    gateways: tuple[str, ...]
    """The gateways that disagree."""
    detail: str
    """How it differs. The wording may change between versions."""
    lacking: tuple[str, ...] = ()
    """The gateways that do not have the item at all."""


class DriftStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The latest comparison of the gateways' strongSwan configurations."""

    compared: tuple[str, ...] = ()
    """The other gateways that were compared, with this one and with each other."""
    count: int = 0
    """The number of differences."""
    differences: tuple[Difference, ...] = ()
    """The first 12 differences."""
    changing: bool = False
    """True if there are new differences, which count only if the next comparison finds them too."""
    not_compared: tuple[NotChecked, ...] = ()
    """The live gateways, or the parts of their configuration, that could not be compared."""

    @property
    def summary(self) -> str:
        """Whether the gateways are in step, in words."""
        if self.count:
            return f"no, {counted(self.count, 'difference')}"
        if self.changing:
            return "not yet: the configuration has just changed"
        if not self.not_compared:
            return f"yes, with {named(self.compared)}" if self.compared else "unknown: no other gateway is up"
        gap = self.not_compared[0]
        verdict = "no difference found, but not all was compared" if self.compared else "not compared"
        return f"{verdict} ({gap.gateway}{gap.gateway and ': '}{gap.reason})"


class RadiusStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The RADIUS sessions of one gateway."""

    servers: tuple[str, ...] = ()
    """The servers in charon's configuration, the most preferred first."""
    sessions: int = 0
    """Clients whose accounting or Session-Timeout would continue after a move."""
    continued: int = 0
    """Those of `sessions` that gossipsa handles in charon's place."""
    unknown: int = 0
    """Clients whose accounting would not continue, because gossipsa did not observe its start."""
    unserved: int = 0
    """Sessions for which this gateway will send the Stop unless another gateway serves them."""
    waiting: int = 0
    """Accounting requests that no server has answered yet."""
    capture_problem: str = ""
    """Why charon's RADIUS packets cannot be observed; empty if they can."""
    server_problem: str = ""
    """Why the last accounting request was not answered; empty if it was."""


class Fault(msgspec.Struct, frozen=True, kw_only=True):
    """Something that breaks clients' traffic or logins, as another gateway or a comparison shows it."""

    condition: str
    """The condition under which the health summary lists it."""
    check: Check
    """The subject under which `gossipsa doctor` lists it."""
    gateway: str
    """The gateway that has the fault."""
    cause: str
    """What is wrong. The wording may change between versions."""
    remedy: str
    """What to do; may be empty."""
    by: str
    """The gateway that found it."""
    code: str = ""
    """The `code` of the finding behind it; may be empty."""


class SteeringStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The public address on which all gateways are active, as one gateway steers it."""

    public: str
    """The address to which clients connect."""
    addresses: tuple[str, ...]
    """The service addresses behind it, which are the router's next hops."""
    limited: tuple[str, ...] = ()
    """Those for which this gateway knows all SPIs, and therefore limits the copies of other packets."""
    has_probes: bool = True
    """False if no probe of another live gateway has arrived for 10 s, so that forwarding is not tested."""
    restored_ago_s: int | None = None
    """How many seconds ago another program last deleted or changed the rules; None if none has."""

    @property
    def text(self) -> str:
        """The addresses in words."""
        return f"{self.public}, steered to {', '.join(self.addresses)}"


class GatewayStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one gateway."""

    name: str
    """The gateway's name."""
    boot: str
    """Its instance ID, which changes each time the daemon starts."""
    identity: IdentityStatus
    """Its mesh identity."""
    name_lost: bool = False
    """True if a newer host uses this gateway's identity. This gateway has then left the mesh, but still
    serves the clients that it has."""
    members: tuple[MemberStatus, ...]
    """The other gateways of the mesh."""
    clients: tuple[ClientStatus, ...]
    """The clients that this gateway serves or holds a copy of."""
    copies: dict[str, int]
    """This gateway's IKEv2 clients, counted by their number of usable, acknowledged copies. The keys are
    `"0"`, `"1"`, `"2"` and so on."""
    copies_since_s: dict[str, float] = {}
    """For each key of `copies` that means too few copies: the longest time in seconds for which a client has
    had only that many."""
    roles: dict[str, int] = {}
    """The entries of `clients`, counted by `role`."""
    short_since_s: float | None = None
    """The longest time in seconds for which any of this gateway's clients has had too few usable copies; None
    if all have enough. Clients that every standby refuses are counted in `immovable` instead."""
    counts: dict[str, int]
    """By event name, how often the event has happened since the daemon started."""
    draining: bool = False
    """True while this gateway is draining."""
    draining_because: tuple[str, ...] = ()
    """Why it is draining, in words."""
    settled: bool = True
    """False while the daemon is still finding out which clients its previous instance left on this host."""
    moving: int = 0
    """Clients whose planned move is queued, in progress, or being cleaned up."""
    immovable: dict[str, int] = {}
    """This gateway's unprotected clients by reason, except those that only lack a copy. The numbers may be a
    few seconds old.

    Reasons other than refusals by replicas come from `rehearsal`."""
    version: str = ""
    """The version of gossipsa."""
    rehearsal: Rehearsal | None = None
    """What would happen if this gateway failed now, a few seconds old; None right after a start."""
    addresses: tuple[AddressStatus, ...] = ()
    """The service addresses that this gateway knows."""
    takeover: TakeoverProgress | None = None
    """The progress of a takeover on this gateway; None if none is running."""
    kernel_only: int = 0
    """Clients that have traffic after a takeover, but that charon has not imported yet."""
    findings: tuple[Finding, ...] = ()
    """The problems and warnings from the gateway's last periodic check of itself, as in `gossipsa doctor`."""
    address_clashes: tuple[str, ...] = ()
    """Virtual IPs that a client of this gateway currently shares with another client; at most 64."""
    address: str = ""
    """The address and port at which other gateways reach this gateway."""
    tracked: tuple[TrackStatus, ...] = ()
    """The checks of `[track]`."""
    drills: tuple[DrillResult, ...] = ()
    """The latest drills of this gateway's clients, for each standby, and for this gateway itself if it lost
    a packet. Empty unless `[verify]` has targets."""
    radius: RadiusStatus | None = None
    """None if charon uses no RADIUS server, or `[radius] enabled` is false."""
    pools: tuple[PoolStatus, ...] = ()
    """charon's pools of more than one virtual IP."""
    drift: DriftStatus | None = None
    """Whether the gateways are in step. None without charon."""
    unconfirmed: int = 0
    """Clients that have left this gateway in the current drain, and that no other gateway's charon is known
    to have yet."""
    ike_daemon_down: bool = False
    """True while charon is not running or does not respond."""
    uplink_down: bool = False
    """True while the link over which clients arrive is down."""
    unserved: int = 0
    """Clients that this gateway could not take over, and keeps trying to."""
    asleep: int = 0
    """Clients of a routed address that have sent nothing since their gateway failed. Each is taken over on
    its first packet. `roles` counts them as replicas."""
    refusals: tuple[RefusalStatus, ...] = ()
    """The refusals of mesh identities in the last 30 seconds; at most 16."""
    last_move: Failover | None = None
    """The last entry of the failover history, planned or not; None if there is none."""
    last_failover: Failover | None = None
    """The last entry that was not planned; None if there is none. Of gateways that failed together, it is
    about the one that lost the most clients."""
    armed: dict[str, int] = {}
    """By owner, the copies for which this gateway has prepared the kernel's messages."""
    unrepaired: tuple[str, ...] = ()
    """What was deleted from the host and could not be put back within 2 s, with the reason; one entry for
    each kind of object."""
    unfinished_moves: tuple[str, ...] = ()
    """The addresses that `[addresses] command` has moved here only in part, each with the reason."""
    faults: tuple[Fault, ...] = ()
    """The faults that other gateways report, and those that this gateway finds by comparison; at most 32."""
    unanswered: int = 0
    """How many clients send, if none of them gets a reply; otherwise 0."""
    not_served: dict[str, int] = {}
    """This gateway's own clients that have no service, counted by their `not_served`."""
    address_conflicts: tuple[str, ...] = ()
    """The addresses that this gateway holds and another host on the LAN answers for, as text."""
    steering: SteeringStatus | None = None
    """None without `[addresses] public`."""

    @property
    def ikev1(self) -> int:
        """How many IKEv1 peers this gateway serves."""
        return self.immovable.get("ikev1", 0)

    @property
    def served(self) -> int:
        """How many clients this gateway serves, including IKEv1 peers."""
        return self.owned + self.ikev1

    @property
    def owned(self) -> int:
        """How many IKEv2 clients this gateway serves."""
        return sum(self.copies.values())


class Happening(msgspec.Struct, frozen=True, kw_only=True):
    """An event that a gateway reported."""

    number: int
    """The event's sequence number. Each instance of a daemon counts from 1."""
    ago_s: float
    """How many seconds before the request the event happened. It is relative because the clocks of two
    gateways may differ."""
    event: str
    """The event's name."""
    own: str
    """The gateway that reported the event."""
    gateway: str = ""
    """The other gateway that the event is about; may be empty."""
    client: str = ""
    """The ID of the client that the event is about, in hexadecimal; may be empty."""
    identity: str = ""
    """That client's IKE or EAP identity, if it is known."""
    detail: str = ""
    """More information for people. Its wording may change between versions."""
    count: int = 1
    """How many clients, packets or repetitions the event stands for."""
    takeover: str = ""
    """An ID that all events of one takeover share, on all gateways; empty for other events."""


class CopyStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One copy of a client, as the client's owner knows it."""

    gateway: str
    """The replica."""
    usable: bool
    """True if the replica is alive, has the latest version, and could take the client over."""
    because: str = ""
    """Why the copy is not usable: `REASON: details`, or a note that it has not arrived yet."""


class AttachmentStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A named value that is replicated with a client."""

    name: str
    """The attachment's name."""
    size_bytes: int
    """The length of its value."""
    value: bytes | None
    """The value, as base64; None for gossipsa's own attachments, whose names start with `gossipsa.`."""


class TrackedConnection(msgspec.Struct, frozen=True, kw_only=True):
    """One connection tracking entry of a client."""

    protocol: str
    """`tcp`, `udp`, `icmp` or `icmpv6`."""
    source: str
    """The address and port that opened the connection. ICMP has no port."""
    destination: str
    """The address and port to which it was opened."""
    nat_source: str
    """The source after NAT; empty if it is not translated."""
    nat_destination: str
    """The destination after NAT; empty if it is not translated."""


class TrackedConnections(msgspec.Struct, frozen=True, kw_only=True):
    """The connection tracking entries of a client that one gateway replicates, or has a copy of."""

    count: int
    """The number of entries."""
    unreplicated: int
    """On the owner: how many more it cannot replicate, counted up to `[connections] per_client_max`."""
    oldest: tuple[TrackedConnection, ...]
    """The first 20 entries."""


class TakeoverWait(msgspec.Struct, frozen=True, kw_only=True):
    """Why a standby does not serve a client yet."""

    code: str
    """The reason for programs, such as `owner-answers`, `address-elsewhere`, `awaiting-answer` or `asleep`. A
    newer version may use other codes."""
    cause: str
    """The reason for people."""


class ClientExplanation(msgspec.Struct, frozen=True, kw_only=True):
    """What one gateway knows about a client."""

    own: str
    """The gateway that answered."""
    names: tuple[str, ...]
    """The client's identity, virtual IPs and outer address."""
    status: ClientStatus | None = None
    """The client's state; None if it has disconnected."""
    since_s: float | None = None
    """For how many seconds this gateway has served the client; None if it does not, or the time is
    unknown."""
    copies: tuple[CopyStatus, ...] = ()
    """On the owner: the copies, in the order in which their gateways would take over."""
    taker: str = ""
    """On the owner: the standby that would take the client over; empty if the client is unprotected."""
    history: tuple[Happening, ...] = ()
    """The client's recent events on this gateway, oldest first."""
    attachments: tuple[AttachmentStatus, ...] = ()
    """The attachments in this gateway's record or copy of the client."""
    connections: TrackedConnections | None = None
    """The client's connections; None if this gateway does not replicate connections."""
    wait: TakeoverWait | None = None
    """What keeps this gateway from taking the client over now, after its owner has failed or released it."""


class UnservedClient(msgspec.Struct, frozen=True, kw_only=True):
    """A client of a dead gateway that has no new owner yet, as one replica knows it."""

    client: str
    """The client ID, in hexadecimal."""
    identity: str
    """The client's IKE or EAP identity."""
    remote: str
    """The client's outer address."""
    owner: str
    """The dead gateway."""
    why: str
    """`moving` while it is being taken over, `silent` if it did not answer the redirect, or else the reason
    why this gateway cannot take it over."""
    detail: str = ""
    """More information for people."""


class Unserved(msgspec.Struct, frozen=True, kw_only=True):
    """Clients of dead gateways that have no new owner yet."""

    counts: dict[str, dict[str, int]]
    """How many clients there are, by dead gateway and then by `why`. Each client is counted by one gateway
    only, so the counts of all gateways can be added."""
    clients: tuple[UnservedClient, ...]
    """A sample, starting with clients that cannot be taken over. Other replicas may list the same clients."""


class TakeoverMoment(msgspec.Struct, frozen=True, kw_only=True):
    """An event of a takeover that concerns the dead gateway rather than one client."""

    ago_s: float
    """How many seconds before the request the event happened."""
    event: str
    """The event's name."""
    count: int = 1
    """How many clients it concerns."""
    detail: str = ""
    """More information for people."""


class ClientCourse(msgspec.Struct, frozen=True, array_like=True):
    """The timeline of one client in a takeover. Times are seconds before the request."""

    client: str
    """The start of the client ID, in hexadecimal."""
    called_s: float | None
    """When the redirect was sent; None if it was not."""
    served_s: float | None
    """When this gateway began to serve the client; None if it has not."""
    held_s: float | None
    """When the attempt failed, because the client did not answer or could not be installed; None if it did
    not fail."""


class TakeoverAccount(msgspec.Struct, frozen=True, kw_only=True):
    """One takeover as one gateway saw it."""

    takeover: str
    """The takeover's ID, as in its events."""
    gateway: str
    """The dead gateway."""
    own: str
    """The gateway that answered."""
    moments: tuple[TakeoverMoment, ...]
    """The events about the dead gateway."""
    clients: tuple[ClientCourse, ...]
    """The clients that this gateway worked on."""
    untold: int = 0
    """How many more clients there were, beyond those that are remembered."""
