"""`gossipsa client`, as its user meets it."""

import subprocess
import sys
import time
from pathlib import Path

import msgspec
import pytest

from gossipsa.agent.pinhole_keeper import StandbyList
from gossipsa.agent.report import ClientReport, ConnectionReport
from gossipsa.agent.settings import load_client_settings
from gossipsa.cli import main
from gossipsa.errors import ConfigurationError

WORK = ConnectionReport(
    name="work", gateway="192.0.2.1", others=("192.0.2.2", "192.0.2.3"), answer=StandbyList.GIVEN
)


def configuration(directory: Path, text: str = "") -> Path:
    file = directory / "client.toml"
    file.write_text(f'status_file = "status.json"\n{text}')
    return file


def status(directory: Path, report: ClientReport) -> int:
    (directory / "status.json").write_bytes(msgspec.json.encode(report))
    return main(["client", "status", "--config", str(configuration(directory))])


def test_status_lists_the_pinholes_without_promising_a_takeover(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert status(tmp_path, ClientReport(connections=(WORK,), written_s=time.monotonic())) == 0
    said = capsys.readouterr().out
    assert said == (
        "work: connected to 192.0.2.1. NAT pinholes are kept open to 2 other gateways: 192.0.2.2, 192.0.2.3 "
        "(not checked whether they are up).\n"
    )


def test_status_tells_what_to_do_when_the_gateway_names_nobody(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    silent = msgspec.structs.replace(WORK, others=(), answer=StandbyList.NONE)
    assert status(tmp_path, ClientReport(connections=(silent,), written_s=time.monotonic())) == 0
    assert "client.toml" in capsys.readouterr().out


@pytest.mark.parametrize("kept", [True, False])
def test_status_without_helper_says_how_to_start_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], kept: bool
) -> None:
    if kept:
        # Of a helper that was killed.
        assert status(tmp_path, ClientReport(written_s=time.monotonic() - 100)) == 1
    else:
        assert main(["client", "status", "--config", str(configuration(tmp_path))]) == 1
    assert "systemctl enable --now gossipsa-client" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('gateways = ["vpn 2"]', '"vpn 2" is neither a name nor an address'),
        ("gateways = 7", "gateways: is 7, but must be a list"),
        ("port = 0", "port: is 0"),
        ('gateway = "vpn2.example.net"', "gateway: is not a known setting .did you mean `gateways`"),
    ],
)
def test_bad_configuration_is_refused_in_words(tmp_path: Path, text: str, complaint: str) -> None:
    with pytest.raises(ConfigurationError, match=complaint):
        load_client_settings(configuration(tmp_path, text))


def test_no_configuration_is_needed() -> None:
    code = "from gossipsa.agent.settings import *; print(load_client_settings(CLIENT_FILE).gateways)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stdout == b"()\n"


def test_rights_are_gone_for_good() -> None:
    code = (
        "from gossipsa.agent.privileges import keep_capabilities as keep; keep()\n"
        "kept = ('CapPrm', 'CapEff', 'NoNewPrivs')\n"
        "print([line for line in open('/proc/self/status') if line.startswith(kept)])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True, text=True)
    assert done.stdout.count("0000000000000000") == 2
    assert "NoNewPrivs:\\t1" in done.stdout
