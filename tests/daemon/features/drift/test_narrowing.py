"""Which selectors of a standby cover a client's tunnel."""

from ipaddress import ip_address

import pytest

from gossipsa.daemon.features.drift.narrowing import _is_covered, _parsed, _resolved


@pytest.mark.parametrize(
    ("used", "offered", "is_covered"),
    [
        ("10.0.0.0/16", "0.0.0.0/0", True),
        ("10.0.0.0/16", "10.0.128.0/17 10.0.0.0..10.0.127.255", True),
        ("10.0.0.0/16", "10.0.128.0/17 10.0.0.0..10.0.127.254", False),
        ("10.0.0.0/16", "::/0", False),
        ("10.0.0.0/16", "10.0.0.0/16[6]", False),
        ("10.0.0.0/16[6/22]", "10.0.0.0/8[6/20-30]", True),
        ("10.0.0.0/16[6/22]", "10.0.0.0/8[6/23] 10.0.0.0/8[17/22] 10.0.0.0/8[6/OPAQUE]", False),
        ("10.0.0.0/16[1/3(4)]", "10.0.0.0/8[1/3-4]", True),
        ("10.99.0.1/32", "dynamic", True),
        ("10.99.0.0/24", "dynamic nonsense", False),
    ],
)
def test_coverage(used, offered, is_covered):
    assert _is_covered(_parsed(used), _resolved(offered.split(), [ip_address("10.99.0.1")])) == is_covered
