"""Seeds may be addresses or DNS names, with or without a port."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from gossipsa.config_files.seeds import SeedName, parse_seed
from gossipsa.identifiers import Endpoint


@pytest.mark.parametrize(
    ("text", "kind", "meant"),
    [
        ("192.0.2.1:1", Endpoint, "192.0.2.1:1"),
        ("192.0.2.1", Endpoint, "192.0.2.1:7946"),
        ("2001:db8::1", Endpoint, "[2001:db8::1]:7946"),
        ("[2001:db8::1]", Endpoint, "[2001:db8::1]:7946"),
        ("[2001:db8::1]:65535", Endpoint, "[2001:db8::1]:65535"),
        ("vpn2", SeedName, "vpn2:7946"),
        ("VPN2.Example.net:8000", SeedName, "vpn2.example.net:8000"),
        ("2.vpn.example.net.", SeedName, "2.vpn.example.net.:7946"),
    ],
)
def test_seed_is_understood(text: str, kind: type, meant: str) -> None:
    seed = parse_seed(text)
    assert (type(seed), str(seed)) == (kind, meant)


@pytest.mark.parametrize(
    ("complaint", "texts"),
    [
        ("invalid port", ["vpn:0", "vpn:", "vpn:65536", "vpn:ike", "192.0.2.1:-1", "[::1]:" + "9" * 5000]),
        ("wildcard", ["0.0.0.0", "[::]:7946", "::"]),
        ("neither", ["", ".", ":1", "a..b", "-a.net", "a b", "a\n", "a\0", "\u212a.net", "a" * 64]),
        ("neither", ["192.0.2.300", "10.1", "0x7f", "[192.0.2.1]", "[vpn]:1", "udp://vpn:1", "a." * 130]),
    ],
)
def test_bad_seed_is_refused(complaint: str, texts: list[str]) -> None:
    for text in texts:
        with pytest.raises(ValueError, match=complaint):
            parse_seed(text)


@given(st.text("ab019.:[]-%", max_size=12))
@example("1::%]")
def test_accepted_seed_can_be_written_back(text: str) -> None:
    try:
        seed = parse_seed(text)
    except ValueError:
        return
    assert parse_seed(str(seed)) == seed
