"""Ordinary spellings are accepted or explained, and files of the wrong size are refused."""

import re
from ipaddress import ip_address
from pathlib import Path

import pytest

from gossipsa.agent.report import read_report
from gossipsa.agent.settings import load_client_settings
from gossipsa.backends.strongswan.files.configuration_file import read_settings_file
from gossipsa.cli.authority.known_places import known_places
from gossipsa.cli.common.asking import admin_socket
from gossipsa.config_files.config_table import read_toml
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.keepalived import read_addresses
from gossipsa.daemon.features.radius import session_file
from gossipsa.errors import ConfigurationError

SMALLEST = '[ike]\naddresses = ["192.0.2.10"]\n[gateway]\nlisten = "192.0.2.10"\n'


@pytest.fixture
def file(tmp_path):
    return tmp_path / "gossipsa.toml"


def huge(file):
    with file.open("wb") as opened:
        opened.truncate(300 << 20)
    return file


def test_prefix_lengths_and_default_ports(file):
    file.write_text(f"""{SMALLEST}
        [addresses]
        own = ["192.0.2.100/24", "2001:DB8::100/64"]
        linked = {{ "192.0.2.100/24" = ["10.0.0.100/24"] }}
        [metrics]
        listen = "::1"
    """)
    loaded = load_configuration(file)
    assert (str(loaded.listen), str(loaded.metrics_listen)) == ("192.0.2.10:7946", "[::1]:7947")
    assert loaded.gateway.addresses.own == (ip_address("192.0.2.100"), ip_address("2001:db8::100"))
    assert loaded.address_backend.linked == {ip_address("192.0.2.100"): (ip_address("10.0.0.100"),)}


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ('[metrics]\nlisten = ":9100"', '"192.0.2.10:7947"'),
        ('[addresses]\nown = ["192.0.2.0/24"]', "but a network; name one host"),
        ('[addresses]\ntakes = ["192.0.2.100/24"]', 'or "192.0.2.100" for the single address'),
        ('[track]\ninterfaces = "eth1"', 'write ["eth1"]'),
        ('[takeover]\nreturn_after_ms = "5 min"', "write 300000, in milliseconds"),
        ('capacity = "50"', "remove the quotes"),
    ],
)
def test_error_says_what_to_write(file, text, advice):
    file.write_text(SMALLEST + text)
    with pytest.raises(ConfigurationError, match=re.escape(advice)):
        load_configuration(file)


@pytest.mark.parametrize(
    "read", [load_configuration, load_client_settings, admin_socket, lambda file: read_report(file, now_s=0)]
)
def test_oversized_and_endless_files_are_refused(file, read):
    for each in (huge(file), Path("/dev/zero")):
        with pytest.raises(ConfigurationError, match=r"larger than \d+ MiB"):
            read(each)


def test_oversized_optional_files_are_reported_and_skipped(tmp_path, caplog):
    file = huge(tmp_path / "trust.places")
    assert "larger than" in read_settings_file(file).unreadable[file]
    unreadable = []
    assert read_addresses(file, config_id="a", unreadable=unreadable) == []
    assert unreadable == [file]
    assert known_places(tmp_path / "trust") == []
    huge(tmp_path / session_file.FILE_NAME)
    assert session_file.read_state(tmp_path) == session_file.SavedState()
    assert caplog.text.count("larger than") == 2


@pytest.mark.parametrize("form", ["{} = 1", "[{}]", "a = {{ {} = 1 }}"])
@pytest.mark.parametrize("part", ["a", '"=#"', " ',' "])
def test_key_with_thousands_of_parts_is_refused(file, form, part):
    file.write_text('text = """\n"#"""\n' + form.format(".".join([part] * 20_000)))
    with pytest.raises(ConfigurationError, match="line 3: a key has more than 16 dotted parts"):
        read_toml(file)


def test_dots_elsewhere_are_not_counted(file):
    dots = "a." * 40
    file.write_text(f'# {dots}\na = "\\"{dots}"\nb = """\n{dots}"""\nc = {[0.5] * 40}\nd = {dots!r}')
    assert read_toml(file) == {"a": f'"{dots}', "b": dots, "c": [0.5] * 40, "d": dots}
