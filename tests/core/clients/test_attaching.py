"""Attachments and ownership notifications, in the core and in a simulated mesh."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.clients.attaching import REPLICATION_WAIT_NS
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.attachments import (
    NAMES_MAX,
    TOTAL_BYTES_MAX,
    VALUE_BYTES_MAX,
    Attachment,
    AttachmentError,
    Attachments,
    with_attachment,
)
from gossipsa.core.model.effects import AttachmentChanged, Effect, OwnedClientChanged, OwnershipCause
from gossipsa.core.model.inputs import AttachmentGiven, ClientChanged, ClientDeleted, Input
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.ticket import SALT_BYTES, SEED_BYTES, with_fitting_attachments, write_ticket
from gossipsa.identifiers import ClientId
from gossipsa.wire.codec import Decoder, encode
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.process import Core
from tests.core.tickets.test_ticket import KEYS, body

_S = 1_000_000_000
_NAMES = st.builds("{}n{}".format, st.sampled_from(["", "gossipsa."]), st.integers(0, 2 * NAMES_MAX))
_VALUES = st.none() | st.sampled_from([0, 1, 40, 300, VALUE_BYTES_MAX, VALUE_BYTES_MAX + 1]).map(bytes)


@given(st.lists(st.tuples(_NAMES, _VALUES), max_size=60))
def test_a_change_is_refused_exactly_if_it_exceeds_its_own_allowance(
    changes: list[tuple[str, bytes | None]],
) -> None:
    attachments: Attachments = ()
    expected: dict[str, bytes] = {}
    for name, value in changes:
        wanted = {key: each for key, each in (expected | {name: value}).items() if each is not None}
        sizes = [len(each) for key, each in wanted.items() if ("." in key) == ("." in name)]
        if len(sizes) > NAMES_MAX or sum(sizes) > TOTAL_BYTES_MAX or max(sizes, default=0) > VALUE_BYTES_MAX:
            with pytest.raises(AttachmentError, match=name):
                with_attachment(attachments, name, value)
        else:
            attachments, expected = with_attachment(attachments, name, value), wanted
        assert [(each.name, each.value) for each in attachments] == sorted(expected.items())
    assert Decoder[Attachments](Attachments).decode(encode(attachments)) == attachments


@pytest.mark.parametrize("name", ["", "Upper", "a b", ".a", "a\n", "é", "a" * 65])
def test_invalid_names_are_refused(name: str) -> None:
    with pytest.raises(AttachmentError, match="not a valid attachment name"):
        with_attachment((), name, b"")


@given(st.lists(st.integers(0, 400), max_size=NAMES_MAX), st.integers(1, len(KEYS)))
def test_attachments_never_displace_a_standby_from_a_ticket(sizes: list[int], gateways: int) -> None:
    attachments = tuple(Attachment(name=f"n{index}", value=bytes(size)) for index, size in enumerate(sizes))
    fitted = with_fitting_attachments(body(), attachments, gateways=gateways)
    counts = [
        write_ticket(each, KEYS[:gateways], salt=bytes(SALT_BYTES), seed=bytes(SEED_BYTES))[1]
        for each in (body(), fitted)
    ]
    assert counts[0] == counts[1]
    assert set(fitted.attachments) <= set(attachments)


class WithApplication:
    """A core whose driver attaches a value to each new client, and mirrors the owned clients."""

    def __init__(self, **arguments: Any) -> None:
        self.core = Gateway(**arguments)
        self.mirror: dict[ClientId, ClientRecord] = {}
        self.changes: list[OwnedClientChanged] = []
        self.answers: list[AttachmentChanged] = []

    def __getattr__(self, name: str) -> Any:
        return getattr(self.core, name)

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]:
        others, later = [], []
        for effect in self.core.handle(event, now_ns=now_ns):
            if isinstance(effect, OwnedClientChanged):
                assert (effect.before is not None) == (self.mirror.pop(effect.client, None) is not None)
                self.changes.append(effect)
                if effect.after is not None:
                    self.mirror[effect.client] = effect.after
                if effect.cause is OwnershipCause.CONNECTED:
                    later.append(AttachmentGiven(client=effect.client, name="id", value=effect.client))
            elif isinstance(effect, AttachmentChanged):
                self.answers.append(effect)
            else:
                others.append(effect)
        owned = {each.client: each.attachments for each in self.core.inspection.owned_records()}
        assert owned == {client: each.attachments for client, each in self.mirror.items()}
        return (*others, *(effect for each in later for effect in self.handle(each, now_ns=now_ns)))

    def causes(self) -> list[str]:
        return [each.cause.value for each in self.changes if each.cause is not OwnershipCause.UPDATED]


def _run(schedule: str) -> list[WithApplication]:
    """Run a schedule, and return all instances in the order of their start."""
    instances: list[WithApplication] = []

    def make_core(**arguments: Any) -> Core:
        instances.append(WithApplication(**arguments))
        return instances[-1]

    outcome = run_schedule(parse_schedule(schedule), 1, make_core=make_core)
    assert outcome.violation is None, outcome.violation
    return instances


def _arrivals(instances: list[WithApplication]) -> list[tuple[str, bool]]:
    """The cause of each arrival other than a new connection, and whether the attachment came with it."""
    return [
        (change.cause.value, change.after.attachment("id") == change.client)
        for instance in instances
        for change in instance.changes
        if change.before is None and change.after is not None and change.cause is not OwnershipCause.CONNECTED
    ]


@pytest.mark.parametrize(
    ("schedule", "causes"),
    [
        ("g4 c1; 0 rekey c1 ike; 500 crash g1 +9000; 5000 crash g2 +4000", {"taken-over"}),
        ("g3 c1; 0 drain g1 +3000", {"taken-over"}),
        ("g3 c1; 0 kill g1 +300", {"adopted"}),
        ("g3 c1; 0 tickets 0; 4000 crash g1 +9000", {"taken-over"}),
    ],
)
def test_attachments_arrive_with_the_client(schedule: str, causes: set[str]) -> None:
    assert set(_arrivals(_run(schedule))) == {(cause, True) for cause in causes}


def test_a_drained_gateway_reports_that_its_client_moved() -> None:
    (first,) = (each for each in _run("g3 c1; 0 drain g1 +3000") if each.core.inspection.name == "g1")
    assert first.causes() == ["connected", "moved"]


def test_a_request_is_answered_when_the_replicas_have_the_change_or_the_client_has_left() -> None:
    cluster = Cluster(
        ClusterSettings(gateways=3, clients=1, is_watched=False), seed=1, make_core=WithApplication
    )
    cluster.start()
    cluster.run_for(6 * _S)
    process = cluster.hosts["g1"].process
    application = process.core
    (client,) = application.mirror

    def attach(request: int, name: str = "a") -> None:
        process.feed(AttachmentGiven(client=client, name=name, value=b"%d" % request, request=request))

    attach(1)
    assert application.answers == []
    cluster.run_for(REPLICATION_WAIT_NS // 4)
    assert application.answers == [AttachmentChanged(request=1, replicas=2)]

    state = application.mirror[client].state
    attach(2, "No")
    attach(3)
    process.feed(ClientDeleted(client))
    attach(4)
    problems = [answer.problem for answer in application.answers[1:]]
    for problem, text in zip(problems, ("not a valid", "the client left", "does not serve"), strict=True):
        assert text in problem
    process.feed(ClientChanged(ClientId(b"n" * 16), state))
    assert application.causes() == ["connected", "disconnected", "connected"]
