"""A gateway that restarts while no replica is up loses its records, but not the homes of its clients."""

from ipaddress import IPv4Address

import msgspec
import pytest

from gossipsa.core.failover.recovery.adoption import ADOPTED_WITHIN_NS
from gossipsa.core.model.effects import KeepAddresses
from gossipsa.core.model.inputs import ClientChanged, ClientsAdopted
from gossipsa.identifiers import GatewayName
from tests.bench.state.linked_cores import LinkedCores
from tests.core.failover.virtual_ips.test_address_book import TAKER, record

NORTH, SOUTH = GatewayName("north"), GatewayName("south")
CLIENT = record(1, owner=TAKER, address=7, peer=b"carol")
_S = 1_000_000_000


def _reserved_at_north(*, reported_after_ns: int, address_comes_later: bool = False) -> set[IPv4Address]:
    cores = LinkedCores((NORTH, SOUTH), cost_ns=50_000)
    list(cores.run(for_ns=5 * _S))
    for name in cores.cores:
        cores.give(name, ClientsAdopted(clients=(), absent=(), counters=()))
    list(cores.run(for_ns=reported_after_ns))
    if address_comes_later:
        ike_sa = msgspec.structs.replace(CLIENT.state.ike_sa, virtual_addresses=())
        cores.give(
            SOUTH, ClientChanged(CLIENT.client, msgspec.structs.replace(CLIENT.state, ike_sas=(ike_sa,)))
        )
    cores.give(SOUTH, ClientChanged(CLIENT.client, CLIENT.state, leased_by=NORTH))
    return {
        address
        for step in cores.run(for_ns=5 * _S)
        for effect in step.effects
        if step.name == NORTH and isinstance(effect, KeepAddresses)
        for address in effect.addresses
    }


@pytest.mark.parametrize("address_comes_later", [False, True])
def test_home_reserves_the_address_of_a_client_found_without_a_record(address_comes_later: bool) -> None:
    reserved = _reserved_at_north(reported_after_ns=0, address_comes_later=address_comes_later)
    assert reserved == set(CLIENT.virtual_addresses)


def test_client_that_connects_later_with_a_static_address_is_at_home() -> None:
    assert _reserved_at_north(reported_after_ns=ADOPTED_WITHIN_NS) == set()
