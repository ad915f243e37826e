"""What stops a group takeover, and which clients are not armed."""

from ipaddress import IPv4Address
from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.failover.hot_standby.group_grants import GroupGrants
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ForwardArmed, SendDatagram
from gossipsa.core.model.failover_messages import AnswerGroupClaim
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import SaCounters
from tests.core.failover.armed_mesh import OWNER, SECOND, STANDBYS, ArmedMesh


def until_claimed(mesh):
    mesh.kill(OWNER)
    mesh.run_until(lambda: any("claiming" in mesh.status(n).roles for n in STANDBYS), within_ns=5 * SECOND)


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_group_waits_while_a_replica_sees_the_owner_alive(method, monkeypatch):
    def object_to(grants, sender, claim, *, now_ns):
        grants._outbox.send(sender.gateway, AnswerGroupClaim(claim.number, True, ()))

    mesh = ArmedMesh(method, 1)
    with monkeypatch.context() as objecting:
        objecting.setattr(GroupGrants, "hear", object_to)
        until_claimed(mesh)
        mesh.wait(0.5)
    assert not mesh.named_in(SendRedirect) + mesh.named_in(ForwardArmed)
    mesh.wait(2)
    assert mesh.events()["client-moved"] == 1


def test_group_stops_when_its_owner_returns_during_the_claim(monkeypatch):
    """The other replica is silent, and a claim of so many clients waits a second for it."""
    monkeypatch.setattr(GroupGrants, "hear", lambda *_, **__: None)
    mesh = ArmedMesh("redirect", 300)
    owner = mesh.cores[OWNER]
    until_claimed(mesh)
    mesh.cores[OWNER] = owner
    mesh.wait(3)
    assert not mesh.named_in(SendRedirect) + mesh.named_in(ForwardArmed)
    assert mesh.status(OWNER).roles == {"owner": 300}


def test_armed_range_lies_above_what_the_owner_has_sent_beyond_its_ceiling():
    mesh = ArmedMesh("lan", 1)
    ((client, state),) = mesh.states.items()
    (child,) = state.children
    sent = max(mesh.armed[name][client].numbers[0].sent for name in STANDBYS) + 10
    spis = {"outbound_spi": child.outbound_spi, "inbound_spi": child.inbound_spi}
    mesh.give(OWNER, inputs.CountersRead((SaCounters(**spis, sent=sent, received=1, window_bitmap=()),)))
    mesh.wait(3)
    assert min(mesh.armed[name][client].numbers[0].sent for name in STANDBYS) >= sent


@pytest.mark.parametrize("shared", ["remote_identity", "virtual_addresses"])
def test_copy_is_not_armed_beside_a_connection_that_the_standby_serves(shared):
    mesh = ArmedMesh("redirect", 0)
    draw, peer = Random(2).randbytes, Endpoint(IPv4Address("10.9.0.1"), 4500)
    (copied, old), (served, live) = (
        invent_client(index=n, client=peer, gateway=Endpoint(IPv4Address(f"10.0.0.{n}"), 4500), draw=draw)
        for n in (1, 2)
    )
    live = replace(live, ike_sas=(replace(live.ike_sa, **{shared: getattr(old.ike_sa, shared)}),))
    if shared == "remote_identity":
        child = replace(live.children[0], remote_selectors=old.children[0].remote_selectors)
        live = replace(live, children=(child,))
    mesh._at[peer] = served
    mesh.silent.add(served)
    mesh.give("b", inputs.ClientChanged(served, live))
    mesh.give(OWNER, inputs.ClientChanged(copied, old))
    mesh.wait(1)
    assert mesh.status("b").roles == {"owner": 1, "replica": 1}
    assert not mesh.armed["b"]
    mesh.give("b", inputs.ClientDeleted(served))
    mesh.wait(3)
    assert list(mesh.armed["b"]) == [copied]


def test_probe_is_answered_without_a_batch_of_the_takeover():
    mesh = ArmedMesh("lan", 600)
    mesh.kill(OWNER)
    # The batches begin when the pings no longer carry the news of that death, and just before one arrives.
    mesh.delays_ns[ForwardArmed] = 2_970 * SECOND // 1_000
    holder = mesh.wait_for(ForwardArmed)
    mesh.wait(2.9)
    mesh.cost_ns, core, answers = SECOND // 50, mesh.cores[holder], []
    for step in mesh.run(for_ns=2 * SECOND):
        is_busy = step.name == holder and core.next_deadline_ns() <= step.begun_ns
        if is_busy and isinstance(step.event, inputs.DatagramReceived):
            answers.append({type(each) for each in step.effects})
    assert {SendDatagram} in answers
