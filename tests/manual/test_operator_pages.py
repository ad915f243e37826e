"""Runs the commands of the operator pages on a mesh of real daemons, in the order of each page."""

import os
import re
import shutil
import time
from pathlib import Path

import pytest

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from tests.lab.acceptance.changes.jobs import JOBS
from tests.manual.hosts import Hosts, check_command

DOCS = Path(__file__).parents[2] / "docs"
PAGES = ("monitoring", "troubleshooting", "installation", "operations", "reference/authority")
"""The last two remove gateways and replace the authority."""
FLEET_PAGE = "../examples/ansible/README"
NOT_RUN = re.compile(
    r"gossipsa (explain|rehearse --for-real|status --ready|doctor|page|verify)\b|curl |reboot"
)
"""These need a client, a charon, a browser or a whole machine, and have tests of their own."""

_BLOCK = re.compile(r"^ *```console\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^ *([a-z][a-z0-9-]*)[$#] (.+)$", re.MULTILINE)
_IN_THE_LAB = {"Undo setup", *JOBS}
"""The lab follows these sections, with real strongSwan."""
_PATIENCE_S = 20.0
"""How long a command is retried while an earlier change spreads through the mesh."""


def console_blocks(page: str) -> list[str]:
    sections = re.split(r"(?m)^## ", (DOCS / f"{page}.md").read_text())
    return _BLOCK.findall("".join(each for each in sections if each.partition("\n")[0] not in _IN_THE_LAB))


def run_commands(hosts: Hosts, text: str) -> None:
    for host, command in _COMMAND.findall(text):
        if NOT_RUN.match(command):
            continue
        deadline_s = time.monotonic() + _PATIENCE_S
        while (done := hosts.type(host, command)).returncode != 0:
            output = f"{host}: {command}\n{done.stdout}\n{done.stderr}"
            assert "Traceback" not in done.stderr, output
            assert time.monotonic() < deadline_s, output
            time.sleep(0.5)


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nsenter") is None, reason="needs root, for namespaces")
def test_procedures_work_on_one_mesh(tmp_path: Path) -> None:
    with Hosts(tmp_path) as hosts:
        try:
            blocks = {page: console_blocks(page) for page in PAGES}
            create, add, *blocks["reference/authority"] = blocks["reference/authority"]
            blocks["operations"].insert(0, add)
            blocks["installation"] += _BLOCK.findall((DOCS.parent / "CHANGELOG.md").read_text())
            run_commands(hosts, create)
            for page in PAGES:
                run_commands(hosts, "".join(blocks[page]))
            members = hosts.type("brussels", "gossipsa members").stdout
            authority = hosts.type("authority", "gossipsa authority renew")
        finally:
            # `Hosts` does not know the process that `gossipsa restart` has started.
            hosts.type("brussels", "gossipsa leave; rm -f /run/daemon.pid")
    assert re.search(r"^amsterdam +alive", members, re.MULTILINE), members
    assert "frankfurt" not in members
    assert authority.returncode == 0, authority.stderr


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nsenter") is None, reason="needs root, for namespaces")
def test_enrolment_key_and_renewal_work(tmp_path: Path) -> None:
    create, enrol, *renew = console_blocks(FLEET_PAGE)
    with Hosts(tmp_path) as hosts:
        run_commands(hosts, f"authority$ gossipsa authority init --mesh example\nvpn-1# true\n{create}")
        run_commands(hosts, f"authority$ scp enrolment.key vpn-1:\n{enrol}")
        assert "vpn-1" in hosts.type("vpn-1", "gossipsa enrolled").stdout
        run_commands(hosts, "".join(renew))
        run_commands(hosts, "vpn-1# gossipsa enrolled 2>&1 | grep 'no gateway'")


@pytest.mark.parametrize(
    "command",
    ["date", "true && date", "true;date", "true | date", "true $(date)", "/bin/true", "grep a /usr/b ../c"],
)
def test_other_programs_and_paths_are_refused(command: str) -> None:
    with pytest.raises(ValueError, match="not allowed"):
        check_command(command)


def test_every_reason_for_an_unprotected_client_has_a_remedy() -> None:
    page = (DOCS / "troubleshooting.md").read_text()
    section = page.partition("\n## Unprotected clients\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (`[^|]+) \| [^|]+ \|$", section, re.MULTILINE)
    explained = {word for row in rows for word in re.findall(r"`([a-z0-9-]+)`", row)}
    assert explained == {"no-copy", *(obstacle.value for obstacle in IneligibleReason)}
