"""The configuration fragments in the manual are valid, and its commands are run by some test."""

import os
import re
import shutil
import subprocess
import textwrap
from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.cli.setup.plan.new_configuration import CHARON_SETTINGS
from gossipsa.daemon.config import load_configuration
from tests.lab.acceptance.changes import jobs
from tests.lab.acceptance.chaos.layouts import Routed
from tests.lab.acceptance.drill import DEPLOYMENTS
from tests.lab.acceptance.manual import read_page
from tests.lab.acceptance.one_gateway import OneGateway
from tests.manual.test_operator_pages import FLEET_PAGE
from tests.manual.test_operator_pages import PAGES as OPERATOR_PAGES

DOCS = Path(__file__).parents[2] / "docs"
PAGES = {
    os.path.relpath(page.with_suffix(""), DOCS): page
    for page in sorted((*DOCS.rglob("*.md"), *DOCS.with_name("examples").rglob("*.md")))
}
"""By path from docs/, without the suffix."""
DEPLOYED = {*jobs.PAGES, Routed.page, OneGateway.page, *(each.page for each in DEPLOYMENTS.values())}
"""The acceptance lab follows these."""
ILLUSTRATED = {"security", "client-routes"}
"""These show single commands that need charon and a real kernel, rather than a procedure."""

_COMMAND = re.compile(r"^[a-z0-9]+[$#] .*\bgossipsa ", re.MULTILINE)


def blocks(page: str, language: str) -> list[str]:
    """The contents of a page's code blocks in one language."""
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```", PAGES[page].read_text(), re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in found]


def test_every_page_with_commands_is_followed() -> None:
    with_commands = {page for page in PAGES if any(map(_COMMAND.search, blocks(page, "console")))}
    assert with_commands - ILLUSTRATED == {*OPERATOR_PAGES, FLEET_PAGE, *DEPLOYED}


def test_the_lab_does_every_routine_change() -> None:
    on_the_pair = [
        heading
        for page in jobs.PAGES
        for heading, steps in read_page(page, ["alpha", "beta"]).items()
        if {step.host for step in steps} & {"alpha", "beta", "workstation"}
    ]
    assert sorted(on_the_pair) == sorted(jobs.sections())


@pytest.mark.parametrize("files", [[], ["swanctl.conf"]], ids=["missing", "empty"])
def test_push_vpn_does_not_replace_a_configuration_by_nothing(tmp_path: Path, files: list[str]) -> None:
    script = shutil.copy(PAGES[jobs.RECIPE].with_name("push-vpn"), tmp_path)
    (tmp_path / "swanctl").mkdir()
    for name in files:
        (tmp_path / "swanctl" / name).touch()
    # A blank list of gateways keeps a faulty script from contacting any host.
    done = subprocess.run([script], env={**os.environ, "GATEWAYS": " "}, capture_output=True, check=False)
    assert done.returncode == 1
    assert b"Fetch a gateway's /etc/swanctl first" in done.stderr


def test_push_vpn_says_what_to_do_if_it_cannot_copy(tmp_path: Path) -> None:
    script = shutil.copy(PAGES[jobs.RECIPE].with_name("push-vpn"), tmp_path)
    (tmp_path / "swanctl").mkdir()
    (tmp_path / "swanctl/swanctl.conf").write_text("connections {}")
    # With this remote shell, rsync fails without contacting any host.
    environment = {**os.environ, "GATEWAYS": "beta alpha", "RSYNC_RSH": "false"}
    done = subprocess.run([script], env=environment, capture_output=True, check=False)
    assert done.returncode == 1
    assert b"could not copy to beta" in done.stderr


@pytest.mark.parametrize(
    "settings",
    [pytest.param(block, id=page) for page in PAGES for block in blocks(page, "toml")],
)
def test_settings_are_such_as_gossipsa_knows(tmp_path: Path, settings: str) -> None:
    file = tmp_path / "gossipsa.toml"
    gateway = "" if "[gateway]" in settings else '[gateway]\nlisten = "192.0.2.1:7946"\n'
    file.write_text(gateway + settings)
    load_configuration(file)


def test_settings_of_charon_are_those_that_init_writes(tmp_path: Path) -> None:
    file = tmp_path / "strongswan.conf"
    file.write_text(CHARON_SETTINGS)
    written = read_settings(file)
    file.write_text(blocks("strongswan", "conf")[0])
    assert read_settings(file) == written
