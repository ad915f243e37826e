"""What `[addresses]` says is understood, or refused with its reason."""

from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from gossipsa.cli.inspect.checking import address_complaints, describe_addresses
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError

EXAMPLE = Path(__file__).parents[3] / "examples" / "addresses" / "lan.toml"
GATEWAY = '[gateway]\nlisten = "192.0.2.10:7946"\n[ike]\naddresses = ["192.0.2.10"]\n[addresses]\n'


@pytest.fixture
def load(tmp_path):
    def load(text):
        file = tmp_path / "gossipsa.toml"
        file.write_text(GATEWAY + text)
        return load_configuration(file)

    return load


def test_addresses_and_their_means_are_read(load):
    configuration = load("""
        own = ["198.51.100.1", "2001:db8::1"]
        takes = ["198.51.100.0/28"]
        by = "command"
        command = ["/sbin/move", "two words"]
        command_timeout_ms = 500
    """)
    addresses = configuration.gateway.addresses
    assert addresses.own == (ip_address("198.51.100.1"), ip_address("2001:db8::1"))
    assert addresses.takes == (ip_network("198.51.100.0/28"),)
    assert configuration.address_backend.command == ("/sbin/move", "two words")
    assert configuration.address_backend.command_timeout_s == 0.5


def test_the_example_for_a_lan_has_each_gateway_take_the_address_of_the_other():
    addresses = load_configuration(EXAMPLE).gateway.addresses
    assert addresses.own == (ip_address("192.0.2.101"),)
    assert addresses.can_hold(ip_address("192.0.2.102"))
    assert not addresses.can_hold(ip_address("192.0.2.20"))


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('own = ["192.0.2.10"]', "addresses.own: 192.0.2.10 is also this gateway's IKE or mesh address"),
        ('own = ["0.0.0.0"]', "clients cannot connect to 0.0.0.0"),
        ('own = ["198.51.100.1", "198.51.100.1"]', "lists 198.51.100.1 twice"),
        ('takes = ["198.51.100.1/28"]', 'has host bits set; write "198.51.100.0/28"'),
        ('by = "magic"', "must be one of lan, route, command"),
        ('by = "command"', "addresses.command: is missing"),
        ('command = ["/sbin/move"]', "is not used with"),
        ("command = [7]", "must be a list of strings"),
        ('interface = "a/b"', "not an interface name"),
    ],
)
def test_what_cannot_be_meant_is_refused(load, text, complaint):
    with pytest.raises(ConfigurationError, match=complaint):
        load(text)


@pytest.mark.parametrize(("setting", "is_harmful"), [("yes", True), ("no", False)])
def test_check_warns_of_a_charon_that_follows_addresses(load, tmp_path, monkeypatch, setting, is_harmful):
    file = tmp_path / "strongswan.conf"
    file.write_text(f"charon {{ plugins {{ kernel-netlink {{ roam_events = {setting} }} }} }}")
    monkeypatch.setenv("STRONGSWAN_CONF", str(file))
    configuration = load('own = ["198.51.100.1"]\ntakes = ["198.51.100.0/28"]')
    assert [("roam_events" in each) for each in address_complaints(configuration)] == [True] * is_harmful
    assert "moved by lan: 198.51.100.1" in next(describe_addresses(configuration))
    assert list(address_complaints(load(""))) == list(describe_addresses(load(""))) == []
