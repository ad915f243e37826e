"""A client counts as protected only if a takeover can work, as far as its gateway can tell."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.backends.strongswan.importing.suitability import plugin_obstacle
from gossipsa.cli.inspect.clients import _protected
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ActivateClient, CheckClients, RekeyUnknownChildren, SendIke
from gossipsa.daemon.metrics.metrics import metric_families, render_text
from gossipsa.identifiers import ClientId, Endpoint, GatewayName
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ipsec.security_association import Uncarried
from tests.bench.state.linked_cores import LinkedCores
from tests.client_states import make_client_state
from tests.core.failover import armed_mesh

OWNER, STANDBY = GatewayName("owner"), GatewayName("standby")
OWNER_AT, STANDBY_AT = IPv4Address("10.0.0.1"), IPv4Address("10.0.0.2")
PRIVATE = IPv4Address("172.31.0.5")
ANN = ClientId(b"a" * 16)
SECOND = 10**9


class Pair:
    """Two cores. The standby's driver accepts every client while `answers` is set."""

    def __init__(self):
        self.cores = LinkedCores((OWNER, STANDBY), cost_ns=50_000)
        self.answers = True
        self.effects = []
        """Of the standby."""
        self.wait(10)

    def give(self, name, event):
        self._carry_out(self.cores.give(name, event))

    def wait(self, seconds):
        for step in self.cores.run(for_ns=int(seconds * SECOND)):
            self._carry_out(step)

    def _carry_out(self, step):
        if step.name != STANDBY:
            return
        self.effects += step.effects
        for effect in step.effects:
            if isinstance(effect, CheckClients):
                reasons = tuple((client, "") for client, _ in effect.clients if self.answers)
                self.give(STANDBY, inputs.ClientsChecked(reasons=reasons))

    def connect(self, *, local=OWNER_AT, conditions=0, extensions=0):
        state = make_client_state(Random(1))
        state = with_endpoints(state, local=Endpoint(local, 4500), remote=state.ike_sa.remote)
        ike_sa = msgspec.structs.replace(state.ike_sa, conditions=conditions, extensions=extensions)
        self.state = msgspec.structs.replace(state, ike_sas=(ike_sa,))
        self.give(OWNER, inputs.ClientChanged(client=ANN, state=self.state))
        self.wait(1)

    def rehearsal(self, by=OWNER):
        return list(self.cores.cores[by].inspection.rehearse(OWNER))[-1]

    def verdict(self):
        """The reason word, or "" if protected. `clients`, `rehearse`, `status` and the metrics must agree."""
        owner, rehearsal = self.cores.cores[OWNER], self.rehearsal()
        owner.inspection.keep_rehearsal(rehearsal)
        status = owner.status(now_ns=self.cores.now_ns)
        (client,) = status.clients
        word = client.unprotected_because.partition(":")[0]
        assert client.movable == (not word)
        assert rehearsal.carried == ({} if word else {STANDBY: 1})
        assert rehearsal.left == status.immovable == ({word: 1} if word else {})
        metrics = render_text(metric_families(status, events={}, driver=(), gauges={}))
        assert (f'gossipsa_immovable_clients{{reason="{word}"}} 1' in metrics) == bool(word)
        return word


@pytest.fixture
def pair():
    return Pair()


def test_a_checked_copy_protects(pair):
    pair.connect()
    assert pair.verdict() == ""


def test_a_copy_that_could_not_be_checked_does_not_protect_until_it_is(pair):
    pair.answers = False
    pair.connect()
    assert pair.verdict() == "not-checked"
    assert pair.rehearsal(by=STANDBY).left == {"not-checked": 1}
    pair.answers = True
    pair.wait(31)
    assert pair.verdict() == ""


def test_the_status_does_not_repeat_an_outdated_rehearsal(pair):
    pair.answers = False
    pair.connect()
    assert pair.verdict() == "not-checked"
    pair.answers = True
    pair.wait(31)

    status = pair.cores.cores[OWNER].status(now_ns=pair.cores.now_ns)

    assert (status.immovable, status.rehearsal.carried) == ({}, {STANDBY: 1})


def test_a_standby_without_its_ike_daemon_does_not_protect(pair):
    pair.connect()
    pair.give(STANDBY, inputs.IkeDaemonStopped())
    pair.wait(1)
    assert pair.verdict() == "not-checked"
    pair.give(STANDBY, inputs.IkeDaemonStarted(resumed=False))
    pair.wait(1)
    assert pair.verdict() == ""


