"""What swanctl.conf says of children, and would come to light only when clients are taken over."""

from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files.configuration_file import find_swanctl_file, read_settings
from gossipsa.daemon.doctor.swanctl_checks import check_children

_CHILD = "connections {{ branch.example {{ children {{ net {{ {settings} }} }} }} }}"


@pytest.fixture
def swanctl_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Beside strongswan.conf, as distributions have it."""
    monkeypatch.delenv("SWANCTL_DIR", raising=False)
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    (tmp_path / "swanctl" / "conf.d").mkdir(parents=True)
    (tmp_path / "swanctl" / "swanctl.conf").write_text("include conf.d/*.conf\n")
    return tmp_path / "swanctl" / "conf.d" / "branches.conf"


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        (
            "updown = /home/admin/updown.sh",
            "which gossipsa.service hides",
        ),
        ("if_id_out = 7", "no XFRM interface has the if_id 7"),
        ("if_id_in = %unique", "no XFRM interface has the if_id %unique"),
    ],
)
def test_what_a_taker_would_lack_is_told_with_its_remedy(
    swanctl_file: Path, settings: str, cause: str
) -> None:
    swanctl_file.write_text(_CHILD.format(settings=settings))
    (finding,) = check_children(read_settings(find_swanctl_file()), interface_ids={1})
    assert finding.cause.startswith("branch.example/net: ")
    assert cause in finding.cause
    assert finding.remedy


@pytest.mark.parametrize(
    "settings",
    [
        "local_ts = 10.1.0.0/16",
        "if_id_out = 0x2a",
        "if_id_in = 0",
        "if_id_out = %unique\nupdown = /etc/swanctl/add-interface",
        "updown = /usr/lib/ipsec/_updown iptables",
    ],
)
def test_what_goes_on_is_not_mentioned(swanctl_file: Path, settings: str) -> None:
    swanctl_file.write_text(_CHILD.format(settings=settings))
    assert not list(check_children(read_settings(find_swanctl_file()), interface_ids={42}))


def test_children_need_the_interface_of_their_connection() -> None:
    settings = {"connections.site.if_id_out": "7", "connections.site.children.net.local_ts": "0.0.0.0/0"}
    (finding,) = check_children(settings, interface_ids={1})
    assert finding.cause.startswith("site/net: no XFRM interface has the if_id 7")


def test_hundreds_of_sites_are_one_finding() -> None:
    settings = {f"connections.site{number}.children.net.updown": "/tmp/up" for number in range(300)}
    (finding,) = check_children(settings, interface_ids=())
    assert finding.cause.startswith("site0/net, site1/net, site2/net and 297 more: ")
