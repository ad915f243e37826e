"""A gateway behind a 1:1 NAT serves on its local address, and others only learn its public one."""

from ipaddress import IPv4Address

import msgspec
import pytest

from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import InstallClient, ProbeIke
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import BootId, Epoch, GatewayInstance
from gossipsa.ikev2.nat_detection import NatCondition
from tests.core.failover.protection.test_protection import ANN, OWNER, PRIVATE, STANDBY, Pair
from tests.core.failover.shared import no_service_addresses

PUBLIC = {OWNER: IPv4Address("198.51.100.10"), STANDBY: IPv4Address("198.51.100.20")}


@pytest.fixture
def pair():
    """Both gateways have the same private address, as in two clouds."""
    pair = Pair()
    for name, public in PUBLIC.items():
        pair.give(name, inputs.AddressesFound(addresses=(public,), translated=(PRIVATE,)))
        pair.give(name, inputs.HostAddressesListed(addresses=frozenset({PRIVATE})))
    pair.wait(5)
    return pair


def of(pair, kind):
    return [effect for effect in pair.effects if isinstance(effect, kind)]


def test_the_public_address_is_probed_and_the_local_one_is_served(pair):
    pair.connect(local=PRIVATE, conditions=NatCondition.GATEWAY_BEHIND_NAT)
    assert pair.verdict() == ""
    pair.cores.kill(OWNER)
    pair.wait(8)
    assert {probe.address for probe in of(pair, ProbeIke)} == {PUBLIC[OWNER]}
    (install,) = of(pair, InstallClient)
    assert install.state.ike_sa.local.address == PRIVATE
    pair.give(STANDBY, inputs.ClientInstalled(client=ANN, epoch=install.epoch))
    assert {(each.client, each.source.address) for each in of(pair, SendRedirect)} == {(ANN, PRIVATE)}


def test_a_client_without_udp_encapsulation_is_refused_and_left_alone(pair):
    pair.connect(local=PRIVATE)
    assert pair.verdict() == "not-encapsulated"
    pair.cores.kill(OWNER)
    pair.wait(8)
    assert of(pair, InstallClient) == []


class Peers:
    def ike_addresses(self, name):
        return (PUBLIC[name],)

    def is_live(self, _):
        return True


def test_clients_are_told_public_addresses_only(pair):
    pair.connect(local=PRIVATE)
    boot = BootId(bytes(16))
    record = ClientRecord(
        client=ANN,
        owner=OWNER,
        epoch=Epoch(1, boot),
        sequence=1,
        state=pair.state,
        keys=(),
        replicas=(GatewayInstance(STANDBY, boot), GatewayInstance(OWNER, boot)),
    )
    addresses = AdvertisedAddresses(
        me=STANDBY, places=no_service_addresses(None), own=(), translated=(PRIVATE,), peers=Peers()
    )
    assert addresses.besides(PRIVATE, record) == (PUBLIC[OWNER],)
    assert not addresses.is_unmoved(record, PRIVATE), "the same private address is another place"
    assert addresses.is_unmoved(msgspec.structs.replace(record, owner=STANDBY), PRIVATE)
    assert addresses.as_local(PUBLIC[STANDBY]) == PRIVATE
    assert addresses.as_local(PUBLIC[OWNER]) == PUBLIC[OWNER]