def test_a_standby_whose_ike_address_is_not_on_its_host_does_not_protect(pair):
    pair.connect()
    pair.give(STANDBY, inputs.HostAddressesListed(addresses=frozenset({PRIVATE})))
    pair.wait(5)
    assert pair.verdict() == "no-address"
    pair.give(STANDBY, inputs.HostAddressesListed(addresses=frozenset({PRIVATE, STANDBY_AT})))
    pair.wait(5)
    assert pair.verdict() == ""


def test_libipsec_at_the_owner_leaves_all_unprotected(pair):
    obstacle = plugin_obstacle({"ha", "kernel-libipsec"})
    pair.give(OWNER, inputs.IkeDaemonStarted(resumed=True, obstacle=obstacle))
    assert pair.rehearsal().obstacle == obstacle
    pair.connect()
    assert pair.verdict() == "kernel-libipsec"


def test_a_client_of_a_foreign_floating_address_is_unprotected(pair):
    floating = IPv4Address("10.0.0.100")
    pair.give(OWNER, inputs.HostAddressesListed(addresses=frozenset({OWNER_AT, floating})))
    pair.connect(local=floating)
    assert pair.verdict() == "unknown-address"


def test_a_client_behind_a_closed_nat_is_unprotected(pair):
    pair.connect(conditions=NatCondition.CLIENT_BEHIND_NAT)
    assert pair.verdict() == "behind-nat"
    assert pair.rehearsal(by=STANDBY).left == {"behind-nat": 1}


def test_a_client_found_without_its_record_is_unprotected_until_its_rekey(pair):
    state = make_client_state(Random(1)).with_message_ids(initiator=3, responder=2)
    state = with_endpoints(state, local=Endpoint(OWNER_AT, 4500), remote=state.ike_sa.remote)
    state = msgspec.structs.replace(state, ike_sas=(msgspec.structs.replace(state.ike_sa, conditions=0),))
    for reported, verdict in ((msgspec.structs.replace(state, children=()), "unknown-keys"), (state, "")):
        pair.give(OWNER, inputs.ClientChanged(client=ANN, state=reported))
        pair.wait(1)
        assert pair.verdict() == verdict


@pytest.mark.parametrize("word", ["unknown-keys", "sa-differs"])
def test_a_record_that_differs_from_the_sas_does_not_protect(pair, word):
    pair.connect()
    for parts, verdict in (((Uncarried(inbound_spi=7, what=f"{word}: details"),), word), ((), "")):
        state = msgspec.structs.replace(pair.state, uncarried=parts)
        pair.give(OWNER, inputs.ClientChanged(client=ANN, state=state))
        pair.wait(1)
        assert pair.verdict() == verdict


@pytest.mark.parametrize(("extensions", "shown"), [(0, "only if it follows a redirect"), (1 << 4, "yes")])
def test_only_strongswan_is_known_to_follow_a_redirect(pair, extensions, shown):
    pair.connect(extensions=extensions)
    (client,) = pair.cores.cores[OWNER].status(now_ns=pair.cores.now_ns).clients
    assert (client.movable, _protected(client)) == (True, shown)


def test_an_idle_client_with_unknown_keys_gets_a_request_of_gossipsa_and_no_rekey(pair):
    pair.connect()
    unknown = (Uncarried(inbound_spi=7, what="unknown-keys: details"),)
    state = msgspec.structs.replace(pair.state, children=(), uncarried=unknown)
    pair.give(OWNER, inputs.ClientChanged(client=ANN, state=state))
    effects = [each for step in pair.cores.run(for_ns=4 * SECOND) for each in step.effects]
    (skip,) = (each for each in effects if isinstance(each, ActivateClient))
    effects += pair.cores.give(OWNER, inputs.ClientActivated(client=ANN, epoch=skip.epoch)).effects
    assert any(isinstance(each, SendIke) for each in effects)
    assert not any(isinstance(each, RekeyUnknownChildren) for each in effects)


def test_a_large_gateway_does_not_call_a_stop_safe_after_its_standbys_have_died(monkeypatch):
    monkeypatch.setattr("gossipsa.core.inspection.inspection._REHEARSED_ON_DEMAND_MAX", 1)
    mesh = armed_mesh.ArmedMesh("lan", 2)
    inspection = mesh.cores[armed_mesh.OWNER].inspection
    inspection.keep_rehearsal([*inspection.rehearse(armed_mesh.OWNER)][-1])
    assert mesh.status(armed_mesh.OWNER).rehearsal.stop.moved
    for name in armed_mesh.STANDBYS:
        mesh.kill(name)
    mesh.wait(5)
    assert mesh.status(armed_mesh.OWNER).rehearsal.stop is None
