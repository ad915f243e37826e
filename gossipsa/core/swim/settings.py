"""Timing and bounds of the membership protocol, and the profiles shipped.

The first paragraph of each field's docstring is its description in docs/reference/settings.md.
"""

from collections.abc import Callable
from dataclasses import dataclass

from gossipsa.config_files.setting_checks import broken_rule
from gossipsa.core.swim.messages import EVIDENCE_MAX, STATE_PARTS_MAX, UPDATES_MAX

MILLISECOND_NS = 1_000_000
SECOND_NS = 1_000 * MILLISECOND_NS
HOUR_NS = 3_600 * SECOND_NS
NEVER_NS = -(1 << 62)
"""Earlier than any clock."""
_WATCHED_AT_FULL_RATE = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class SwimSettings:
    """Every duration is in nanoseconds. Impossible combinations raise ConfigurationError."""

    probe_interval_ns: int = 500 * MILLISECOND_NS
    """The SWIM protocol period: the time between two probes when the gateway probes all members in turn."""
    watch_interval_ns: int = 110 * MILLISECOND_NS
    """A gateway watches the gateways whose copies it holds, and probes each after this much silence. A
    shorter interval detects failures sooner and costs packets. If more than three are watched, they share the
    probe rate of three.

    See `watch_interval_among`."""
    watched_max: int = 6
    """How many gateways are watched at once. Any others are probed only in turn."""
    neighbours: int = 2
    """How many adjacent members in the ring of all members are probed whenever they have been silent for a
    protocol period. With 0, members are probed only in turn, as in plain SWIM."""

    ping_attempts: int = 8
    """How many pings a probe sends before it fails. Use at least 6 to tolerate 25% packet loss in each
    direction."""
    ping_gap_ns: int = 16 * MILLISECOND_NS
    """The time between the pings of one probe, from the second ping on."""
    ack_wait_initial_ns: int = 100 * MILLISECOND_NS
    """How long to wait for an answer from a gateway whose round-trip time is not yet known."""
    ack_wait_min_ns: int = 40 * MILLISECOND_NS
    """The shortest wait for an answer. It must cover the time that a healthy but busy host takes to schedule
    gossipsa."""
    ack_wait_max_ns: int = 400 * MILLISECOND_NS
    """The longest wait for an answer, however long the measured round-trip time is."""
    relays: int = 3
    """How many other members are asked to ping a silent gateway on this gateway's behalf (SWIM's k)."""
    relay_attempts: tuple[int, ...] = (3, 6)
    """The pings of a probe, counted from 1, with which relays are asked too."""
    stream_attempt: int = 3
    """The ping of a probe, counted from 1, that is also sent over TCP; 0 for none."""
    stream_check_interval_ns: int = 15 * SECOND_NS
    """How often the TCP path is tested to the gateways that share client state with this one, and to one
    random member. A path that fails is tested again in every protocol period."""
    probes_max: int = 64
    """How many probes may be in progress at once, including those relayed for other members."""
    late_ack_ns: int = 2 * SECOND_NS
    """How long a late answer is still accepted, as evidence that the path is slower than measured."""

    suspicion_min_ns: int = 200 * MILLISECOND_NS
    """How long a suspected gateway has to prove that it is alive, once enough members have confirmed the
    suspicion. Raise this if hosts that stall briefly are declared dead; failover is slower by as much."""
    suspicion_max_ns: int = 1_000 * MILLISECOND_NS
    """How long a suspected gateway has to prove that it is alive if no other member confirms the
    suspicion. In a pair, a second failed probe confirms it."""
    confirmations: int = 2
    """How many independent confirmations shorten the suspicion from `suspicion_max_ns` to `suspicion_min_ns`
    (Lifeguard's K)."""
    witnesses_min: int = 2
    """How many members must have found a gateway silent before it is declared dead; 1 to 3. With 1, a single
    faulty member can have any other declared dead, as in plain SWIM."""
    second_look: bool = True
    """Whether this gateway probes a suspected or dead gateway itself before it believes other members. If
    false, their reports are believed, as in plain SWIM."""
    buddy: bool = True
    """Whether every packet to a suspected gateway tells it of the suspicion, so that it can refute sooner
    (Lifeguard's buddy system)."""
    second_opinions: int = 8
    """How many members, on average, probe a gateway immediately when they hear that it is suspected."""

    gossip_interval_ns: int = 50 * MILLISECOND_NS
    """The time between gossip rounds. No gossip is sent while there are no updates."""
    gossip_fanout: int = 3
    """How many members receive each gossip round."""
    retransmissions: int = 2
    """Each member sends an update this many times the base-2 logarithm of the mesh size, rounded up."""
    encoded_bytes_max: int = 1_330
    """The largest membership message that is sent over UDP, in bytes before encryption; at least 1325. The
    default fits into 1400 bytes when encrypted. Larger messages use TCP."""
    encoded_bytes_anywhere: int = 1_190
    """Updates are added to probe packets up to this size in bytes. With encryption and headers, the default
    fits the minimum MTU of IPv6."""

    state_datagrams_max: int = 8
    """A full member list that needs more UDP packets than this is sent over TCP."""
    exchange_interval_ns: int = 15 * SECOND_NS
    """How often the full member list is compared with a random member while nothing changes."""
    exchange_soon_ns: int = 200 * MILLISECOND_NS
    """The time from a membership change to the next comparison. The time doubles with each comparison, up to
    `exchange_interval_ns`."""
    join_retry_ns: int = 150 * MILLISECOND_NS
    """How long to wait for a seed's first answer. The wait doubles with each attempt, up to
    `reunion_interval_ns`."""
    join_parallel: int = 3
    """How many seeds are asked for the member list at first. The number doubles with each retry until one
    answers."""
    seeds_max: int = 64
    """How many seeds are being contacted at once. Beyond that, new seeds replace those with the most failed
    attempts."""
    reunion_interval_ns: int = 1 * SECOND_NS
    """The time between two attempts to reach a dead member, one member at a time. This is how a partitioned
    mesh reunites."""
    reunion_burst: int = 16
    """How many dead members are contacted at once when a returning member reports them as alive."""
    forget_ns: int = 24 * HOUR_NS
    """How long members that failed or left stay in the member list."""

    flap_half_life_ns: int = 60 * SECOND_NS
    """The time in which a member's flapping penalty decays to half, as in BGP route flap damping (RFC
    2439)."""
    flap_suppress_penalty: int = 2_500
    """The penalty at which a member counts as flapping, after which it is declared dead more slowly. Each
    return after being declared dead adds 1000, and each refuted suspicion adds 500."""
    flap_reuse_penalty: int = 750
    """The penalty below which a member no longer counts as flapping."""
    flap_suppress_max_ns: int = 300 * SECOND_NS
    """The longest time that a member counts as flapping after its last flap; at most 64 half-lives."""

    stall_ns: int = 60 * MILLISECOND_NS
    """If one of the daemon's timers fires this much too late, the daemon concludes that it stalled, and does
    not suspect other gateways for their silence; 0 turns this off."""
    health_max: int = 4
    """The highest local health score (Lifeguard). A gateway that sees signs of its own slowness multiplies
    its timeouts by up to this number plus 1."""

    members_max: int = 1_024
    """How many members are known at once, including those that failed or left."""
    goodbyes_max: int = 64
    """How many members are notified directly when this gateway leaves. They notify the others."""
    queued_updates_max: int = 2_048
    """How many membership updates may wait to be gossiped."""
    updates_per_second_max: int = 2_000
    """How many updates per second are accepted from one member, after a burst of four full member lists."""

    def __post_init__(self) -> None:
        for name in POSITIVE:
            _require(self, getattr(self, name) > 0, f"{name} must be positive")
        for name in NOT_NEGATIVE:
            _require(self, getattr(self, name) >= 0, f"{name} must not be negative")
        for holds, message in RELATIONS:
            _require(self, holds(self), message)

    def watch_interval_among(self, watched: int) -> int:
        """The watch interval when `watched` gateways share the probe rate of three.

        A gateway with copies from many others holds few from each. Each of those then has many other
        watchers, and the first to detect a failure is enough.
        """
        shared_ns = self.watch_interval_ns * max(watched, _WATCHED_AT_FULL_RATE) // _WATCHED_AT_FULL_RATE
        return min(shared_ns, self.probe_interval_ns)

    @property
    def probe_min_ns(self) -> int:
        """The shortest time that a probe takes to fail."""
        return 2 * self.ack_wait_min_ns + (self.ping_attempts - 2) * self.ping_gap_ns

    @property
    def probe_max_ns(self) -> int:
        """The time that a probe takes to fail on the slowest path, while this gateway is healthy."""
        return 2 * self.ack_wait_max_ns + (self.ping_attempts - 2) * self.ping_gap_ns


