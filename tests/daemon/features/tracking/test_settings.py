"""Reading `[track]`."""

from pathlib import Path

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ('interfaces = "eth1"', 'track.interfaces: is "eth1", but must be a list'),
        ('interfaces = ["eth1:0"]', 'track.interfaces: "eth1:0" is not an interface name'),
        ('interfaces = ["eth1", "eth1"]', 'track.interfaces: has "eth1" twice'),
        ('interface = ["eth1"]', "did you mean `interfaces`?"),
        ('routes = ["10.0.0.0/8"]', 'track.routes: "10.0.0.0/8" is not an IP address'),
        ('ping = ["0.0.0.0"]', "track.ping: 0.0.0.0 is not the address of a host"),
        ('ping = ["fe80::1"]', "track.ping: fe80::1 is valid on one link only"),
        ('tcp = ["10.0.0.1"]', 'track.tcp: "10.0.0.1" is not address:port'),
        ('tcp = ["10.0.0.1:0"]', "track.tcp: 10.0.0.1:0 has port 0"),
        ('command = ["pidof bird"]', 'track.command: "pidof bird" is not an absolute path'),
        ("interval_ms = 500", "track.timeout_ms: is 1000, but must not exceed interval_ms (500)"),
        ("fall = 1", "track.fall: is 1, but must be 2 to 100"),
    ],
)
def test_an_error_names_the_setting(tmp_path: Path, line: str, complaint: str) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_text(f'[gateway]\nlisten = "192.0.2.10:7946"\n[track]\n{line}\n')
    with pytest.raises(ConfigurationError) as raised:
        load_configuration(file)
    assert complaint in str(raised.value)
