"""Editing single settings keeps the rest of an operator's file."""

from __future__ import annotations

from pathlib import Path

import pytest

from gossipsa.cli.host_setup.settings_edit import set_setting
from gossipsa.cli.host_setup.toml_edit import TomlValue, set_key
from gossipsa.daemon.doctor.keepalived import read_addresses
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize(
    ("before", "value", "after"),
    [
        ('[t]\nk  = "a#b"  # why\nx = 1\n', "c", '[t]\nk  = "c"  # why\nx = 1\n'),
        ('[t]\nk = [\n "a", # first\n "b",\n]\n', ["c"], '[t]\n# first\nk = ["c"]\n'),
        ("[t]\n#k = 1\nx = 1\n[u]\nk = 3\n", 2, "[t]\n#k = 1\nk = 2\nx = 1\n[u]\nk = 3\n"),
        ('[t]\nx = """\n[u]\nk = 1\n"""', 2, '[t]\nx = """\n[u]\nk = 1\n"""\nk = 2\n'),
        ("[u]\nk = 3\n", {"a": ["b"]}, '[u]\nk = 3\n\n[t]\nk = { "a" = ["b"] }\n'),
        ('[ "t" ]\n"k" = 1\nx = 1\n', None, '[ "t" ]\nx = 1\n'),
    ],
)
def test_toml_key_is_set_in_place(before: str, value: TomlValue | None, after: str) -> None:
    assert set_key(before, "t", "k", value) == after


@pytest.mark.parametrize("text", ["t = { k = 1 }\n", "t.k = 1\n", 't = "none"\n', "[t.k]\na = 1\n"])
def test_toml_that_cannot_be_edited_is_refused_with_the_edit(text: str) -> None:
    with pytest.raises(ConfigurationError, match="Set k = 2 there yourself"):
        set_key(text, "t", "k", 2)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("a {\n  b {\n    k = 1 # why }\n  }\n}\n", "a {\n  b {\n    k = 2 # why }\n  }\n}\n"),
        ("a { b { k = 0 } }\na { b { k = 1 } }", "a { b { k = 0 } }\na { b { k = 2 } }"),
        ("a {\n    # k = 1\n}\nb {\n}\n", "a {\n    # k = 1\n    b {\n        k = 2\n    }\n}\nb {\n}\n"),
        ("# only a comment", "# only a comment\na {\n    b {\n        k = 2\n    }\n}\n"),
    ],
)
def test_setting_of_charon_is_set_in_place(before: str, after: str) -> None:
    assert set_setting(before, "a.b.k", "2") == after


def test_keepalived_conf_with_includes_parameters_and_conditions(tmp_path: Path) -> None:
    (tmp_path / "more.inc").write_text(
        "vrrp_instance six\n{\n virtual_ipaddress_excluded { 2001:db8::1/64 }\n}"
    )
    (tmp_path / "keepalived.conf").write_text(
        """$NET=192.0.2
        static_ipaddress { 192.0.2.10/24 dev eth0 }
        vrrp_instance wan {
            unicast_peer { 192.0.2.20 }
            virtual_ipaddress {
                ${NET}.100/24  ! the service address
                # 192.0.2.101
                10.0.0.100 dev lan label lan:1
                @north 192.0.2.102
                @^north 192.0.2.103
            }
            interface eth0
        }
        include *.inc
        """
    )
    found = read_addresses(tmp_path / "keepalived.conf", config_id="north", unreadable=[])
    assert [(str(each.address), each.interface, each.instance) for each in found] == [
        ("192.0.2.100", "eth0", "wan"),
        ("10.0.0.100", "lan", "wan"),
        ("192.0.2.102", "eth0", "wan"),
        ("2001:db8::1", "", "six"),
    ]
