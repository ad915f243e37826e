"""The container that connects the components of the membership protocol. They reach each other through it."""

from collections.abc import Callable

from gossipsa.core.swim.anti_entropy import AntiEntropy
from gossipsa.core.swim.claims import Evidence, MemberClaims, Verifier
from gossipsa.core.swim.coordinates import CoordinateMap
from gossipsa.core.swim.credentials import Credentials
from gossipsa.core.swim.dissemination import GossipOutbox, PiggybackQueue
from gossipsa.core.swim.failure_detection import FailureDetector
from gossipsa.core.swim.member import Membership
from gossipsa.core.swim.outputs import Event
from gossipsa.core.swim.probe import Prober
from gossipsa.core.swim.reachability import PathChecks, Reachability, Transport
from gossipsa.core.swim.reconnect import ReconnectAttempts, SeedRequests
from gossipsa.core.swim.refutation import OwnClaim, Refutation
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.core.swim.suspicion import Flapping, Hearing, LocalHealth
from gossipsa.core.swim.targets import Circle, RandomSource, SiteRings, WatchList
from gossipsa.core.swim.token_bucket import SenderTokenBuckets
from gossipsa.identifiers import BootId, Endpoint, GatewayName


class Node:
    """Builds and holds the components of the local member. `Swim` drives them.

    Raises:
        ConfigurationError: the metadata is too long.
    """

    def __init__(
        self,
        *,
        settings: SwimSettings,
        name: GatewayName,
        boot: BootId,
        endpoint: Endpoint,
        metadata: bytes,
        random: RandomSource,
        credentials: Credentials,
        site_of: Callable[[GatewayName], str],
    ) -> None:
        self.settings = settings
        self.name = name
        self.boot = boot
        self.random = random
        self.credentials = credentials
        self.site_of = site_of
        self.events: list[Event] = []
        """The events to report at the end of the turn."""

        # State of this member and the others.
        self.own = OwnClaim(
            name=name,
            boot=boot,
            endpoint=endpoint,
            metadata=metadata,
            credentials=credentials,
            accusers_max=settings.members_max,
        )
        self.members = Membership(settings)
        self.coordinates = CoordinateMap(random, members_max=settings.members_max)
        self.reachability = Reachability()

        # Adjustments to timeouts.
        self.health = LocalHealth(score_max=settings.health_max, late_allowed_ns=settings.stall_ns)
        self.hearing = Hearing(settings)
        self.flapping = Flapping(settings, self.events)

        # Choice of peers, outgoing packets and rate limits.
        self.rings = SiteRings(site_of(name), random)
        self.circle = Circle(name, site_of(name))
        self.watch = WatchList(settings, random)
        self.news = PiggybackQueue(settings)
        self.outbox = GossipOutbox(
            boot,
            settings,
            stream_only=lambda name: not self.reachability.is_open(name, Transport.DATAGRAM),
        )
        self.senders = SenderTokenBuckets(
            per_second=settings.updates_per_second_max,
            burst=4 * settings.members_max,
            senders_max=settings.members_max,
        )

        # Protocol logic.
        self.verifier = Verifier(credentials, members_max=settings.members_max)
        self.evidence = Evidence(self)
        self.prober = Prober(settings)
        self.paths = PathChecks(self)
        self.detector = FailureDetector(self)
        self.claims = MemberClaims(self)
        self.refutation = Refutation(self)
        self.seeds = SeedRequests(settings)
        self.reconnects = ReconnectAttempts(self)
        self.exchange = AntiEntropy(self)
