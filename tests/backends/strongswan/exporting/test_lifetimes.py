"""The deadlines in charon's events reach the reports of their clients, in whichever order they arrive."""

from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.exporting.lifetimes import lifetimes_in
from gossipsa.backends.strongswan.vici.sa_listing import after_rekey, ike_sas_in
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.lifetimes import ListedLifetime
from tests.client_states import make_client_state

S, CLIENT = 1_000_000_000, b"c" * 16
STATE = make_client_state(Random(1))
SPIS, SPI = STATE.ike_sa.spis, STATE.children[0].outbound_spi
IKE = {
    "version": "2",
    "state": "ESTABLISHED",
    "initiator-spi": SPIS.initiator.hex(),
    "responder-spi": SPIS.responder.hex(),
    "established": "100",
    "rekey-time": "900",
}
CHILD = {"spi-in": "c1", "spi-out": f"{SPI:08x}", "install-time": "60", "rekey-time": "-5", "life-time": "6"}
OF_IKE, OF_CHILD = ListedLifetime(spi_of(STATE.ike_sa), 400 * S, 1_000), ListedLifetime(SPI, 440 * S, 55, 66)


def listed(message):
    (sa,) = ike_sas_in(message)
    return lifetimes_in(sa, now_ns=500 * S)


def test_deadlines_count_from_the_negotiation():
    assert listed({"rw": {**IKE, "child-sas": {"net-1": CHILD}}}) == (OF_IKE, OF_CHILD)


def test_rekey_events_yield_the_new_sa():
    rekeyed = {"net": {"old": {**CHILD, "spi-out": "01"}, "new": CHILD}}
    assert listed(after_rekey({"rw": {**IKE, "child-sas": rekeyed}})) == (OF_IKE, OF_CHILD)
    assert listed(after_rekey({"rw": {"old": {**IKE, "responder-spi": "00" * 8}, "new": IKE}})) == (OF_IKE,)


@pytest.mark.parametrize("other", [{"state": "PASSIVE"}, {"version": "1"}])
def test_imports_and_ikev1_have_none(other):
    assert not listed({"rw": {**IKE, **other, "child-sas": {"net-1": CHILD}}})


def test_event_may_precede_the_ike_sa():
    table = ClientTable()
    assert not table.note_lifetimes(SPIS, (OF_IKE,))
    assert not table.note_lifetimes(SPIS, (OF_IKE, OF_CHILD))
    table.adopt(CLIENT, STATE)
    assert set(table.report(CLIENT).lifetimes) == {OF_IKE, OF_CHILD}


def test_event_may_precede_the_child_sa():
    table = ClientTable()
    table.adopt(CLIENT, replace(STATE, children=()))
    assert not table.note_lifetimes(SPIS, (OF_CHILD,))
    (event,) = table.amend(CLIENT, STATE)
    assert event.lifetimes == (OF_CHILD,)


def test_each_sa_is_reported_once_and_forgotten_when_it_has_gone():
    table = ClientTable()
    table.adopt(CLIENT, STATE)
    assert table.note_lifetimes(SPIS, (OF_IKE, OF_CHILD))
    assert not table.note_lifetimes(SPIS, (replace(OF_IKE, rekey_s=7), OF_CHILD))
    table.amend(CLIENT, replace(STATE, children=()))
    table.note_lifetimes(SPIS, (later := ListedLifetime(7, 900 * S, 55, 66),))
    assert table.report(CLIENT).lifetimes == (OF_IKE, later)
