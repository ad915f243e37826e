"""A ticket that is stolen, replayed, forged or asked for in vain moves nobody."""

from ipaddress import IPv4Address

import msgspec
import pytest

from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.ticket_datagrams import (
    BringTicket,
    Outcome,
    Result,
    Resume,
    StandBy,
    encode_clear,
    mark_of,
    sign_resume,
)
from gossipsa.core.tickets.resuming import RESUMES_A_SECOND_MAX
from gossipsa.identifiers import Endpoint
from gossipsa.wire.signing import SigningKey
from sim.checkers import Patience, watch
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.tickets.eavesdropper import OverheardCluster
from sim.world.host import Host
from tests.sim.test_tickets import SETTINGS

THIEF = Endpoint(IPv4Address("203.0.113.66"), 4500)
THIEFS_KEY = SigningKey.from_seed(b"t" * 32)


class Mesh:
    """Three gateways, of which `g1` is dead: its client goes on at another one."""

    def __init__(self) -> None:
        self.cluster = OverheardCluster(SETTINGS, seed=1)
        watch(self.cluster, Patience())
        self.cluster.start()
        self.cluster.run_for(8 * SECOND_NS)
        (self.orphan,) = (name for name, gateway in self.cluster.started_at.items() if gateway == "g1")
        self.client = self.cluster.clients[self.orphan]

    def dies(self) -> None:
        self.cluster.hosts["g1"].power_off()
        self.cluster.run_for(3 * SECOND_NS)
        assert self.gateway.name != "g1"

    @property
    def gateway(self) -> Host:
        """That serves the client."""
        return self.cluster.gateway_of(self.client)

    @property
    def other(self) -> Host:
        """That lives, and does not."""
        return next(host for host in self.cluster.hosts.values() if host.is_up and host is not self.gateway)

    def resumed(self) -> tuple[Host, PinholeKeepalive, Resume]:
        """What the client's helper said when it brought its ticket."""
        said = self.cluster.overheard[self.orphan]
        return next(
            (host, each.about, message) for host, each, message in said if isinstance(message, Resume)
        )

    def asks_for_cookie(
        self, host: Host, about: PinholeKeepalive, source: Endpoint = THIEF
    ) -> BringTicket | None:
        """By the word that the client's gateway is dead."""
        before = len(self.cluster.answers.get(source.address, []))
        stand_by = StandBy(owner=mark_of(self.cluster.hosts["g1"].name), insists=True)
        self.cluster.say(host, encode_clear(about, stand_by), source)
        answers = self.cluster.answers.get(source.address, [])[before:]
        return next((each for each in answers if isinstance(each, BringTicket)), None)

    def stays_for(self, seconds: int) -> bool:
        """True if the client is served where it was, all the time."""
        before = self.gateway
        self.cluster.run_for(seconds * SECOND_NS)
        since_ns = self.cluster.clock.now_ns - SECOND_NS
        return self.gateway is before and min(self.client.received_ns, self.client.heard_ns) > since_ns


@pytest.fixture
def mesh() -> Mesh:
    made = Mesh()
    made.dies()
    return made


def test_replayed_ticket_moves_nobody(mesh: Mesh) -> None:
    standby, about, resume = mesh.resumed()
    for source in (mesh.client.endpoint, THIEF):
        for host in (standby, mesh.other):
            mesh.cluster.say(host, encode_clear(about, resume), source)
    assert mesh.stays_for(3)
    assert THIEF.address not in mesh.cluster.answers


def test_stolen_ticket_is_of_no_use_without_the_helpers_key(mesh: Mesh) -> None:
    _, about, resume = mesh.resumed()
    host = mesh.other
    asked = mesh.asks_for_cookie(host, about)
    assert asked is not None
    stolen = sign_resume(THIEFS_KEY, asked=asked, ticket=resume.ticket)
    mesh.cluster.say(host, encode_clear(about, stolen), THIEF)
    assert mesh.cluster.answers[THIEF.address][-1] == Outcome(cookie=asked.cookie, result=Result.UNKNOWN)
    assert mesh.stays_for(3)