POSITIVE = (
    "probe_interval_ns",
    "watch_interval_ns",
    "ping_gap_ns",
    "ack_wait_min_ns",
    "suspicion_min_ns",
    "gossip_interval_ns",
    "exchange_interval_ns",
    "exchange_soon_ns",
    "join_retry_ns",
    "reunion_interval_ns",
    "forget_ns",
    "flap_half_life_ns",
    "flap_suppress_max_ns",
    "flap_reuse_penalty",
    "gossip_fanout",
    "retransmissions",
    "confirmations",
    "second_opinions",
    "probes_max",
    "join_parallel",
    "seeds_max",
    "reunion_burst",
    "goodbyes_max",
    "state_datagrams_max",
    "queued_updates_max",
    "updates_per_second_max",
)
NOT_NEGATIVE = ("watched_max", "neighbours", "relays", "health_max", "stall_ns")

type Relation = tuple[Callable[[SwimSettings], bool], str]

RELATIONS: tuple[Relation, ...] = (
    (
        lambda it: 2 <= it.members_max < UPDATES_MAX,
        f"members_max must lie between 2 and {UPDATES_MAX - 1}",
    ),
    (
        lambda it: 1 <= it.witnesses_min <= EVIDENCE_MAX,
        f"witnesses_min must lie between 1 and {EVIDENCE_MAX}",
    ),
    (lambda it: it.ping_attempts >= 2, "ping_attempts must be at least 2"),
    (
        lambda it: all(1 < attempt <= it.ping_attempts for attempt in it.relay_attempts),
        "relay_attempts must lie between 2 and ping_attempts",
    ),
    (
        lambda it: list(it.relay_attempts) == sorted(set(it.relay_attempts)),
        "relay_attempts must increase",
    ),
    (
        lambda it: it.stream_attempt == 0 or 1 < it.stream_attempt <= it.ping_attempts,
        "stream_attempt must be 0, or lie between 2 and ping_attempts",
    ),
    (
        lambda it: it.ack_wait_min_ns <= it.ack_wait_initial_ns <= it.ack_wait_max_ns,
        "ack_wait_initial_ns must lie between ack_wait_min_ns and ack_wait_max_ns",
    ),
    (
        lambda it: it.ping_gap_ns <= it.ack_wait_max_ns,
        "ping_gap_ns must not exceed ack_wait_max_ns",
    ),
    (
        lambda it: it.late_ack_ns >= it.probe_max_ns,
        "late_ack_ns must not be below the longest probe, which is "
        "2 x ack_wait_max_ns + (ping_attempts - 2) x ping_gap_ns",
    ),
    (
        lambda it: it.late_ack_ns >= it.suspicion_max_ns,
        "late_ack_ns must not be below suspicion_max_ns",
    ),
    (
        lambda it: it.stream_check_interval_ns > it.late_ack_ns,
        "stream_check_interval_ns must exceed late_ack_ns",
    ),
    (
        lambda it: it.suspicion_min_ns <= it.suspicion_max_ns,
        "suspicion_min_ns must not exceed suspicion_max_ns",
    ),
    (
        lambda it: it.suspicion_max_ns >= it.probe_min_ns,
        "suspicion_max_ns must outlast a probe, which takes at least "
        "2 x ack_wait_min_ns + (ping_attempts - 2) x ping_gap_ns",
    ),
    (
        lambda it: it.suspicion_min_ns >= 2 * it.gossip_interval_ns,
        "suspicion_min_ns must be at least twice gossip_interval_ns, so that a refutation can arrive",
    ),
    (
        lambda it: it.stall_ns <= it.suspicion_min_ns,
        "stall_ns must not exceed suspicion_min_ns",
    ),
    (
        lambda it: it.second_opinions >= it.confirmations,
        "second_opinions must not be below confirmations",
    ),
    (
        lambda it: it.watch_interval_ns <= it.probe_interval_ns,
        "watch_interval_ns must not exceed probe_interval_ns",
    ),
    (
        lambda it: it.probes_max > it.watched_max + it.neighbours,
        "probes_max must exceed the sum of watched_max and neighbours",
    ),
    (
        lambda it: it.join_retry_ns <= it.reunion_interval_ns,
        "join_retry_ns must not exceed reunion_interval_ns",
    ),
    (
        lambda it: it.state_datagrams_max <= STATE_PARTS_MAX,
        f"state_datagrams_max must not exceed {STATE_PARTS_MAX}",
    ),
    (
        lambda it: it.encoded_bytes_max >= 1_325,
        "encoded_bytes_max must be at least 1325, so that the longest member entry fits",
    ),
    (
        lambda it: it.flap_suppress_max_ns <= 64 * it.flap_half_life_ns,
        "flap_suppress_max_ns must not exceed 64 times flap_half_life_ns",
    ),
    (
        lambda it: it.flap_reuse_penalty < it.flap_suppress_penalty,
        "flap_reuse_penalty must be below flap_suppress_penalty",
    ),
    (
        lambda it: (
            it.flap_suppress_penalty
            < it.flap_reuse_penalty * 2.0 ** (it.flap_suppress_max_ns / it.flap_half_life_ns)
        ),
        "flap_suppress_max_ns must be long enough for flap_suppress_penalty to decay to "
        "flap_reuse_penalty, at a half-life of flap_half_life_ns",
    ),
    (
        lambda it: it.exchange_soon_ns <= it.exchange_interval_ns,
        "exchange_soon_ns must not exceed exchange_interval_ns",
    ),
    (
        lambda it: it.forget_ns > it.exchange_interval_ns,
        "forget_ns must exceed exchange_interval_ns",
    ),
    (
        lambda it: it.forget_ns > it.reunion_interval_ns,
        "forget_ns must exceed reunion_interval_ns",
    ),
)
"""The rules between settings. Each text starts with a field name and "must": see `broken_rule`."""


