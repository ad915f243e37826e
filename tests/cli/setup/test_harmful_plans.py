"""What `gossipsa setup` refuses, and what it warns of, before it asks for consent."""

import re
import subprocess
from ipaddress import ip_address

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.cli.setup import gateway as procedure
from gossipsa.cli.setup.mesh import Mesh
from gossipsa.findings import Examination, GatewayDigest
from tests.cli.setup.test_gateway import (
    FILE,
    FIRST,
    SWANCTL,
    WITH_HA_POOLS,
    _host,
    become_second_host,
    files,
    pytestmark,
    run,
)

__all__ = ["_host", "pytestmark"]

OWN = "--service-address 192.0.2.10"


def shell(script):
    return subprocess.run(["sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def refusal(gateway, arguments):
    before = files(gateway)
    printed = run(gateway, f"--yes {arguments}", status=EXIT_CONFIGURATION)
    assert files(gateway) == before
    assert "gossipsa init" not in printed
    return printed


def dry(gateway, arguments=FIRST):
    return run(gateway, f"--dry-run {arguments}", status=0)


@pytest.fixture
def neighbour():
    """Another host on the link `wan`. Returns a function that gives it an address."""
    command = ["unshare", "--net", "sh", "-c", "echo; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        host.stdout.readline()
        shell(f"ip link add link lan name port netns {host.pid} type macvlan")
        shell("ip address add 2001:db8::10/64 dev wan nodad")
        there = f"nsenter --target {host.pid} --net ip"
        shell(f"{there} link set port up")
        yield lambda address: shell(f"{there} address add {address} dev port {'nodad' * (':' in address)}")


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("--service-address 192.0.2.1", "the router on wan"),
        ("--standby-for 192.0.2.1", "the router on wan"),
        ("--service-address 192.0.2.1 --address-method route", "the router on wan"),
        ("--service-address 192.0.2.0", "the network address of 192.0.2.0/24"),
        ("--service-address 192.0.2.100 --linked-address 10.0.0.255", "the broadcast address of 10.0.0.0/24"),
        ("--service-address 192.0.2.100 --linked-address 10.99.0.7", "in pool staff"),
        ("""--set 'addresses.group=[{addresses=["203.0.113.7/29 dev wan"]}]'""", "the broadcast address"),
        ("--service-address 192.0.2.100 --pool staff=10.0.0.0/24", "could lease 10.0.0.10"),
        (f"{FIRST} --pool staff=10.0.0.96/28", "could lease 10.0.0.100"),
        ("--pool staff=192.0.2.0/29", "that is the router on wan"),
    ],
)
def test_an_address_with_another_use_is_refused(gateway, arguments, cause):
    assert cause in refusal(gateway, arguments)


def test_a_gateway_in_service_is_checked_too(gateway):
    join = become_second_host(gateway, run(gateway, FIRST))
    assert "mesh address of a gateway" in refusal(
        gateway, f"{join} --listen 10.0.0.10 --standby-for 192.0.2.10"
    )
    run(gateway, join)
    assert "the router on wan" in refusal(gateway, "--linked-address 192.0.2.100=192.0.2.1")


@pytest.mark.parametrize("address", ["192.0.2.77/24", "2001:db8::77/64"])
def test_another_hosts_address_is_refused(gateway, neighbour, address):
    neighbour(address)
    address = address.partition("/")[0]
    for arguments in (f"--service-address {address}", f"{FIRST} --linked-address {address}"):
        assert "another host on wan answers for it" in refusal(gateway, arguments)
    assert "only if that host is a gateway" in dry(gateway, f"--standby-for {address}")
    gateway.write(
        "a/gossipsa.toml", f'[gateway]\nlisten = "192.0.2.10:7946"\n[addresses]\nown = ["{address}"]\n'
    )
    assert "another host" not in dry(gateway, "")


def test_a_routed_address_that_answers_is_doubtful(gateway, neighbour):
    routed = "--address-method route --service-address 192.0.2.77"
    neighbour("192.0.2.76/24")
    assert "answers pings" not in dry(gateway, routed)
    neighbour("192.0.2.77/24")
    assert "192.0.2.77 answers pings" in dry(gateway, routed)


def test_the_addresses_of_the_mesh_may_answer(gateway, neighbour, monkeypatch):
    printed = run(gateway, f"{FIRST} --linked-address 192.0.2.101")
    for each in (100, 101, 102):
        neighbour(f"192.0.2.{each}/24")
    assert "answers for it" not in run(gateway, become_second_host(gateway, printed))
    added = "--linked-address 192.0.2.100=192.0.2.102"
    assert "another host" in refusal(gateway, added)
    holder = Examination(
        findings=(), digest=GatewayDigest(unix_s=0, linked={"192.0.2.100": ("192.0.2.102",)})
    )
    monkeypatch.setattr(procedure, "examine_mesh", lambda _: Mesh(examinations={"a": holder}))
    assert "another host" not in dry(gateway, added)


@pytest.mark.parametrize(
    ("start", "arguments"),
    [
        ("true", OWN),
        ("ip address flush dev lan", OWN),
        ("ip route replace default via 192.0.2.1 src 192.0.2.10 proto dhcp", OWN),
        ("ip address add 192.0.2.11/24 dev wan", OWN),
        ("true", """--set 'addresses.own=["192.0.2.10"]' --listen 192.0.2.11"""),
    ],
    ids=["two links", "one link", "a route's source", "half done", "as a setting"],
)
def test_the_printed_steps_free_the_hosts_own_address(gateway, start, arguments):
    shell(start)
    for command in re.findall(r"(?m)^ +((?:ip|sysctl) .*)", refusal(gateway, arguments)):
        shell(command.replace("NEW", "192.0.2.11"))
    assert "remove 192.0.2.10 from this host's network configuration" in run(gateway, f"--yes {arguments}")
    assert gateway.configuration.listen.address == ip_address("192.0.2.11")
    assert (gateway.directory / FILE).read_text() == SWANCTL
    shell("ip address delete 192.0.2.10/32 dev wan")
    assert "via 192.0.2.1 dev wan src 192.0.2.11" in shell("ip route get 198.51.100.1")


def test_only_an_address_that_the_host_needs_is_refused(gateway):
    assert "ip address add NEW/24 dev lan" in refusal(gateway, f"{FIRST} --linked-address 10.0.0.10")
    shell("ip address add 192.0.2.100/24 dev wan")
    assert "remove 192.0.2.100 from" in dry(gateway)
    routed = "--service-address 192.0.2.100 --address-method route"
    assert "ip address add 192.0.2.100/32 dev wan" in refusal(gateway, routed)


@pytest.mark.parametrize(
    "arguments", ["--service-address 192.0.2.100", "--service-address 198.51.100.1 --address-method route"]
)
def test_a_connection_on_the_inner_link_stays_there(gateway, arguments):
    admin = "connections { admin { local_addrs = 10.0.0.10\n pools = staff } }\n"
    gateway.write(FILE, SWANCTL + admin)
    assert "connection admin does not accept peers at" in run(gateway, f"--yes {arguments}")
    edited = SWANCTL.replace(".10 #", f".10,{arguments.split()[1]} #")
    assert (gateway.directory / FILE).read_text() == edited + admin


def test_the_mesh_is_on_the_clients_link(gateway):
    gateway.write(FILE, SWANCTL.replace("192.0.2.10", "10.0.0.10"))
    assert "is on the inner link lan" in dry(gateway, f"{FIRST} --listen 10.0.0.10")
    printed = run(gateway, FIRST)
    assert "inner link" not in printed
    assert gateway.configuration.listen.address == ip_address("192.0.2.10")
    run(gateway, become_second_host(gateway, printed))
    assert gateway.configuration.listen.address == ip_address("192.0.2.10")


@pytest.mark.parametrize(
    ("file", "text", "warning"),
    [
        (FILE, "connections { a { version = 1 } }", "no connection can fail over, because of IKEv1: a."),
        (FILE, SWANCTL + "connections { a { children { b { ipcomp = yes } } } }", "because of IPComp: a."),
        (FILE, "connections { a { proposals = 3des-sha1-modp1024 } }", "because of 3DES"),
        (
            FILE,
            "connections { a { proposals = 3des-sha1-modp1024, default } }",
            "first proposal offers them in: a.",
        ),
        (FILE, "connections { a { if_id_in = %unique } }", "because of if_id = %unique: a."),
        (FILE, "connections { a { children { b { ah_proposals = sha256 } } } }", "because of AH: a."),
        (FILE, "connections { a { children { b { mode = iptfs } } } }", "because of IP-TFS: a."),
        ("ipsec.conf", "conn a\n ike=aes128-md5-modp1024!\n auto=add\n", "because of 3DES, Camellia or MD5"),
        (FILE, "", "strongSwan has no connection here"),
        ("ipsec.conf", "conn a\n keyexchange=ikev1\n auto=add\n", "some connections cannot fail over"),
    ],
)
def test_connections_that_cannot_fail_over_are_named(gateway, file, text, warning):
    assert "fail over" not in dry(gateway)
    gateway.write(file, text)
    assert warning in dry(gateway)


@pytest.mark.parametrize("forwards", [0, 1])
def test_a_host_that_does_not_forward_is_named(gateway, forwards):
    shell(f"sysctl -w net.ipv4.ip_forward={forwards}")
    assert ("set net.ipv4.ip_forward = 1" in dry(gateway)) != forwards


def test_connections_that_the_restart_would_lose_are_named(gateway):
    gateway.write(FILE, SWANCTL + "connections { extra { version = 2\n local { auth = psk } } }")
    gateway.restart_charon()
    assert "charon loses" not in dry(gateway)
    gateway.write(FILE, SWANCTL)
    assert re.search(r"charon loses these connections .*: extra\.", dry(gateway))


def test_nothing_sends_the_operator_to_init(gateway):
    gateway.write(FILE, SWANCTL + "connections { b { pools = b } }\npools { b { addrs = 10.98.0.0/24 } }\n")
    assert "delete the section `staff { ... }`" in refusal(gateway, WITH_HA_POOLS)
    gateway.write("strongswan.d/ha.conf", "charon { plugins { ha { remote = 10.0.0.20 } } }")
    assert "gossipsa setup --service-address CLUSTER_ADDRESS" in refusal(gateway, FIRST)
    gateway.write("strongswan.d/ha.conf", "")
    texts = (run(gateway, FIRST), gateway.config.read_text(), gateway.charon_file.read_text())
    assert not re.search("gossipsa (init|join)", "".join(texts))
