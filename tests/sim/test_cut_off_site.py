"""A site that is cut off takes the other site's address, and must not draw its clients or their replies."""

import pytest

from gossipsa.core.model.effects import AddressesProven
from gossipsa.core.model.inputs import AddressAction, AddressRequested, RoutesTracked
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.world.driver import Driver

SITES = "g4 c1; 0 service sites; 0 quirk c1 nat"
CUT_OFF = "500 divide g1,g2,c1|g3,g4 +{}"
SITE_DIES = "500 crash g1 +60000; 500 crash g2 +60000"
FAR = ("g3", "g4")


class Sites:
    """Plays a schedule whose gateways report their tracked routes, as the daemon does."""

    def __init__(self, monkeypatch, text):
        self.proven = {}
        carry_out = Driver.carry_out

        def note_proven(driver, effect):
            if isinstance(effect, AddressesProven):
                self.proven[driver.host.name] = effect.addresses
            else:
                carry_out(driver, effect)

        monkeypatch.setattr(Driver, "carry_out", note_proven)
        self._run = prepare_schedule(parse_schedule(f"{SITES}; {text}"), 1)
        self.cluster = self._run.stage.cluster
        self.until(0)
        self.track(self.cluster.hosts, is_missing=False)

    def until(self, seconds):
        self._run.advance(int(seconds * SECOND_NS))
        assert self._run.violation is None

    def track(self, names, *, is_missing, has_ikev1=False):
        with_ikev1 = frozenset([self.cluster.address] * has_ikev1)
        for name in names:
            self.cluster.hosts[name].process.feed(RoutesTracked(is_missing=is_missing, with_ikev1=with_ikev1))

    def far_holder(self):
        (name,) = set(self.cluster.holders_of(self.cluster.address)).intersection(FAR)
        return name

    def counter(self, name):
        """The epoch counter of a gateway's announcement. The highest wins."""
        return self.cluster.hosts[name].has[self.cluster.address]

    def draws_replies(self, name):
        return self.cluster.address in self.proven.get(name, ())

    def serves(self, name):
        client = self.cluster.clients["c1"]
        is_answered = self.cluster.clock.now_ns - client.received_ns < SECOND_NS
        return is_answered and self.cluster.gateway_of(client).name == name


def test_a_cut_off_site_does_not_draw_the_replies_neither_meanwhile_nor_when_it_returns(monkeypatch):
    sites = Sites(monkeypatch, CUT_OFF.format(5000))
    sites.until(4)
    assert sites.far_holder()
    for tenth in range(40, 90):
        sites.until(tenth / 10)
        assert not any(map(sites.draws_replies, FAR))
    assert sites.cluster.holders_of(sites.cluster.address) == ["g1"]
    assert sites.draws_replies("g1")
    assert sites.serves("g1")


def test_a_site_without_its_provider_stops_outbidding_the_holder_also_after_the_provider_returns(monkeypatch):
    sites = Sites(monkeypatch, CUT_OFF.format(60000))
    sites.until(8)
    assert sites.counter(sites.far_holder()) > 1
    for seconds, is_missing in ((10, True), (14, False)):
        sites.track(FAR, is_missing=is_missing)
        sites.until(seconds)
        assert sites.counter(sites.far_holder()) == 0


def test_a_move_within_a_site_that_was_offline_does_not_outbid_the_holder(monkeypatch):
    sites = Sites(monkeypatch, CUT_OFF.format(60000))
    sites.track(FAR, is_missing=True)
    sites.until(10)
    sites.track(FAR, is_missing=False)
    first = sites.far_holder()
    (second,) = set(FAR) - {first}
    sites.cluster.hosts[first].process.feed(
        AddressRequested(action=AddressAction.MOVE, address=sites.cluster.address, to=second)
    )
    sites.until(12)
    assert (sites.far_holder(), sites.counter(second), sites.draws_replies(second)) == (second, 0, False)


@pytest.mark.parametrize("is_missing", [False, True])
def test_a_dead_sites_clients_and_replies_move_at_once_even_if_a_check_is_wrong(monkeypatch, is_missing):
    sites = Sites(monkeypatch, SITE_DIES)
    sites.track(FAR, is_missing=is_missing)
    for seconds in (3, 10):
        sites.until(seconds)
        holder = sites.far_holder()
        assert sites.serves(holder)
        assert sites.draws_replies(holder)
        assert sites.counter(holder) > 1


def test_a_dead_sites_address_keeps_its_metric_while_all_clients_sleep(monkeypatch):
    sites = Sites(monkeypatch, f"0 sleep c1 +12000; {SITE_DIES}")
    sites.until(11)
    holder = sites.far_holder()
    assert sites.counter(holder) > 1
    sites.until(13)
    assert sites.serves(holder)
    assert sites.draws_replies(holder)


def test_a_demoted_address_regains_its_metric_when_a_client_arrives(monkeypatch):
    sites = Sites(monkeypatch, f"0 sleep c1 +33000; {SITE_DIES}")
    sites.track(FAR, is_missing=True)
    sites.until(32)
    holder = sites.far_holder()
    assert sites.counter(holder) == 0
    sites.until(34)
    assert sites.serves(holder)
    assert sites.draws_replies(holder)
    assert sites.counter(holder) > 1


def test_a_gateway_that_reaches_the_other_site_needs_no_client_as_proof(monkeypatch):
    sites = Sites(monkeypatch, "0 sleep c1 +9000; 500 crash g1 +9000")
    sites.until(3)
    assert sites.draws_replies("g2")


def test_an_ikev1_peer_proves_an_address(monkeypatch):
    sites = Sites(monkeypatch, f"0 sleep c1 +9000; {SITE_DIES}")
    sites.until(4)
    holder = sites.far_holder()
    assert not sites.draws_replies(holder)
    sites.track([holder], is_missing=False, has_ikev1=True)
    sites.until(4.1)
    assert sites.draws_replies(holder)


def test_a_holder_with_only_ikev1_peers_keeps_its_address_when_the_other_site_returns(monkeypatch):
    sites = Sites(monkeypatch, f"0 quit c1; {CUT_OFF.format(5000)}")
    sites.track(["g1"], is_missing=False, has_ikev1=True)
    sites.until(4)
    assert sites.far_holder()
    sites.until(9)
    assert sites.cluster.holders_of(sites.cluster.address) == ["g1"]


def test_an_address_that_was_added_at_boot_leaves_the_worst_metric_once_it_is_proven(monkeypatch):
    sites = Sites(monkeypatch, CUT_OFF.format(5000))
    sites.until(0.4)
    assert sites.counter("g1") == 1
