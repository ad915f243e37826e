"""Local and public IKE addresses, as they follow from the configuration on a host behind a 1:1 NAT."""

import os
import subprocess
import sys
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.addresses.host import METRIC_FIRST
from gossipsa.backends.memory.ike_daemon import MemoryIkeDaemon
from gossipsa.cli.setup.host_state import present_addresses
from gossipsa.core.model.effects import LeaveAddress
from gossipsa.core.model.inputs import AddressesFound, AddressesThere, AddressLeft
from gossipsa.daemon.addresses.address_watch import AddressWatch
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError

PRIVATE, SECONDARY, PUBLIC, OTHER, V6 = "10.0.0.5", "10.0.0.6", "198.51.100.10", "203.0.113.7", "2001:db8::5"
_INSIDE = "GOSSIPSA_IKE_ADDRESS_TEST"
inside = pytest.mark.skipif(_INSIDE not in os.environ, reason="runs in the namespace of the last test")


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)


@pytest.fixture
def host():
    ip("link add eth0 type veth peer name peer0")
    ip("link set peer0 up")
    ip("link set eth0 up")
    ip(f"address add {PRIVATE}/24 dev eth0")
    ip(f"address add {SECONDARY}/24 dev eth0")
    ip("route add default via 10.0.0.1")
    yield
    ip("link delete eth0")


def load(tmp_path, listen, advertise, ike=""):
    file = tmp_path / "gossipsa.toml"
    file.write_text(f'[gateway]\nlisten = "{listen}:7946"\nadvertise = "{advertise}:7946"\n[ike]\n{ike}\n')
    return load_configuration(file)


def texts(addresses):
    return [str(each) for each in addresses]


@inside
@pytest.mark.usefixtures("host")
@pytest.mark.parametrize(
    ("listen", "advertise", "ike", "local", "public"),
    [
        (PRIVATE, PUBLIC, "", [PRIVATE], [PUBLIC]),
        ("0.0.0.0", PUBLIC, "", [PRIVATE], [PUBLIC]),
        (PRIVATE, PUBLIC, f'addresses = ["{PRIVATE}"]', [PRIVATE], [PUBLIC]),
        (PRIVATE, PUBLIC, f'addresses = ["{PUBLIC}"]', [PRIVATE], [PUBLIC]),
        (PRIVATE, PUBLIC, f'addresses = ["{V6}", "{PRIVATE}"]', [V6, PRIVATE], [V6, PUBLIC]),
        (PRIVATE, PUBLIC, f'public_addresses = ["{OTHER}"]', [PRIVATE], [OTHER]),
        (PRIVATE, PRIVATE, f'public_addresses = ["{PUBLIC}"]', [PRIVATE], [PUBLIC]),
        # Only the mesh passes the NAT.
        (PRIVATE, PUBLIC, f'public_addresses = ["{PRIVATE}"]', [PRIVATE], [PRIVATE]),
        (PRIVATE, PUBLIC, f'addresses = ["{SECONDARY}"]', [SECONDARY], [SECONDARY]),
        # No NAT.
        (PRIVATE, PRIVATE, "", [PRIVATE], [PRIVATE]),
        ("0.0.0.0", SECONDARY, "", [SECONDARY], [SECONDARY]),
    ],
)
def test_defaults_inside(tmp_path, *, listen, advertise, ike, local, public):
    gateway = load(tmp_path, listen, advertise, ike).gateway
    assert (texts(gateway.local_ike_addresses), texts(gateway.ike_addresses)) == (local, public)


@inside
@pytest.mark.usefixtures("host")
def test_changes_of_the_host_are_followed_inside(tmp_path):
    configuration = load(tmp_path, "0.0.0.0", PUBLIC)
    private, public, v6 = map(ip_address, (PRIVATE, PUBLIC, V6))
    charon = SimpleNamespace(local_addresses=lambda: (v6,))

    async def main():
        found, told = trio.open_memory_channel(9)
        listed, on_host = trio.open_memory_channel(9)

        async def tell(event):
            await (found if isinstance(event, AddressesFound) else listed).send(event)

        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                await AddressWatch(
                    configuration, charon, tell=tell, report=lambda *_: None, gained=lambda *_: None
                ).start(nursery)
                assert {private, ip_address(SECONDARY)} <= (await on_host.receive()).addresses
                ip(f"address add {V6}/64 dev eth0 nodad")
                assert await told.receive() == AddressesFound(addresses=(public, v6), translated=(private,))
                ip(f"address add {PUBLIC}/32 dev eth0")
                assert await told.receive() == AddressesFound(addresses=(public, v6)), "it was only late"
                while public not in (await on_host.receive()).addresses:
                    pass
                nursery.cancel_scope.cancel()

    trio.run(main)


