"""Every command of the manual, in the order in which an operator comes to it."""

from __future__ import annotations

import os
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipsa.cli.new_configuration import CHARON_SETTINGS
from gossipsa.config import load_configuration
from gossipsa.strongswan.configuration_file import read_settings
from tests.lab.acceptance.drill import DEPLOYMENTS
from tests.manual.hosts import Hosts

DOCS = Path(__file__).parents[2] / "docs"
YEARS = (
    "two-sites",
    "five-sites",
    "renewal",
    "client-not-carried",
    "emptying",
    "upgrade",
    "stolen-key",
    "identities",
)
"""One mesh lives through these."""
DEPLOYED = {each.page for each in DEPLOYMENTS.values()}
"""The acceptance lab follows these."""
FINDS_FAULTS = "gossipsa doctor"
"""There is no IKE daemon here, and it says so."""

_BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^([a-z]+)[$#] (.+)$", re.MULTILINE)
_PATIENCE_S = 20.0
"""For what has to reach the other gateways first."""

needs_namespaces = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("nsenter") is None, reason="needs root, for namespaces"
)


def commands(page: str) -> Iterator[tuple[str, str]]:
    """Host and command of each line that is to be typed."""
    for block in _BLOCK.findall((DOCS / f"{page}.md").read_text()):
        yield from _COMMAND.findall(block)


def follow(hosts: Hosts, page: str) -> None:
    """Does what a page says."""
    for host, shown in commands(page):
        # This mesh later follows the upgrade page, so it must begin by admitting the first release.
        command = shown.replace(" --current-protocol-only", "")
        deadline_s = time.monotonic() + _PATIENCE_S
        while (done := hosts.type(host, command)).returncode != 0 and command != FINDS_FAULTS:
            said = f"{page}: {host}: {command}\n{done.stdout}\n{done.stderr}"
            assert "Traceback" not in done.stderr, said
            assert time.monotonic() < deadline_s, said
            time.sleep(0.5)


@needs_namespaces
def test_one_mesh_lives_through_the_manual(tmp_path: Path) -> None:
    with Hosts(tmp_path) as hosts:
        for page in YEARS:
            follow(hosts, page)
        status = hosts.type("brussels", "gossipsa status").stdout
    assert re.search(r"^amsterdam .* alive", status, re.MULTILINE), status
    assert re.search(r"^frankfurt .* alive", status, re.MULTILINE), status


def test_every_page_with_commands_is_followed() -> None:
    pages = (page.stem for page in DOCS.glob("*.md"))
    with_commands = {page for page in pages if any("gossipsa" in command for _, command in commands(page))}
    assert with_commands == {*YEARS, *DEPLOYED}


def blocks(language: str) -> list[str]:
    """Pieces of files that the manual shows."""
    pages = "\n".join(page.read_text() for page in sorted(DOCS.glob("*.md")))
    return re.findall(rf"^```{language}\n(.*?)^```", pages, re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("settings", blocks("toml"))
def test_settings_are_such_as_gossipsa_knows(tmp_path: Path, settings: str) -> None:
    file = tmp_path / "gossipsa.toml"
    gateway = "" if settings.startswith("[gateway]") else '[gateway]\nlisten = "192.0.2.1:7946"\n'
    file.write_text(gateway + settings)
    load_configuration(file)


def test_settings_of_charon_are_those_that_init_writes(tmp_path: Path) -> None:
    file = tmp_path / "strongswan.conf"
    file.write_text(CHARON_SETTINGS)
    written = read_settings(file)
    file.write_text(blocks("conf")[0])
    assert read_settings(file) == written


def anchors(page: Path) -> set[str]:
    """Of its headings, as forges make them."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_links_lead_somewhere() -> None:
    pages = [DOCS.parent / "README.md", *DOCS.glob("*.md")]
    missing = []
    for page in pages:
        for target, anchor in re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", page.read_text()):
            there = page.parent / target if target else page
            if not there.exists() or (anchor and anchor not in anchors(there)):
                missing.append(f"{page.name}: {target}#{anchor}")
    assert missing == []
