"""Where called clients are told to look for their gateway later."""

from ipaddress import IPv4Address, IPv6Address, ip_address

import msgspec

from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName, IpAddress
from tests.core.failover.ownership.test_conflict import ME, AllLive, Owner
from tests.core.failover.shared import no_service_addresses

OWN = (IPv4Address("10.0.3.2"), IPv6Address("fd00:3::2"))


class Mesh(AllLive):
    """Three gateways with two addresses each; one of them is dead."""

    def is_live(self, name: GatewayName) -> bool:
        return name != "dead"

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        number = {"other": 4, "dead": 5, ME.gateway: 6}.get(name)
        return () if number is None else (ip_address(f"10.0.{number}.2"), ip_address(f"fd00:{number}::2"))


def told(*replicas: str, peers: AllLive) -> tuple[str, ...]:
    record = Owner().owned().record
    holders = tuple(GatewayInstance(GatewayName(name), BootId(bytes(16))) for name in replicas)
    record = msgspec.structs.replace(record, replicas=holders)
    addresses = AdvertisedAddresses(
        me=ME.gateway, places=no_service_addresses(None), own=OWN, peers=peers
    ).besides(OWN[0], record)
    return tuple(map(str, addresses))


def test_client_is_told_our_other_address_and_those_of_live_replicas() -> None:
    class Unannounced(Mesh):
        def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
            return () if name == ME.gateway else super().ike_addresses(name)

    peers = Unannounced()
    assert told(ME.gateway, "dead", "other", peers=peers) == ("fd00:3::2", "10.0.4.2", "fd00:4::2")


def test_what_the_mesh_is_told_of_our_addresses_counts() -> None:
    assert told(peers=Mesh()) == ("10.0.6.2", "fd00:6::2")


def test_no_more_are_told_than_clients_take() -> None:
    class Many(Mesh):
        def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
            return tuple(ip_address(f"10.1.{name}.{last}") for last in (1, 2)) if name.isdecimal() else ()

    assert len(told(*map(str, range(20)), peers=Many())) == 8