def test_forged_ticket_is_of_no_use(mesh: Mesh) -> None:
    _, about, resume = mesh.resumed()
    asked = mesh.asks_for_cookie(mesh.other, about)
    assert asked is not None
    for at in (0, 16, 30, 60, -1):
        forged = bytearray(resume.ticket)
        forged[at] ^= 1
        answer = sign_resume(THIEFS_KEY, asked=asked, ticket=bytes(forged))
        mesh.cluster.say(mesh.other, encode_clear(about, answer), THIEF)
        assert mesh.cluster.answers[THIEF.address].pop() == Outcome(
            cookie=asked.cookie, result=Result.UNKNOWN
        )
    assert mesh.stays_for(2)


def test_who_invents_a_gateway_is_not_answered(mesh: Mesh) -> None:
    _, about, _ = mesh.resumed()
    stand_by = StandBy(owner=b"invented", insists=True)
    mesh.cluster.say(mesh.other, encode_clear(about, stand_by), THIEF)
    assert THIEF.address not in mesh.cluster.answers


def test_client_whose_gateway_lives_stays_whoever_asks_for_its_ticket() -> None:
    mesh = Mesh()
    said = mesh.cluster.overheard[mesh.orphan]
    host, datagram, _ = next(each for each in said if isinstance(each[2], StandBy))
    before = len(said)
    # In the client's name, so that it is asked with a cookie that holds.
    assert mesh.asks_for_cookie(host, datagram.about, mesh.client.endpoint) is not None
    assert mesh.stays_for(3)
    assert mesh.gateway.name == "g1"
    brought = [message for _, _, message in said[before:] if isinstance(message, Resume)]
    assert len(brought) == 1
    outcomes = [
        each for each in mesh.cluster.answers[mesh.client.endpoint.address] if isinstance(each, Outcome)
    ]
    assert outcomes == [Outcome(cookie=brought[0].cookie, result=Result.OWNER_LIVES)]


def test_invented_question_costs_the_client_one_datagram() -> None:
    mesh = Mesh()
    said = mesh.cluster.overheard[mesh.orphan]
    host, datagram, _ = next(each for each in said if isinstance(each[2], StandBy))
    question = BringTicket(gateway=mark_of(host.name), cookie=bytes(16))
    before = len(said)
    mesh.cluster.send_to_client_or_gateway(
        host,
        mesh.client.endpoint,
        encode_clear(datagram.about, question),
        source=Endpoint(host.ike_address, 4500),
        is_ike=True,
    )
    assert mesh.stays_for(3)
    assert len([message for _, _, message in said[before:] if isinstance(message, Resume)]) == 1


def test_flood_of_tickets_is_refused_beyond_a_limit(mesh: Mesh) -> None:
    _, about, resume = mesh.resumed()
    host = mesh.other
    asked = mesh.asks_for_cookie(host, about)
    assert asked is not None
    # At the beginning of a second.
    mesh.cluster.run_for(SECOND_NS - mesh.cluster.clock.now_ns % SECOND_NS + MILLISECOND_NS)
    stolen = sign_resume(THIEFS_KEY, asked=asked, ticket=resume.ticket)
    before = len(mesh.cluster.answers[THIEF.address])
    for _ in range(RESUMES_A_SECOND_MAX + 100):
        mesh.cluster.say(host, encode_clear(about, stolen), THIEF)
    results = [
        each.result for each in mesh.cluster.answers[THIEF.address][before:] if isinstance(each, Outcome)
    ]
    assert results == [Result.UNKNOWN] * RESUMES_A_SECOND_MAX + [Result.BUSY] * 100
    assert mesh.stays_for(2)


def test_cookie_does_not_hold_for_ever(mesh: Mesh) -> None:
    _, about, resume = mesh.resumed()
    asked = mesh.asks_for_cookie(mesh.other, about)
    assert asked is not None
    mesh.cluster.run_for(45 * SECOND_NS)
    late = msgspec.structs.replace(resume, cookie=asked.cookie)
    before = len(mesh.cluster.answers[THIEF.address])
    mesh.cluster.say(mesh.other, encode_clear(about, late), THIEF)
    assert len(mesh.cluster.answers[THIEF.address]) == before
