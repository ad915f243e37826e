"""On a terminal, `gossipsa status` fits one screen."""

import os
import subprocess
import sys
import termios
from contextlib import suppress

import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect.brief_status import render_brief
from gossipsa.daemon.health.summary import assess
from gossipsa.findings import Check, problem, warning
from gossipsa.status import PoolStatus
from tests.cli.small_gateway import STATUS, daemon_answering
from tests.daemon.health.test_summary import ADDRESS, WELL

BUSY = replace(
    WELL,
    addresses=tuple(replace(ADDRESS, address=f"2001:db8:1234:5678::{n}") for n in range(1, 40)),
    pools=tuple(PoolStatus(name=f"pool {n} \x1b[2J", size=254, leases=10) for n in range(40)),
)


@pytest.fixture(autouse=True)
def _columns(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")


def on_terminal(*command):
    reader, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    shown = b""
    with (
        subprocess.Popen(command, stdout=terminal),
        open(reader, "rb", buffering=0) as screen,
        suppress(OSError),
    ):
        os.close(terminal)
        while chunk := screen.read(4_096):
            shown += chunk
    return shown.decode()


def test_only_a_terminal_gets_the_summary(tmp_path):
    (tmp_path / "gossipsa.toml").write_text('[admin]\nsocket = "a.sock"\n')
    command = (sys.executable, "-m", "gossipsa", "status", "--config", str(tmp_path / "gossipsa.toml"))
    with daemon_answering(tmp_path / "a.sock", status=lambda: replace(WELL, clients=STATUS.clients)):
        brief, whole = on_terminal(*command), on_terminal(*command, "--all")
        piped = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert brief.splitlines()[0] == whole.splitlines()[0]
    assert "Healthy" in brief
    assert len(brief.splitlines()) <= 22
    assert [each.count("10.99.0.1") for each in (brief, whole, piped)] == [0, 60, 50]


@pytest.mark.parametrize("warnings", [0, 2, 20])
def test_healthy_gateway_fits_whatever_it_has(warnings):
    status = replace(
        BUSY, findings=tuple(warning(Check.MTU, f"{n} " * 50, "fix " * 30) for n in range(warnings))
    )
    lines = render_brief(status, assess(status))
    assert lines[0].startswith("Healthy")
    assert len(lines) <= 22
    assert all(len(each) <= 80 and each.isprintable() for each in lines)
    assert any("warnings not shown" in each for each in lines) == (warnings == 20)


def test_no_fault_is_omitted():
    status = replace(BUSY, findings=tuple(problem(Check.MTU, f"fault {n}", "fix it") for n in range(20)))
    assert sum("fault" in each for each in render_brief(status, assess(status))) == 20
