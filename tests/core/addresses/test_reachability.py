"""Which probes the holder of an address believes. `tests/sim/test_probed_moves.py` has the moves."""

import pytest

from gossipsa.core.addresses.probes import RECEIPT_PORT, Leg, encode_probe
from gossipsa.core.model.address_messages import Reach, ReportProbes
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import AddressProbeReceived
from gossipsa.identifiers import Endpoint, Epoch
from tests.core.failover.one_gateway import ADDRESS, ELSEWHERE, ME, NOW, REPLICA, OneGateway, S

EPOCH, PROBER = Epoch(4, ME.boot), REPLICA.gateway


class Holder(OneGateway):
    def __init__(self):
        super().__init__()
        self.now_ns, self.address.epoch = NOW, EPOCH
        self.add_standby(REPLICA)
        self.watch = self.service_addresses.reachability
        self.watch.is_enabled = True
        self.watch.came(self.address, NOW)

    def receive(self, leg, prober=PROBER, epoch=EPOCH):
        to = Endpoint(ADDRESS, RECEIPT_PORT if leg is Leg.RECEIPT else 4500)
        self.watch.receive(AddressProbeReceived(ELSEWHERE, to, encode_probe(leg, prober, epoch)), self.now_ns)

    def probe(self, *tag, is_confirmed=True):
        self.receive(Leg.PROBE, *tag)
        if is_confirmed:
            self.watch.hear_report(PROBER, ReportProbes(ADDRESS, EPOCH, True, False, 0), self.now_ns)
        self.receive(Leg.RECEIPT, *tag)

    def wait(self, seconds, each_second=lambda: None):
        for _ in range(seconds):
            self.now_ns += S
            each_second()
            self.watch.counters_read(self.now_ns)
            self.watch.review(self.now_ns)

    @property
    def reach(self):
        return self.watch.told(self.address, self.now_ns).reach


WRONG_TAGS = [("x", EPOCH), (PROBER, Epoch(3, ME.boot)), (PROBER, Epoch(4, REPLICA.boot))]


def test_probe_with_the_right_tag_is_answered_and_makes_a_witness():
    holder = Holder()
    holder.probe()
    assert [Leg(each.data[0]) for each in holder.done(SendIke)] == [Leg.ECHO, Leg.THANKS]
    assert holder.reach is Reach.ANSWERS
    assert holder.watch.told(holder.address, NOW).witnesses == (PROBER,)


@pytest.mark.parametrize("tag", WRONG_TAGS)
def test_probe_with_another_tag_gets_no_answer_and_proves_nothing(tag):
    holder = Holder()
    holder.probe(*tag)
    assert not holder.done(SendIke)
    assert holder.reach is Reach.CHECKING


@pytest.mark.parametrize("tag", WRONG_TAGS)
def test_receipts_with_another_tag_hide_no_silence(tag):
    holder = Holder()
    holder.probe()
    holder.wait(12, lambda: holder.receive(Leg.RECEIPT, *tag))
    assert holder.reach is Reach.SILENT


def test_probes_that_the_mesh_does_not_confirm_leave_the_address_unchecked():
    holder = Holder()
    holder.wait(20, lambda: holder.probe(is_confirmed=False))
    assert holder.reach is Reach.UNCHECKED


def test_tag_that_is_right_after_many_guesses_makes_no_witness():
    holder = Holder()
    for counter in range(100, 170):
        holder.receive(Leg.PROBE, PROBER, Epoch(counter, ME.boot))
    holder.probe()
    assert holder.reach is not Reach.ANSWERS


def test_silence_is_only_doubted_while_clients_arrive():
    holder = Holder()
    holder.probe()
    holder.wait(30, lambda: holder.watch.heard(ADDRESS, holder.now_ns))
    assert holder.reach is Reach.DOUBTED
    assert not holder.watch.is_lost(holder.address, holder.now_ns)
