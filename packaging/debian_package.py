"""Builds the Debian packages of this checkout, `gossipsa` for gateways and `gossipsa-client` for clients:

    python packaging/debian_package.py [--architecture arm64] [--out DIRECTORY]

Debian and Ubuntu have older versions of trio, msgspec and pyroute2 than gossipsa needs, so the packages
bundle their Python dependencies in the private directory /usr/lib/gossipsa. Their compiled modules are
included for the Python of every supported release, so one package serves all of them, and survives a release
upgrade. Nothing is compiled here, so any Debian or Ubuntu host can build `--architecture all`.

DEBFULLNAME and DEBEMAIL set the maintainer.
"""

from __future__ import annotations

import argparse
import fcntl
import gzip
import hashlib
import itertools
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from importlib.metadata import distributions
from pathlib import Path

from bundled import PINS, pin_of, revision, write_pins
from debian_documents import changelog, copyright_text, maintainer
from manual_pages import completions, manual_pages

from gossipsa import __version__

REPOSITORY = Path(__file__).resolve().parents[1]
SKELETON = Path(__file__).with_name("debian")
PRIVATE = "usr/lib/gossipsa"
DOCS = "usr/share/doc/gossipsa"
OVERRIDES = "usr/share/lintian/overrides"
UNITS = "usr/lib/systemd/system"
ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Debian's name of each architecture, and the name that wheels and binutils use."""
ALL = "all"
_WHEEL_PLATFORMS = ("manylinux2014", "manylinux_2_28", "manylinux_2_34")
"""The platform tags of the wheels that the libc of every system can run."""
_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet")
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
"""From that of Debian 12 to the newest."""


def main() -> None:
    parser = argparse.ArgumentParser(prog="python packaging/debian_package.py")
    # Accepted for build scripts that were written when each release had its own package.
    parser.add_argument("--system", help=argparse.SUPPRESS)
    parser.add_argument(
        "--architecture",
        choices=[*ARCHITECTURES, ALL],
        default=_own_architecture(),
        help="default: %(default)s",
    )
    parser.add_argument("--out", type=Path, default=REPOSITORY / "out")
    parser.add_argument("--wheel", type=Path, help="package this wheel instead of building one")
    parser.add_argument("--pin", action="store_true", help="only regenerate bundled.txt from constraints.txt")
    options = parser.parse_args()
    if options.pin:
        _pin()
        return
    os.umask(0o022)
    architectures = ARCHITECTURES if options.architecture == ALL else [options.architecture]
    with tempfile.TemporaryDirectory() as directory:
        wheel = options.wheel.resolve() if options.wheel else _build_wheel(Path(directory))
        for architecture in architectures:
            print(*build(wheel, architecture, options.out), sep="\n", flush=True)


def build(wheel: Path, architecture: str, out: Path) -> tuple[Path, ...]:
    """Build the packages for one architecture, and return their paths."""
    version = f"{__version__}-{revision()}"
    machine = ARCHITECTURES[architecture]
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory, "root")
        root.mkdir(mode=0o755)
        _install_python_packages(wheel, root / PRIVATE, machine)
        _strip_libraries(root / PRIVATE, machine)
        _place_files(root)
        out.mkdir(parents=True, exist_ok=True)

        def pack(package: str, scripts: str) -> Path:
            _write_documents(root, package, version)
            _write_control(root, SKELETON / scripts, version=version, architecture=architecture)
            file = out / f"{package}_{version}_{architecture}.deb"
            _run("dpkg-deb", "--root-owner-group", "-Zgzip", "--build", str(root), str(file))
            shutil.rmtree(root / "DEBIAN")
            return file

        for_gateways = pack("gossipsa", "control")
        _leave_out_gateway(root)
        return for_gateways, pack("gossipsa-client", "client-control")


def _leave_out_gateway(root: Path) -> None:
    """Remove what only gateways need: their systemd units, log rotation and configuration editor."""
    for directory in list((root / PRIVATE).glob("tomlkit*")):
        shutil.rmtree(directory)
    pins = root / DOCS / PINS.name
    pins.write_text(pins.read_text().replace(pin_of("tomlkit"), ""))
    shutil.rmtree(root / "etc/logrotate.d")
    for unit in (root / UNITS).iterdir():
        if unit.is_dir():
            shutil.rmtree(unit)
        elif unit.name != "gossipsa-client.service":
            unit.unlink()
    for name in (f"{DOCS}/copyright", f"{DOCS}/changelog.Debian.gz", f"{OVERRIDES}/gossipsa"):
        (root / name).unlink()


def _build_wheel(directory: Path) -> Path:
    # The wheel is built from a source distribution, so leftovers of earlier builds cannot get into it.
    with (REPOSITORY / "pyproject.toml").open() as lock:
        # setuptools assembles it in the checkout, where two builds would delete each other's files.
        fcntl.flock(lock, fcntl.LOCK_EX)
        _run(sys.executable, "-m", "build", "--outdir", str(directory), str(REPOSITORY))
    (wheel,) = directory.glob("gossipsa-*.whl")
    return wheel


def _pin() -> None:
    needed = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    with tempfile.TemporaryDirectory() as directory:
        download = (*_PIP, "download", "--dest", directory, "-c", str(REPOSITORY / "constraints.txt"))
        for python, machine in itertools.product(PYTHONS, ARCHITECTURES.values()):
            _run(*download, *_wheel_options(python, machine), *needed)
        write_pins(Path(directory).iterdir())


def _wheel_options(python: str, machine: str) -> list[str]:
    platforms = [f"--platform={each}_{machine}" for each in _WHEEL_PLATFORMS]
    return ["--only-binary=:all:", f"--python-version={python}", "--implementation=cp", *platforms]


