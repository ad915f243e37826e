"""A gateway's addresses spread evenly over its equally near standbys."""

from collections import Counter
from ipaddress import IPv4Address, ip_network

import pytest

from gossipsa.core.model.inputs import AddressesThere
from gossipsa.core.model.settings import AddressSettings
from tests.bench.state.linked_cores import LinkedCores

NAMES = tuple("abcde")


def _mesh(first, count):
    own = tuple(IPv4Address("10.0.1.0") + first + each for each in range(count))
    takes = (ip_network("10.0.1.0/24"),)
    addresses = {name: AddressSettings(own=own * (name == "a"), takes=takes) for name in NAMES}
    mesh = LinkedCores(NAMES, cost_ns=50_000, addresses=addresses)
    _wait(mesh, 0.1)
    for name, settings in addresses.items():
        mesh.give(name, AddressesThere(settings.own, (0,) * len(settings.own), is_in_one_place=True))
    _wait(mesh, 6)
    return mesh


def _wait(mesh, seconds):
    list(mesh.run(for_ns=int(seconds * 10**9)))


def _standbys(mesh, name="a"):
    return [each.takers for each in mesh.cores[name].status(now_ns=mesh.now_ns).addresses]


@pytest.mark.parametrize(("first", "count"), [(10, 4), (50, 4), (90, 8)])
def test_each_standby_is_first_for_as_many_addresses(first, count):
    mesh = _mesh(first, count)
    assert Counter(each[0] for each in _standbys(mesh)) == dict.fromkeys(NAMES[1:], count // 4)
    assert all(_standbys(mesh, name) == _standbys(mesh) for name in NAMES), "all follow the holder"


def test_a_failed_standby_changes_the_order_of_no_others():
    mesh = _mesh(10, 8)
    before = _standbys(mesh)
    mesh.kill("c")
    _wait(mesh, 6)
    assert _standbys(mesh) == [tuple(name for name in each if name != "c") for each in before]
