"""A program that runs only when an address or a client arrives is missed beforehand."""

import pytest

from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.program_checks import check_address_command, check_updown_scripts
from tests.daemon.doctor.test_swanctl_checks import swanctl_file  # noqa: F401


@pytest.mark.parametrize(
    ("command", "is_missing"),
    [
        ("/missing/script iptables", True),
        ("/etc/passwd", True),
        ("/bin/sh -c x", False),
        ("/opt/$X/y", False),
    ],
)
def test_updown_script(swanctl_file, command, is_missing):  # noqa: F811
    swanctl_file.write_text(f"connections {{ site {{ children {{ net {{\nupdown = {command}\n}} }} }} }}")
    found = check_updown_scripts(read_charon_configuration())
    assert [each.cause.partition(":")[0] for each in found] == ["site/net"] * is_missing


@pytest.mark.parametrize(("program", "is_missing"), [("/missing/program", True), ("/bin/sh", False)])
def test_address_command(tmp_path, program, is_missing):
    (file := tmp_path / "gossipsa.toml").write_text(
        '[gateway]\nlisten = "192.0.2.1"\n[ike]\naddresses = ["192.0.2.1"]\n'
        f'[addresses]\nown = ["192.0.2.100"]\nby = "command"\ncommand = ["{program}"]\n'
    )
    assert [each.severity for each in check_address_command(load_configuration(file))] == [
        "problem"
    ] * is_missing