def _install_python_packages(wheel: Path, target: Path, machine: str) -> None:
    # With gossipsa in the same run, pip fails if the pins lack one of its dependencies.
    own = f"{wheel.as_uri()} --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}"
    _install(PINS.read_text() + own, target, *_wheel_options(PYTHONS[0], machine))
    _add_later_pythons(target, machine)
    # The dependencies' scripts are not needed, and the package has its own /usr/bin/gossipsa.
    shutil.rmtree(target / "bin", ignore_errors=True)
    # This file records the temporary path of the wheel.
    for origin in target.glob("*.dist-info/direct_url.json"):
        origin.unlink()


def _add_later_pythons(target: Path, machine: str) -> None:
    """Add the other builds of each module that has the version of Python in its file name."""
    pattern = "*.cpython-*.so"
    pins = "".join(
        pin_of(each.name)
        for each in distributions(path=[str(target)])
        if any(file.match(pattern) for file in each.files or ())
    )
    for python in PYTHONS[1:]:
        with tempfile.TemporaryDirectory() as directory:
            _install(pins, Path(directory), "--no-deps", *_wheel_options(python, machine))
            for module in Path(directory).rglob(pattern):
                shutil.copyfile(module, target / module.relative_to(directory))


def _install(pins: str, target: Path, *options: str) -> None:
    with tempfile.NamedTemporaryFile("w") as file:
        print(pins, file=file, flush=True)
        _run(
            *_PIP,
            "install",
            "--no-compile",
            f"--target={target}",
            *options,
            "--require-hashes",
            "-r",
            file.name,
        )


def _strip_libraries(directory: Path, machine: str) -> None:
    """Remove debugging symbols from the compiled modules, as Debian policy asks."""
    libraries = sorted(directory.rglob("*.so"))
    for library in libraries:
        library.chmod(0o644)
    strip = f"{machine}-linux-gnu-strip"
    if shutil.which(strip) is None:
        binutils = f"binutils-{machine.replace('_', '-')}-linux-gnu"
        print(f"warning: the {machine} packages keep debugging symbols; install {binutils}", file=sys.stderr)
        return
    _run(strip, "--strip-unneeded", "--remove-section=.comment", *map(str, libraries))


def _place_files(root: Path) -> None:
    """Move the manual, the units and the other data files to Debian's locations."""
    docs = root / DOCS
    docs.parent.mkdir(parents=True)
    (root / PRIVATE / "share/doc/gossipsa").rename(docs)
    shutil.rmtree(root / PRIVATE / "share")
    shutil.copyfile(PINS, docs / PINS.name)
    units = root / UNITS
    units.mkdir(parents=True)
    for unit in (*docs.glob("examples/*.service"), *docs.glob("examples/*.socket")):
        unit.rename(units / unit.name)
    # The manual links to this one, so the example stays.
    shutil.copy(docs / "examples/addresses/gossipsa-addresses.service", units)
    for name in ("strongswan", "strongswan-starter"):
        (units / f"{name}.service.d").mkdir()
        shutil.copy(docs / "examples/gossipsa-drain.conf", units / f"{name}.service.d")
    shutil.copytree(SKELETON / "root", root, dirs_exist_ok=True)
    (root / "usr/bin/gossipsa").chmod(0o755)
    (root / "etc/gossipsa").mkdir(parents=True)
    _write_manual(root)


def _write_documents(root: Path, package: str, version: str) -> None:
    """Write the files that carry the package's name: copyright, changelog and lintian overrides."""
    docs = root / "usr/share/doc" / package
    docs.mkdir(exist_ok=True)
    (docs / "copyright").write_text(copyright_text(root, PRIVATE))
    (docs / "changelog.Debian.gz").write_bytes(gzip.compress(changelog(version).encode(), mtime=0))
    (root / OVERRIDES).mkdir(parents=True, exist_ok=True)
    shutil.copyfile(SKELETON / f"{package}.lintian-overrides", root / OVERRIDES / package)


def _write_manual(root: Path) -> None:
    for name, text in manual_pages().items():
        file = root / f"usr/share/man/man{name.rpartition('.')[2]}/{name}.gz"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(gzip.compress(text.encode(), mtime=0))
    for name, text in completions().items():
        file = root / name
        file.parent.mkdir(parents=True)
        file.write_text(text)


def _write_control(root: Path, scripts: Path, *, version: str, architecture: str) -> None:
    control = root / "DEBIAN"
    shutil.copytree(scripts, control)
    for script in ("postinst", "prerm", "postrm"):
        (control / script).chmod(0o755)
    installed_kib = sum(file.stat().st_size for file in root.rglob("*") if file.is_file()) // 1024
    major, minor = map(int, PYTHONS[-1].split("."))
    fields = (
        (control / "control")
        .read_text()
        .format(
            version=version,
            architecture=architecture,
            installed_kib=installed_kib,
            python=PYTHONS[0],
            next_python=f"{major}.{minor + 1}",
        )
    )
    (control / "control").write_text(
        re.sub(r"(?m)^Maintainer: .*", lambda _: f"Maintainer: {maintainer()}", fields)
    )
    sums = (
        f"{hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()}  {file.relative_to(root)}\n"
        for file in sorted((root / "usr").rglob("*"))
        if file.is_file()
    )
    (control / "md5sums").write_text("".join(sums))
    kept = sorted(file for file in (root / "etc").rglob("*") if file.is_file())
    if kept:
        (control / "conffiles").write_text("".join(f"/{file.relative_to(root)}\n" for file in kept))


def _own_architecture() -> str:
    return next((name for name, machine in ARCHITECTURES.items() if machine == platform.machine()), "amd64")


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}\n{done.stdout}{done.stderr}")


if __name__ == "__main__":
    main()
