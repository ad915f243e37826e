"""The parts of one member, each given what it needs of the others."""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.identifiers import BootId, Endpoint, GatewayName
from gossipsa.swim.allowance import SenderAllowances
from gossipsa.swim.arrivals import Arrivals
from gossipsa.swim.beliefs import Beliefs
from gossipsa.swim.circle import Circle
from gossipsa.swim.claims_about_others import ClaimsAboutOthers
from gossipsa.swim.claims_about_us import ClaimsAboutUs
from gossipsa.swim.coordinate_map import CoordinateMap
from gossipsa.swim.credentials import Credentials
from gossipsa.swim.dissemination import PiggybackQueue
from gossipsa.swim.evidence import Evidence
from gossipsa.swim.findings import Findings
from gossipsa.swim.flapping import Flapping
from gossipsa.swim.health import LocalHealth
from gossipsa.swim.hearing import Hearing
from gossipsa.swim.membership import Membership
from gossipsa.swim.outbox import Outbox
from gossipsa.swim.outputs import Event
from gossipsa.swim.probe import Prober
from gossipsa.swim.probing import Probing
from gossipsa.swim.reachability import Reachability, Transport
from gossipsa.swim.refutation import OwnClaim
from gossipsa.swim.reunion import SeedCalls
from gossipsa.swim.reunion_calls import ReunionCalls
from gossipsa.swim.ring import RandomSource
from gossipsa.swim.rounds import Rounds
from gossipsa.swim.settings import SwimSettings
from gossipsa.swim.sites import SiteRings
from gossipsa.swim.state_exchange import StateExchange
from gossipsa.swim.verdict_times import VerdictTimes
from gossipsa.swim.verifier import Verifier
from gossipsa.swim.watch import WatchList
from gossipsa.swim.way_checks import WayChecks


class Parts:
    """Builds them; `Swim` drives them. What each is for, its own module says.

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
        self.own = OwnClaim(
            name=name,
            boot=boot,
            endpoint=endpoint,
            metadata=metadata,
            credentials=credentials,
            accusers_max=settings.members_max,
        )
        self.table = Membership(settings)
        self.verifier = Verifier(credentials, members_max=settings.members_max)
        self.evidence = Evidence(
            name=name,
            credentials=credentials,
            verifier=self.verifier,
            table=self.table,
            witnesses_min=settings.witnesses_min,
        )
        self.events: list[Event] = []
        self.flapping = Flapping(settings, self.events)
        self.hearing = Hearing(settings)
        self.health = LocalHealth(score_max=settings.health_max, late_allowed_ns=settings.stall_ns)
        self.verdicts = VerdictTimes(
            settings=settings,
            table=self.table,
            evidence=self.evidence,
            flapping=self.flapping,
            hearing=self.hearing,
            health=self.health,
        )
        self.prober = Prober(settings)
        self.watch = WatchList(settings, random)
        self.coordinates = CoordinateMap(random, members_max=settings.members_max)
        self.reachability = Reachability()
        self.news = PiggybackQueue(settings)
        self.outbox = Outbox(
            boot,
            settings,
            stream_only=lambda name: not self.reachability.is_open(name, Transport.DATAGRAM),
        )
        self.seeds = SeedCalls(settings)
        self.rings = SiteRings(site_of(name), random)
        self.circle = Circle(name, site_of(name))
        self.senders = SenderAllowances(
            per_second=settings.updates_per_second_max,
            burst=4 * settings.members_max,
            senders_max=settings.members_max,
        )
        self.about_us = ClaimsAboutUs(
            name=name,
            boot=boot,
            own=self.own,
            credentials=credentials,
            verifier=self.verifier,
            evidence=self.evidence,
            table=self.table,
            rings=self.rings,
            health=self.health,
            news=self.news,
            outbox=self.outbox,
            events=self.events,
        )
        self.ways = WayChecks(
            settings=settings,
            table=self.table,
            reachability=self.reachability,
            prober=self.prober,
            watch=self.watch,
            rings=self.rings,
            outbox=self.outbox,
            events=self.events,
        )
        self.probing = Probing(
            settings=settings,
            name=name,
            boot=boot,
            own=self.own,
            table=self.table,
            prober=self.prober,
            ways=self.ways,
            watch=self.watch,
            coordinates=self.coordinates,
            rings=self.rings,
            health=self.health,
            outbox=self.outbox,
            events=self.events,
        )
        self.calls = ReunionCalls(
            settings=settings,
            table=self.table,
            prober=self.prober,
            reachability=self.reachability,
            outbox=self.outbox,
            random=random,
        )
        self.exchange = StateExchange(
            settings=settings,
            name=name,
            own=self.own,
            table=self.table,
            rings=self.rings,
            senders=self.senders,
            calls=self.calls,
            outbox=self.outbox,
            events=self.events,
            random=random,
        )
        self.beliefs = Beliefs(
            settings=settings,
            name=name,
            table=self.table,
            evidence=self.evidence,
            flapping=self.flapping,
            verdicts=self.verdicts,
            health=self.health,
            prober=self.prober,
            probing=self.probing,
            watch=self.watch,
            coordinates=self.coordinates,
            reachability=self.reachability,
            rings=self.rings,
            circle=self.circle,
            calls=self.calls,
            exchange=self.exchange,
            news=self.news,
            events=self.events,
            random=random,
            site_of=site_of,
        )
        self.about_others = ClaimsAboutOthers(
            settings=settings,
            table=self.table,
            verifier=self.verifier,
            evidence=self.evidence,
            flapping=self.flapping,
            verdicts=self.verdicts,
            beliefs=self.beliefs,
            probing=self.probing,
            calls=self.calls,
            exchange=self.exchange,
            outbox=self.outbox,
        )
        self.findings = Findings(
            settings=settings,
            name=name,
            table=self.table,
            evidence=self.evidence,
            health=self.health,
            hearing=self.hearing,
            verdicts=self.verdicts,
            beliefs=self.beliefs,
            probing=self.probing,
            outbox=self.outbox,
        )
        self.arrivals = Arrivals(
            name=name,
            boot=boot,
            table=self.table,
            senders=self.senders,
            hearing=self.hearing,
            about_us=self.about_us,
            about_others=self.about_others,
            findings=self.findings,
            probing=self.probing,
            ways=self.ways,
            exchange=self.exchange,
            seeds=self.seeds,
            news=self.news,
            outbox=self.outbox,
            events=self.events,
        )
        self.rounds = Rounds(
            settings=settings,
            own=self.own,
            table=self.table,
            flapping=self.flapping,
            verdicts=self.verdicts,
            health=self.health,
            reachability=self.reachability,
            findings=self.findings,
            prober=self.prober,
            probing=self.probing,
            ways=self.ways,
            seeds=self.seeds,
            calls=self.calls,
            exchange=self.exchange,
            outbox=self.outbox,
            events=self.events,
            random=random,
        )
