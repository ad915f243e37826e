"""The contents of the wheel and the Debian packages."""

import hashlib
import os
import re
import runpy
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

from gossipsa import __version__
from gossipsa.cli import main

REPOSITORY = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from the source distribution to show that the latter is complete."""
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
    assert {"gossipsa/py.typed", "gossipsa/cli/web/assets/index.html"} <= set(names)

    shared = f"gossipsa-{version}.data/data/share/doc/gossipsa/"
    documents = {name.removeprefix(shared) for name in names if name.startswith(shared)}
    wanted = {
        "README.md",
        "docs/installation.md",
        "docs/monitoring.md",
        *(f"examples/gossipsa{kind}" for kind in (".toml", ".service", ".socket", ".nftables")),
        "examples/gossipsa-guards.service",
        "examples/gossipsa-hold.service",
        "examples/gossipsa-ha-guard.service",
        "examples/monitoring/alerts.yml",
        "examples/monitoring/dashboard.json",
    }
    assert wanted - documents == set()
    programs = {"examples/addresses/aws.py", "examples/addresses/hetzner.py", "examples/visit_counter.py"}
    assert {name for name in documents if name.endswith(".py")} == programs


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
    recipes = {str(file.relative_to(REPOSITORY)) for file in REPOSITORY.glob("examples/**/*.md")}
    recipes.remove("examples/observer/README.md")
    assert {"CHANGELOG.md", "examples/push-vpn/push-vpn", *pages, *recipes} - shipped == set()


def test_wheel_command_and_changelog_agree_on_the_version(
    wheel: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        main(["--version"])
    assert capsys.readouterr().out == f"gossipsa {__version__}\n"
    assert wheel.name.split("-")[1] == __version__
    assert (
        re.findall(r"^## (\d\S+)", (REPOSITORY / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == __version__
    )


def test_packages_bundle_the_tested_versions() -> None:
    tested = (REPOSITORY / "constraints.txt").read_text().lower().replace("-", "_").splitlines()
    bundled = set(re.findall(r"(?m)^\S+==\S+", (REPOSITORY / "packaging/bundled.txt").read_text()))
    assert bundled
    assert bundled <= set(tested), "run `make bundled`"
    digest = hashlib.sha256((REPOSITORY / "packaging/interpreter.txt").read_bytes()).hexdigest()
    assert digest in (REPOSITORY / "packaging/bundled.txt").read_text(), "run `make bundled`"


def test_only_a_changed_library_or_interpreter_raises_the_revision(tmp_path: Path) -> None:
    bundled = runpy.run_path(str(REPOSITORY / "packaging/bundled.py"))
    pins, library = tmp_path / "pins", tmp_path / "library-1.0-py3-none-any.whl"
    pins.write_text("# revision: 0\n")
    for content, python, revision in (("a", b"1", 1), ("a", b"1", 1), ("b", b"1", 2), ("b", b"2", 3)):
        library.write_text(content)
        bundled["write_pins"]([library], python, pins)
        assert bundled["revision"](pins) == revision


@pytest.mark.long
@pytest.mark.alone
def test_demo_runs_from_the_wheel_without_a_checkout(wheel: Path, tmp_path: Path) -> None:
    zipfile.ZipFile(wheel).extractall(tmp_path / "site")
    # Without `site`, the path entry of the editable installation is not read.
    path = os.pathsep.join((str(tmp_path / "site"), sysconfig.get_path("purelib")))
    command = [sys.executable, "-S", "-m", "gossipsa", "demo", "--gateways=3", "--clients=6", "--out=."]
    done = subprocess.run(
        command, cwd=tmp_path, env={"PYTHONPATH": path}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "<svg" in (tmp_path / "takeover.svg").read_text()


@pytest.mark.long
@pytest.mark.skipif(
    not all(map(shutil.which, ("lintian", "x86_64-linux-gnu-strip", "aarch64-linux-gnu-strip"))),
    reason="needs lintian, and binutils for amd64 and arm64",
)
def test_debian_packages_pass_lintian(tmp_path: Path) -> None:
    build = [sys.executable, str(REPOSITORY / "packaging/debian_package.py"), "--out", str(tmp_path)]
    subprocess.run([*build, "--release", "--architecture=all"], check=True)
    packages = sorted(tmp_path.glob("*.deb"))
    assert len(packages) == 2 * 2
    command = ["lintian", "--fail-on", "error,warning", *packages]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
