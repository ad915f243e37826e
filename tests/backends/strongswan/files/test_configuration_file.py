"""Settings are found as charon finds them."""

import pytest

from gossipsa.backends.strongswan.files.configuration_file import (
    Include,
    Setting,
    parse_statements,
    strongswan_setting,
)

TEXT = """
# charon { plugins { vici { socket = commented } } }
charon {
    load_modular = yes   # in a line
    plugins {
        include conf.d/*.conf
        vici { socket = "unix:///run/a b" }
    }
    port = 500
}
swanctl { load = pem }
include missing/*.conf
"""


@pytest.fixture
def file(tmp_path):
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d" / "1.conf").write_text("kernel-netlink {\n  roam_events = yes\n}\n")
    (tmp_path / "conf.d" / "2.conf").write_text("kernel-netlink { roam_events = no }\n")
    found = tmp_path / "strongswan.conf"
    found.write_text(TEXT)
    return found


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("charon.load_modular", "yes"),
        ("charon.plugins.vici.socket", "unix:///run/a b"),
        ("charon.plugins.kernel-netlink.roam_events", "no"),
        ("charon.port", "500"),
        ("swanctl.load", "pem"),
        ("charon.nothing", None),
    ],
)
def test_setting_is_found_in_its_section(file, path, value):
    assert strongswan_setting(path, file=file) == value


def test_files_that_include_each_other_come_to_an_end(tmp_path):
    file = tmp_path / "a.conf"
    file.write_text("include a.conf\nx = 1\n")
    assert strongswan_setting("x", file=file) == "1"


def test_environment_names_the_file(file, monkeypatch):
    monkeypatch.setenv("STRONGSWAN_CONF", str(file))
    assert strongswan_setting("charon.port") == "500"


@pytest.mark.parametrize(
    ("text", "statements"),
    [
        ("a\n{ b = 1 }", [Setting(("a", "b"), "1")]),
        ("a : b, c { d = 1 }\nb { e = 2 }", [Setting(("a", "d"), "1"), Setting(("b", "e"), "2")]),
        ('a { include "x y" }', [Include(("a",), "x y")]),
        ("} a = 1", [Setting(("a",), "1")]),
        ("= 1\n{ a = 2 }", [Setting(("", "a"), "2")]),
    ],
)
def test_text_is_read_as_it_is_meant(text, statements):
    assert list(parse_statements(text)) == statements


def test_include_reads_files_alone(tmp_path):
    (tmp_path / "folder").mkdir()
    file = tmp_path / "a.conf"
    file.write_text("include *\ninclude /dev/zero\nx = 1\n")
    assert strongswan_setting("x", file=file) == "1"
