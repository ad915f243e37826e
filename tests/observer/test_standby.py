"""The observer as a standby: the published test vectors, and the specification's rules for its roles."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from examples.observer.form import Garbage, pack, unpack
from examples.observer.introductions import Endpoint
from examples.observer.kinds import Message, State
from examples.observer.members import Member, Update
from examples.observer.observer import Observer
from examples.observer.standby.ipsec import child_keys, ike_keys
from examples.observer.standby.records import RecordCopy, read
from examples.observer.standby.redirect import probe, reject_probe
from examples.observer.standby.roles import Roles
from gossipsa.cli.demo.client import Client
from gossipsa.core.mesh.mesh_message import MESSAGE_DECODER
from gossipsa.ikev2.liveness import encode_liveness_probe, is_probe_response
from gossipsa.wire.codec import encode
from tests.observer import vectors
from tests.observer.network import acquaintances

VECTORS = vectors.published()
PUT, CLAIM = unpack(VECTORS["put_records"]), unpack(VECTORS["claim"])
RECORD = read(RecordCopy, PUT[1][0]).record
CLIENT, SPI = RECORD.client, RECORD.keys[0].outbound_spi
AT_CLIENT, MARKER = Endpoint("203.0.113.7", 4500), bytes(4)
GRANTED, OWNER_ALIVE, OUTBID, GAVE_UP = 1, 2, 3, 3


def boot(name: str) -> bytes:
    return bytes.fromhex(name * 32)


class Standby(Observer):
    """The gateway `b` or `c` of the vectors, with the record. Its messages are collected, not encrypted."""

    def __init__(self, name: str = "b") -> None:
        own = Endpoint(f"192.0.2.{1 + 'abc'.index(name)}", 4500)
        super().__init__(acquaintances(name), own=own, seeds=(), draw=lambda size: boot(name)[:1] * size)
        for host, other in enumerate("abc", start=1):
            words = Update(other, boot(other), 0, 0, [], metadata=pack([1, 100, [bytes((192, 0, 2, host))]]))
            if other != name:
                self.members._members[other] = Member(words, State.ALIVE, 0.0, round_trip_s=0.001)
        self.roles = Roles(self, own, draw=lambda size: b"Z" * size)
        self.now_s = 0.0
        self.sent: list[tuple[str, bytes]] = []
        self.receive("a", PUT)

    def send(self, to: str, payload: bytes, now_s: float) -> None:
        self.sent.append((to, payload))

    def receive(self, sender: str, message: list[Any]) -> None:
        self.roles.hear_message(sender, boot(sender), unpack(pack(message)), self.now_s)

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / 0.05)):
            self.now_s += 0.05
            self.roles.tick(self.now_s)

    def kill(self, name: str) -> None:
        self.members.fail(self.members.get(name), self.now_s)

    def last(self, kind: Message) -> Any:
        """The last message of a kind, once gossipsa has accepted its encoding."""
        found = [payload for _, payload in self.sent if unpack(payload)[0] == kind]
        return unpack(found[-1]) if found and MESSAGE_DECODER.decode(found[-1]) else None

    def take_for_client(self) -> list[bytes]:
        datagrams = self.roles.link.datagrams
        found = [data for destination, data in datagrams if destination == AT_CLIENT]
        datagrams.clear()
        return found

    def take_over(self) -> Standby:
        self.kill("a")
        self.run(0.5)
        self.roles.hear_datagram(MARKER + VECTORS["redirect_response"], AT_CLIENT, self.now_s)
        assert CLIENT in self.roles.owner.served
        return self


def test_gossipsa_produces_the_vectors() -> None:
    assert vectors.PAGE.read_text() == vectors.page(), "regenerate it: python -m tests.observer.vectors"
    for name in ("put_records", "claim", "answer_claims"):
        assert encode(MESSAGE_DECODER.decode(VECTORS[name])) == VECTORS[name]


def test_observer_derives_the_keys_of_the_vectors() -> None:
    sk_d, ours, theirs = ike_keys(RECORD.ike_sa)
    outbound, inbound = child_keys(RECORD, RECORD.state.children[0])
    assert (sk_d, ours.key, theirs.key) == (VECTORS["sk_d"], VECTORS["sk_er"], VECTORS["sk_ei"])
    assert (outbound.key, inbound.key) == (VECTORS["esp_outbound_key"], VECTORS["esp_inbound_key"])
    assert ike_keys(RECORD.state.ike_sas[0])[0] == VECTORS["first_sk_d"]
    # The observer does not announce the capabilities for the last four fields, and so omits them.
    *known, presumed, dates, spoiled, started_ms = PUT[1][0][0]
    assert (pack(RECORD), presumed, dates, spoiled, started_ms) == (pack(known), None, None, [], 0)


def test_observer_produces_the_takeover_of_the_vectors() -> None:
    b, c = Standby("b"), Standby("c")
    b.kill("a")
    c.kill("a")
    b.run(0.3)
    assert b.sent[-1] == ("c", VECTORS["claim"])
    assert not b.take_for_client()
    c.receive("b", CLAIM)
    assert c.sent[-1] == ("b", VECTORS["answer_claims"])
    assert c.roles.replica.copies[CLIENT].record.keys[0].ceiling == 0x430FFFFF
    b.receive("c", unpack(VECTORS["answer_claims"]))
    assert b.take_for_client() == [MARKER + VECTORS["redirect_request"]]
    assert not b.roles.owner.served
    b.roles.hear_datagram(MARKER + VECTORS["redirect_response"], AT_CLIENT, b.now_s)
    served = b.roles.owner.served[CLIENT]
    assert served.record.ownership.last_confirmed.message_id == 4
    assert served.tunnels[0].encrypt(b"ping", 59) == VECTORS["esp_packet"]


def test_both_implementations_have_the_same_liveness_probe() -> None:
    request = probe(b"\x01" * 8, bytes)
    assert request == encode_liveness_probe(spi_i=b"\x01" * 8, key_exchange=bytes(96), nonce=bytes(16))
    assert is_probe_response(reject_probe(request), spi_i=b"\x01" * 8)


def test_answered_probes_veto_the_takeover() -> None:
    b = Standby()
    b.kill("a")
    for _ in range(100):
        b.run(0.05)
        while b.roles.link.datagrams:
            source, data = b.roles.link.datagrams.popleft()
            b.roles.hear_datagram(MARKER + reject_probe(data[4:]), source, b.now_s)
    assert b.last(Message.CLAIM) is None
    b.run(2)
    assert b.last(Message.CLAIM) == CLAIM


@pytest.mark.parametrize("expected", range(6))
def test_search_finds_the_message_id(expected: int) -> None:
    b = Standby()
    state = vectors.record().state.with_message_ids(initiator=expected, responder=0)
    client = Client(client=CLIENT, state=state)
    b.kill("a")
    for _ in range(100):
        b.run(0.05)
        for data in b.take_for_client():
            if response := client.receive(data, source=vectors.AT_B, now_ns=0):
                b.roles.hear_datagram(response.data, AT_CLIENT, b.now_s)
    assert client.gateway == vectors.AT_B
    record = b.roles.owner.served[CLIENT].record
    assert record.last_redirect.message_id == expected < record.ike_sa.message_id_initiator


def test_tunnel_stops_at_the_packet_limit() -> None:
    (tunnel,) = Standby().take_over().roles.owner.served[CLIENT].tunnels
    tunnel.sent = 0x430FFFFE
    assert tunnel.encrypt(b"", 59)[4:8].hex() == "430fffff"
    assert tunnel.encrypt(b"", 59) is None


def test_dropped_lanes_are_not_accepted_again() -> None:
    b = Standby()
    b.receive("a", [Message.DROP_RECORDS, [RECORD.version]])
    b.receive("a", PUT)
    b.run(0.1)
    assert "no lane" in b.last(Message.TELL_VERDICTS)[2][0][2]
    b.kill("a")
    b.run(5)
    assert not b.take_for_client()


def test_claims_are_refused_while_the_owner_lives_or_the_redirect_runs() -> None:
    b, claim = Standby(), [Message.CLAIM, "a", [[CLIENT, [9, boot("c")], [[SPI, 1 << 31]]]]]
    b.receive("c", claim)
    assert b.last(Message.ANSWER_CLAIMS)[1][0][2] == OWNER_ALIVE
    b.kill("a")
    b.run(0.5)
    b.receive("c", claim)
    assert b.last(Message.ANSWER_CLAIMS)[1][0][2:] == [OUTBID, [2, boot("b")]]


def test_group_claim_is_answered_with_every_client_as_an_exception() -> None:
    b = Standby()
    b.receive("c", [Message.CLAIM_GROUP, 7, "a", [1, boot("a")], 1 << 31, False, [CLIENT]])
    assert b.last(Message.ANSWER_GROUP_CLAIM)[1:] == [7, False, [CLIENT]]


def test_standby_continues_above_a_claimant_that_died() -> None:
    b = Standby()
    b.kill("a")
    b.receive("c", [Message.CLAIM, "a", [[CLIENT, [2, boot("c")], [[SPI, 0x43BFFFFF]]]]])
    assert b.last(Message.ANSWER_CLAIMS)[1][0][2] == GRANTED
    b.run(5)
    assert not b.take_for_client()
    b.kill("c")
    served = b.take_over().roles.owner.served[CLIENT]
    assert (served.record.epoch.counter, served.tunnels[0].sent + 1) == (3, 0x47000000)


def test_new_owner_grants_a_lane_that_it_does_not_use() -> None:
    b = Standby().take_over()
    b.run(1)
    ((_, grants),) = b.last(Message.PUT_RECORDS)[1]
    assert grants == [[SPI, 1 << 55]]


@pytest.mark.parametrize(("point", "keeps", "asks_to_reclaim"), [(3, 1, 0), (5, 0, 0), (None, 0, 1)])
def test_conflict_rule(point: int | None, keeps: int, asks_to_reclaim: int) -> None:
    b = Standby().take_over()
    last_confirmed = point and [RECORD.ike_sa.spis, point]
    b.receive("c", [Message.ANNOUNCE_OWNERSHIP, [[CLIENT, "c", [7, boot("c")], last_confirmed]]])
    assert len(b.roles.owner.served) == keeps
    if keeps:
        assert b.last(Message.ANNOUNCE_OWNERSHIP)[1][0][2] == [8, boot("b")]
    answers = b.last(Message.ANSWER_OFFERS)
    assert (answers and answers[1][0][1:]) == ([[2, boot("b")], GAVE_UP, 4] if asks_to_reclaim else None)


def test_restarted_owner_gets_its_record_and_may_release_it() -> None:
    b = Standby()
    b.roles.hear_message("a", boot("d"), [Message.RECALL_RECORDS, 0], 0.0)
    *known, _presumed, _dates, _spoiled, _started_ms = PUT[1][0][0]
    assert b.last(Message.RETURN_RECORDS)[1:] == [[known], True, 256]
    b.roles.hear_message("a", boot("d"), unpack(pack([Message.RELEASE_RECORDS, [RECORD.version]])), 0.0)
    b.run(0.1)
    assert b.last(Message.CLAIM) == CLAIM


_VALUES = st.none() | st.booleans() | st.integers(-1, 2**64 - 1) | st.binary(max_size=17) | st.just([])


@settings(max_examples=150)
@given(st.data())
def test_damaged_messages_and_datagrams_do_no_harm(data: st.DataObject) -> None:
    message = unpack(VECTORS[data.draw(st.sampled_from(["put_records", "put_records", "claim"]))])
    if message[0] == Message.PUT_RECORDS:
        message[1][0][0][3] += 1
    places, waiting = [], [message]
    for part in waiting:
        places += [(part, at) for at in range(len(part))]
        waiting.extend(each for each in part if type(each) is list)
    part, at = places[data.draw(st.integers(1, len(places) - 1))]
    part[at] = data.draw(_VALUES)
    b = Standby()
    try:
        b.receive("a", message)
    except Garbage:
        assert b.roles.replica.copies[CLIENT].record == RECORD
    b.kill("a")
    b.run(0.5)
    cut = data.draw(st.integers(0, len(VECTORS["redirect_response"]) - 1))
    b.roles.hear_datagram(MARKER + VECTORS["redirect_response"][:cut], AT_CLIENT, b.now_s)
    b.roles.hear_datagram(data.draw(st.binary(max_size=40)), AT_CLIENT, b.now_s)
    assert not b.roles.owner.served
