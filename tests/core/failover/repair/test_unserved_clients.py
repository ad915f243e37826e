"""When the alarm for an unserved client begins and ends. The simulator's tests have whole repairs."""

from unittest.mock import patch

from gossipsa.core.addresses.states import AddressState
from gossipsa.core.failover.repair.symptoms import Symptom
from tests.core.failover.one_gateway import CLIENT
from tests.core.failover.repair.owner import CHILD, Owner, reading, sample


def alarms(owner, seconds):
    return [each for number in range(1, seconds + 1) for each in owner.read(reading(sample(number)))]


def test_alarm_lasts_until_the_kernel_accepts_a_packet():
    owner = Owner()
    assert alarms(owner, 7) == [("client-not-served", Symptom.DROPPED)]
    assert not owner.read(reading())
    assert owner.unserved_clients.symptom_of(CLIENT) == Symptom.DROPPED
    ended = owner.read(reading(accepted=[CHILD.inbound_spi]))
    assert ended == [("client-served-again", "after a rekey, 3 s after the alarm")]
    assert not owner.unserved_clients.symptom_of(CLIENT)


def test_client_gets_two_repairs_eight_seconds_apart():
    owner = Owner()
    with patch.object(owner.unserved_clients._repairs, "start", return_value="a rekey") as start:
        alarms(owner, 60)
    first_ns, second_ns = (each.kwargs["now_ns"] for each in start.call_args_list)
    assert second_ns - first_ns == 8 * 10**9


def test_client_of_an_address_that_has_left_raises_no_alarm():
    owner = Owner()
    owner.lose_address()
    assert not alarms(owner, 20)


def test_nothing_is_repaired_while_another_gateway_claims_the_address():
    owner = Owner()
    owner.hear_holder(owner.peers.instance("s"))
    assert alarms(owner, 7)
    assert not owner.outbox.effects


def test_refusal_counts_only_if_the_host_had_the_address_during_the_whole_reading():
    owner, refused = Owner(), reading(refused=frozenset({CLIENT}))
    owner.address.state = AddressState.TAKING
    assert not owner.read(refused)
    owner.address.state, owner.address.since_ns = AddressState.HELD, owner.now_ns + 1
    assert not owner.read(refused)
    assert owner.read(refused) == [("client-not-served", Symptom.REFUSED)]


def test_missing_sa_raises_the_alarm_only_once_the_client_shows_that_it_is_awake():
    owner, damaged = Owner(), reading(damaged=frozenset({CLIENT}))
    owner.read(reading())
    owner.now_ns += 3 * 10**9
    owner.unserved_clients.observed(damaged, now_ns=owner.now_ns)
    assert not owner.unserved_clients.symptom_of(CLIENT)
    assert owner.read(damaged) == [("client-not-served", Symptom.NO_SA)]