def _require(settings: SwimSettings, condition: bool, rule: str) -> None:
    if not condition:
        raise broken_rule(settings, rule)


LAN = SwimSettings()
"""For sites up to 100 ms apart. docs/performance.md has the detection times."""

WAN = SwimSettings(
    probe_interval_ns=1 * SECOND_NS,
    watch_interval_ns=250 * MILLISECOND_NS,
    ping_gap_ns=50 * MILLISECOND_NS,
    ack_wait_initial_ns=300 * MILLISECOND_NS,
    ack_wait_min_ns=50 * MILLISECOND_NS,
    ack_wait_max_ns=1 * SECOND_NS,
    late_ack_ns=4 * SECOND_NS,
    suspicion_min_ns=500 * MILLISECOND_NS,
    suspicion_max_ns=3 * SECOND_NS,
    gossip_interval_ns=100 * MILLISECOND_NS,
    exchange_interval_ns=30 * SECOND_NS,
    exchange_soon_ns=500 * MILLISECOND_NS,
    stream_check_interval_ns=30 * SECOND_NS,
    join_retry_ns=400 * MILLISECOND_NS,
    stall_ns=150 * MILLISECOND_NS,
)
"""Sites on different continents, or links that stall for some hundred milliseconds."""

LOCAL = SwimSettings(
    probe_interval_ns=250 * MILLISECOND_NS,
    watch_interval_ns=50 * MILLISECOND_NS,
    ping_gap_ns=10 * MILLISECOND_NS,
    ack_wait_initial_ns=50 * MILLISECOND_NS,
    ack_wait_min_ns=10 * MILLISECOND_NS,
    ack_wait_max_ns=100 * MILLISECOND_NS,
    suspicion_min_ns=100 * MILLISECOND_NS,
    suspicion_max_ns=600 * MILLISECOND_NS,
    gossip_interval_ns=25 * MILLISECOND_NS,
    exchange_interval_ns=10 * SECOND_NS,
    exchange_soon_ns=100 * MILLISECOND_NS,
    join_retry_ns=50 * MILLISECOND_NS,
    reunion_interval_ns=500 * MILLISECOND_NS,
    stall_ns=30 * MILLISECOND_NS,
)
"""One rack, with daemons that are scheduled promptly."""

PROFILES = {"lan": LAN, "wan": WAN, "local": LOCAL}
"""Profiles by the names that a configuration uses."""