@inside
@pytest.mark.usefixtures("host")
def test_a_renumbered_linked_address_leaves_the_holder_inside(tmp_path):
    service, old, new = (ip_address(PRIVATE) + each for each in (100, 101, 102))
    table = f'[addresses]\nown = ["{service}"]\nlinked = {{ "{service}" = ["{new}"] }}'
    configuration = load(tmp_path, PRIVATE, PRIVATE, table)
    for each in (service, old):
        ip(f"address add {each}/32 dev eth0 metric {METRIC_FIRST}")

    async def main():
        tell, told = trio.open_memory_channel(99)
        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                await AddressWatch(
                    configuration,
                    MemoryIkeDaemon(None),
                    tell=tell.send,
                    report=lambda *_: None,
                    gained=lambda *_: None,
                ).start(nursery)
                while not isinstance(await told.receive(), AddressesThere):
                    pass
                while new not in await trio.to_thread.run_sync(present_addresses):  # noqa: ASYNC110
                    await trio.sleep(0.1)
                nursery.cancel_scope.cancel()

    trio.run(main)
    assert present_addresses() & {service, old, new} == {service, new}


@inside
@pytest.mark.usefixtures("host")
@pytest.mark.parametrize("has_other", [True, False])
def test_an_address_from_the_network_configuration_is_held_inside(tmp_path, has_other):
    service, linked = ip_address(PRIVATE), ip_address("10.0.0.100")
    if not has_other:
        ip(f"address delete {SECONDARY}/24 dev eth0")
    table = f'[addresses]\nown = ["{service}"]\nlinked = {{ "{service}" = ["{linked}"] }}'
    configuration = load(tmp_path, SECONDARY, SECONDARY, table)

    async def main():
        tell, told = trio.open_memory_channel(99)
        repairs = []

        async def keep(repair):
            repairs.append(repair)

        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                watch = AddressWatch(
                    configuration,
                    MemoryIkeDaemon(None),
                    tell=tell.send,
                    keep=keep,
                    report=lambda *_: None,
                    gained=lambda *_: None,
                )
                await watch.start(nursery)
                while not isinstance(found := await told.receive(), AddressesThere):
                    pass
                assert found.addresses == (service,)
                while linked not in await trio.to_thread.run_sync(present_addresses):  # noqa: ASYNC110
                    await trio.sleep(0.1)
                repaired = await repairs[0]()
                watch.hold(LeaveAddress(address=service))
                while not isinstance(await told.receive(), AddressLeft):
                    pass
                nursery.cancel_scope.cancel()
        return repaired.problem

    assert ("cannot leave this host" in trio.run(main)) != has_other
    assert (service in present_addresses()) != has_other
    ip("route get 198.51.100.1")


@pytest.mark.parametrize(
    ("ike", "complaint"),
    [
        (f'addresses = ["{PRIVATE}"]\npublic_addresses = ["{V6}"]', "needs a local IPv6 address"),
        (f'public_addresses = ["{PUBLIC}", "{OTHER}"]', "at most one address of each family"),
        ('public_addresses = ["0.0.0.0"]', "clients cannot connect to 0.0.0.0"),
    ],
)
def test_unusable_public_addresses_are_refused(tmp_path, ike, complaint):
    with pytest.raises(ConfigurationError, match=f"ike.public_addresses: .*{complaint}"):
        load(tmp_path, PRIVATE, PRIVATE, ike)


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_on_a_host_behind_a_nat():
    command = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", __file__]
    done = subprocess.run(
        command, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
    assert "15 passed" in done.stdout
