"""From what two gateways saw of their drills to the health summary and the answer about a stop."""

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.daemon.features.drills.comparison import with_blame, with_differences
from gossipsa.daemon.features.drills.diagnosis import Evidence, diagnose
from gossipsa.daemon.features.drills.health import drill_reasons
from gossipsa.daemon.features.drills.messages import Sighting, Stage
from gossipsa.daemon.features.drills.packets import Probe, flow_probes
from gossipsa.daemon.features.drills.settings import parse_targets
from gossipsa.daemon.features.drills.synthetic_client import Replies
from gossipsa.daemon.health.faults import judged_stop
from gossipsa.identifiers import Endpoint
from gossipsa.status import DrillResult
from tests.daemon.health.test_faults import ALIVE, STATUS, STOP

OWNER, STANDBY = STATUS.name, ALIVE.name
CLIENT, NAMES = ip_address("10.99.0.0"), ("10.0.8.81", "10.0.0.1")
TARGETS = parse_targets(NAMES)


def drill(name, *, drops=lambda _: False, silent=(), source=CLIENT, link="lan", updown=False, floats=None):
    probes = [Probe(index, is_large) for index in (0, 1) for is_large in (False, True)]
    seen, replies = [(Stage.ESP_IN, Probe(0), "wan", CLIENT)], Replies()
    for probe in (*probes, *flow_probes(TARGETS)):
        seen.append((Stage.REQUEST_IN, probe, "wan", CLIENT))
        if not drops(probe):
            seen.append((Stage.REQUEST_OUT, probe, link, ip_address(source)))
            if not probe.flow and probe.target not in silent:
                replies.answered.add(probe)
    evidence = Evidence(
        subject=DrillResult(owner=OWNER, standby=name, pool="10.99.0.0/24", targets=NAMES),
        address=CLIENT,
        targets=TARGETS,
        standby_endpoint=Endpoint(CLIENT, 4500),
        has_service_addresses=True,
        has_updown=updown,
        replies=replies,
        sightings={
            name: [
                Sighting(stage=stage, interface=on, address=by, **it._asdict()) for stage, it, on, by in seen
            ]
        },
    )
    if floats is not None:
        sent = [replace(each, is_floating=floats) for each in evidence.sightings[name]]
        evidence.sightings.update({name: sent, OWNER: [replace(each, stage=Stage.REPLY_IN) for each in sent]})
    return diagnose(evidence)


def judge(holder, standby, *, unanswered=0):
    own, other = with_blame([drill(OWNER, **holder), drill(STANDBY, **standby)])
    status = replace(STATUS, drills=(own, with_differences(other, [own])), unanswered=unanswered)
    return {each.severity for each in drill_reasons(status)}, judged_stop(STOP, status)


PINGS_ONLY = {"drops": lambda probe: probe.flow}
PER_USER = {"drops": lambda _: True, "updown": True}
ONE_OFF, BOTH_OFF = {"silent": [0]}, {"silent": [0, 1]}


@pytest.mark.parametrize(
    ("holder", "standby", "fault"),
    [
        ({}, PINGS_ONLY, "drops TCP to 10.0.8.81:443"),
        ({}, {"drops": lambda probe: probe.flow == 17}, "drops UDP"),
        (ONE_OFF, ONE_OFF | PINGS_ONLY, "drops TCP"),
        (ONE_OFF, ONE_OFF | {"drops": lambda probe: probe.target}, "did not forward"),
        (ONE_OFF, BOTH_OFF, "10.0.0.1 answers through"),
        ({}, BOTH_OFF | {"source": "192.0.2.10", "floats": False}, "translates the source to 192.0.2.10"),
        ({}, ONE_OFF, "no gateway got a reply"),
        (BOTH_OFF | {"source": "10.0.0.10"}, BOTH_OFF, "does not translate"),
        (BOTH_OFF, BOTH_OFF | {"link": "wan"}, "to an outer link"),
    ],
)
def test_standby_that_does_worse_than_the_holder_makes_the_stop_unsafe(holder, standby, fault):
    severities, stop = judge(holder, standby)
    assert "degraded" in severities
    assert not stop.safe
    assert fault in stop.faults[0]


@pytest.mark.parametrize(
    ("holder", "standby", "severities"),
    [
        pytest.param({"source": "10.0.0.10"}, {"source": "10.0.0.20"}, set(), id="own NAT addresses"),
        pytest.param({"source": "10.0.0.10"}, {"link": "wan"}, set(), id="another design that works"),
        pytest.param(PINGS_ONLY, PINGS_ONLY, set(), id="the same policy"),
        pytest.param(PINGS_ONLY, {}, {"degraded"}, id="stricter holder"),
        pytest.param(
            {"source": "192.0.2.100"},
            BOTH_OFF | {"source": "192.0.2.100", "floats": True},
            set(),
            id="NAT address that moves",
        ),
        pytest.param(*[{"drops": lambda it: it.target}] * 2, {"degraded"}, id="forbidden target"),
        pytest.param(PER_USER, PER_USER, {"warning"}, id="rules for each user"),
        pytest.param(ONE_OFF, ONE_OFF, {"warning"}, id="one target is off"),
        pytest.param(BOTH_OFF, BOTH_OFF, {"degraded"}, id="all targets are off"),
    ],
)
def test_stop_stays_safe(holder, standby, severities):
    found, stop = judge(holder, standby)
    assert (found, stop.safe) == (severities, True)


def test_silent_target_is_named_and_is_critical_only_if_no_other_answers():
    severities, stop = judge(ONE_OFF, ONE_OFF, unanswered=2)
    assert severities == {"warning"}
    assert "10.0.8.81 answered through no gateway" in stop.not_checked[0]
    assert stop.tested == (f"the path through {STANDBY} to 10.0.0.1 (replies, TCP and UDP)",)
    assert "critical" in judge(BOTH_OFF, BOTH_OFF, unanswered=2)[0]


def test_drop_that_an_updown_script_may_lift_is_not_checked():
    severities, stop = judge({"updown": True}, PINGS_ONLY | {"updown": True})
    assert (severities, stop.safe) == (set(), True)
    assert "TCP and UDP" in stop.not_checked[0]
