"""What the source distribution and the wheel bring to an operator, and what not."""

from __future__ import annotations

import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from gossipsa import __version__
from gossipsa.cli import main

REPOSITORY = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Built from the source distribution, which so has all that the wheel needs."""
    out = tmp_path_factory.mktemp("dist")
    command = [sys.executable, "-m", "build", "--outdir", str(out), str(REPOSITORY)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    (built,) = out.glob("*.whl")
    return built


def test_wheel_has_what_operators_need_and_nothing_else(wheel: Path) -> None:
    names = zipfile.ZipFile(wheel).namelist()
    version = wheel.name.split("-")[1]
    top = {name.split("/")[0] for name in names}
    assert top == {"gossipsa", f"gossipsa-{version}.data", f"gossipsa-{version}.dist-info"}
    assert {"gossipsa/py.typed", "gossipsa/page/assets/index.html"} <= set(names)

    shared = f"gossipsa-{version}.data/data/share/doc/gossipsa/"
    documents = {name.removeprefix(shared) for name in names if name.startswith(shared)}
    wanted = {
        "README.md",
        "docs/installation.md",
        "docs/monitoring.md",
        *(f"examples/gossipsa{kind}" for kind in (".toml", ".service", ".socket", ".nftables")),
        "examples/gossipsa-hold.service",
        "examples/gossipsa-ha-guard.service",
        "examples/monitoring/alerts.yml",
        "examples/monitoring/dashboard.json",
    }
    assert wanted - documents == set()
    assert [name for name in documents if name.endswith(".py")] == ["examples/addresses/hetzner.py"]


def test_wheel_has_every_example_file_that_the_manual_links_to(wheel: Path) -> None:
    shipped = {name.partition("/share/doc/gossipsa/")[2] for name in zipfile.ZipFile(wheel).namelist()}
    manual = "".join(
        page.read_text() for page in (REPOSITORY / "README.md", *REPOSITORY.glob("docs/**/*.md"))
    )
    linked = set(re.findall(r"\]\((?:\.\./)*(examples/[^)#]*\.\w+)", manual))
    assert "examples/addresses/bird.conf" in linked
    assert linked - shipped == set()


def test_wheel_has_the_whole_manual(wheel: Path) -> None:
    shipped = {name.partition("/share/doc/gossipsa/")[2] for name in zipfile.ZipFile(wheel).namelist()}
    pages = {str(file.relative_to(REPOSITORY)) for file in REPOSITORY.glob("docs/**/*") if file.is_file()}
    assert {"CHANGELOG.md", *pages} - shipped == set()


def test_wheel_command_and_changelog_agree_on_the_version(
    wheel: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        main(["--version"])
    assert capsys.readouterr().out == f"gossipsa {__version__}\n"
    assert wheel.name.split("-")[1] == __version__
    assert re.findall(r"^## (\S+)", (REPOSITORY / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == __version__
