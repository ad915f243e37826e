"""When stop-and-copy lets an address move, and which records it vouches for."""

from gossipsa.core.model.inputs import IkeFrozen
from tests.client_states import after_a_request
from tests.core.failover.one_gateway import ADDRESS, CLIENT, MS, NOW, REPLICA, STATE, OneGateway, S


class Stopping(OneGateway):
    """The owner of one client, whose address is to move to `REPLICA`."""

    def __init__(self, record=None):
        super().__init__()
        self.context = self.own(record, copies=(REPLICA,))
        self.stops, self._number = self.freezes.stops, 0

    def advance(self, after_ns=0):
        return self.stops.advance(ADDRESS, REPLICA, now_ns=NOW + after_ns)

    def freeze(self, after_ns=0, **answer):
        """Apply the filter, and return what it lists."""
        self._number += 1
        listed = [each for each, _ in self.stops.take_frozen(self._number)]
        self.stops.applied(
            IkeFrozen(self._number, **{"follows_reports": True} | answer), now_ns=NOW + after_ns
        )
        return listed

    def silence(self):
        assert not self.advance()
        assert self.freeze() == [ADDRESS]
        assert not self.advance()

    def ask_client(self):
        """Have charon send a request, which stays unanswered."""
        asked = STATE.with_message_ids(initiator=11, responder=STATE.ike_sa.message_id_responder)
        self.freezes.exchanges.reported(STATE.ike_sa, asked.ike_sa, now_ns=NOW)


def test_address_moves_once_its_ike_sas_are_silent_and_the_target_has_their_records():
    owner = Stopping()
    owner.silence()
    owner.replicator.change(CLIENT, after_a_request(STATE))
    assert not owner.advance()
    assert owner.freeze() == [ADDRESS, STATE.ike_sa.spis]
    assert not owner.advance()
    owner.context.owned.copies[REPLICA].acknowledged = owner.context.record.sequence
    assert owner.advance()
    assert owner.stops.get(ADDRESS).records[CLIENT].state == after_a_request(STATE)


def test_answer_to_an_earlier_filter_vouches_for_nothing():
    owner = Stopping()
    owner.silence()
    assert [*owner.stops.take_frozen(2)]
    owner.stops.applied(IkeFrozen(1, follows_reports=True), now_ns=NOW)
    assert not owner.advance(1_999 * MS)
    assert owner.advance(2 * S)
    assert not owner.stops.get(ADDRESS).records


def test_unanswered_request_delays_the_stop_and_leaves_its_client_out():
    owner = Stopping()
    owner.ask_client()
    owner.silence()
    assert not owner.advance(1_499 * MS)
    assert owner.stops.get(ADDRESS).ike_sas is None
    assert not owner.advance(1_500 * MS)
    owner.freeze(1_500 * MS)
    assert not owner.stops.get(ADDRESS).records
    assert owner.context.record.first_untaken.message_id == 10


def test_ike_sas_of_a_lost_address_stay_silent_until_charon_has_let_them_go():
    owner = Stopping()
    owner.stops.left(ADDRESS, None, now_ns=NOW)
    for second in range(1, 300):
        owner.stops.every_second(now_ns=NOW + second * S)
        assert dict(owner.stops.take_frozen(second))[STATE.ike_sa.spis] > NOW + (second + 1) * S
    owner.stops.removed(CLIENT)
    owner.stops.every_second(now_ns=NOW + 300 * S)
    assert owner.stops.get(ADDRESS) is None
