"""Probes the service addresses of the holders that ask for it, and reports what a holder cannot see."""

import math
from collections import Counter

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.probes import RECEIPT_PORT, Leg, encode_probe
from gossipsa.core.addresses.states import OURS
from gossipsa.core.model.address_messages import AddressClaim, Reach, ReportProbes
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import AddressProbeReceived
from gossipsa.identifiers import Endpoint, Epoch, GatewayName, IpAddress

PROBE_REVIEWS = 2
"""A review takes place once a second."""
TEST_REVIEWS = 16
"""A rate limit such as that of `ufw limit` admits five unanswered datagrams from one source in 30 s."""
_UNANSWERED_MAX = 20
"""After so many probes without an echo, they slow down to that rate too."""


class Prober(AddressComponent):
    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self._sources = (*shared.settings.local_ike_addresses, shared.settings.mesh_endpoint.address)
        self._nat_port = shared.settings.ike_port
        self._unanswered: Counter[IpAddress] = Counter()
        self._is_hindered = False
        self._reviews, self._tested_reviews = 0, -math.inf

    def hear_claim(self, known: ServiceAddress, claim: AddressClaim) -> None:
        if claim.probing is not None and claim.probing.reach is Reach.CHECKING:
            self._unanswered.pop(known.address, None)
            self._send(known, Leg.PROBE)

    def hindered(self) -> None:
        """Note that this host may have dropped a probe or an echo itself."""
        self._is_hindered = True

    def review(self, reviews: int) -> None:
        self._reviews, is_hindered, self._is_hindered = reviews, self._is_hindered, False
        for known in self._known:
            if (claim := self._asking(known)) is None or claim.probing is None:
                self._unanswered.pop(known.address, None)
                continue
            if is_hindered:
                self._report(known, is_hindered=True)
            is_slow = self._unanswered[known.address] >= _UNANSWERED_MAX and not is_hindered
            if reviews % (TEST_REVIEWS if is_slow else PROBE_REVIEWS) == 0:
                self._unanswered[known.address] += not is_hindered
                self._send(known, Leg.PROBE)
            if claim.probing.reach is Reach.SILENT and reviews % TEST_REVIEWS == 0:
                # The holder's fault may stop its own tests too.
                for name in claim.probing.probers:
                    self.test(name, known.address, claim.epoch)

    def receive(self, event: AddressProbeReceived) -> None:
        """Handle an echo, or a test of this gateway's own ports."""
        leg, name = Leg(event.data[0]), self._me.gateway
        named = self._known.get(event.source.address)
        for known in self._known if leg is Leg.TEST else (named,) if named else ():
            claim = self._asking(known)
            if claim is None or claim.probing is None or event.data != encode_probe(leg, name, claim.epoch):
                continue
            if leg is Leg.TEST:
                self._answer_test(event, claim.epoch)
                self._report(known, tested_port=event.destination.port)
                continue
            self._unanswered.pop(known.address, None)
            self._send(known, Leg.RECEIPT)
            if name not in claim.probing.witnesses:
                self._report(known, has_echo=True)

    def _answer_test(self, test: AddressProbeReceived, epoch: Epoch) -> None:
        if self._reviews > self._tested_reviews + 2 * TEST_REVIEWS:
            # The fault may have been this gateway's, and be over. Slow probes would show that too late.
            self._unanswered = Counter(
                {it: min(n, _UNANSWERED_MAX - 2) for it, n in self._unanswered.items()}
            )
        self._tested_reviews = self._reviews
        data = encode_probe(Leg.THANKS, self._me.gateway, epoch)
        self._outbox.do(SendIke(source=test.destination, destination=test.source, data=data))

    def test(
        self, name: GatewayName, address: IpAddress, epoch: Epoch, *, but: frozenset[int] = frozenset()
    ) -> None:
        """Send a datagram to each IKE port of a standby's own address. It reports them to the holder."""
        if name == self._me.gateway:
            return
        to = next((each for each in self._peers.ike_addresses(name) if each.version == address.version), None)
        for port in sorted({RECEIPT_PORT, self._nat_port} - but) if to else ():
            self._emit(Endpoint(to or address, port), encode_probe(Leg.TEST, name, epoch))

    def _asking(self, known: ServiceAddress) -> AddressClaim | None:
        """Return the holder's claim if it asks this gateway for probes."""
        if known.holder is None or known.state in OURS or not self._peers.is_live(known.holder):
            return None
        claim = known.claims[known.holder]
        return claim if claim.probing is not None and self._me.gateway in claim.probing.probers else None

    def _send(self, known: ServiceAddress, leg: Leg) -> None:
        if (claim := self._asking(known)) is not None:
            port = RECEIPT_PORT if leg is Leg.RECEIPT else self._nat_port
            self._emit(Endpoint(known.address, port), encode_probe(leg, self._me.gateway, claim.epoch))

    def _emit(self, to: Endpoint, data: bytes) -> None:
        if source := next((each for each in self._sources if each.version == to.address.version), None):
            self._outbox.do(SendIke(source=Endpoint(source, to.port), destination=to, data=data))

    def _report(
        self,
        known: ServiceAddress,
        *,
        has_echo: bool = False,
        is_hindered: bool = False,
        tested_port: int = 0,
    ) -> None:
        if known.holder is not None:
            epoch = known.claims[known.holder].epoch
            self._outbox.send(
                known.holder, ReportProbes(known.address, epoch, has_echo, is_hindered, tested_port)
            )
