"""Builds the Debian packages of this checkout, `gossipsa` for gateways and `gossipsa-client` for clients:

    python packaging/debian_package.py [--architecture arm64] [--out DIRECTORY]

The packages bundle Python and its libraries in /usr/lib/gossipsa, so one package serves all releases of
Debian and Ubuntu. No machine code is compiled here, so any of them can build `--architecture all`.

DEBFULLNAME and DEBEMAIL set the maintainer.
"""

import argparse
import fcntl
import gzip
import hashlib
import os
import platform
import re
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

import interpreter
from bundled import PINS, pin_of, revision, write_pins
from debian_documents import changelog, copyright_text, maintainer
from manual_pages import completions, manual_pages
from runtime import PIP, PRIVATE, install_gossipsa, install_runtime, run, wheel_options

from gossipsa import __version__

REPOSITORY = Path(__file__).resolve().parents[1]
SKELETON = Path(__file__).with_name("debian")
DOCS = "usr/share/doc/gossipsa"
OVERRIDES = "usr/share/lintian/overrides"
UNITS = "usr/lib/systemd/system"
ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Debian's name of each architecture, and the name that wheels and binutils use."""
ALL = "all"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python packaging/debian_package.py")
    parser.add_argument(
        "--architecture",
        choices=[*ARCHITECTURES, ALL],
        default=_own_architecture(),
        help="default: %(default)s",
    )
    parser.add_argument("--out", type=Path, default=REPOSITORY / "out")
    parser.add_argument("--wheel", type=Path, help="package this wheel instead of building one")
    parser.add_argument("--release", action="store_true", help="compress with xz, which is small but slow")
    parser.add_argument(
        "--cache", type=Path, help="keep the interpreter and the libraries here for the next build"
    )
    parser.add_argument("--pin", action="store_true", help="only regenerate bundled.txt from constraints.txt")
    parser.add_argument("--pin-python", action="store_true", help="also upgrade interpreter.txt")
    options = parser.parse_args()
    if options.pin_python:
        interpreter.PINS.write_text(interpreter.latest_pins())
    if options.pin or options.pin_python:
        _pin()
        return
    os.umask(0o022)
    architectures = ARCHITECTURES if options.architecture == ALL else [options.architecture]
    with tempfile.TemporaryDirectory() as directory:
        wheel = options.wheel.resolve() if options.wheel else _build_wheel(Path(directory))
        for architecture in architectures:
            files = build(
                wheel,
                architecture,
                options.out,
                cache=options.cache or Path(directory),
                is_release=options.release,
            )
            print(*files, sep="\n", flush=True)


def build(wheel: Path, architecture: str, out: Path, *, cache: Path, is_release: bool) -> tuple[Path, ...]:
    """Build the packages for one architecture, and return their paths."""
    version = f"{__version__}-{revision()}"
    machine = ARCHITECTURES[architecture]
    compression = ("-Zxz",) if is_release else ("-Zzstd", "-z3")
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory, "root")
        install_runtime(root, machine, cache)
        install_gossipsa(root, wheel, machine)
        _place_files(root)
        out.mkdir(parents=True, exist_ok=True)

        def pack(package: str, scripts: str) -> Path:
            _write_documents(root, package, version)
            _write_control(root, SKELETON / scripts, version=version, architecture=architecture)
            file = out / f"{package}_{version}_{architecture}.deb"
            run("dpkg-deb", "--root-owner-group", *compression, "--build", str(root), str(file))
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
        run(sys.executable, "-m", "build", "--outdir", str(directory), str(REPOSITORY))
    (wheel,) = directory.glob("gossipsa-*.whl")
    return wheel


def _pin() -> None:
    needed = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    with tempfile.TemporaryDirectory() as directory:
        download = (*PIP, "download", "--dest", directory, "-c", str(REPOSITORY / "constraints.txt"))
        for machine in ARCHITECTURES.values():
            run(*download, *wheel_options(machine), *needed)
        write_pins(Path(directory).iterdir(), interpreter.PINS.read_bytes())


def _place_files(root: Path) -> None:
    """Move the manual, the units and the other data files to Debian's locations."""
    docs = root / DOCS
    docs.parent.mkdir(parents=True)
    (root / PRIVATE / "share/doc/gossipsa").rename(docs)
    shutil.rmtree(root / PRIVATE / "share")
    for pins in (PINS, interpreter.PINS):
        shutil.copyfile(pins, docs / pins.name)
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
    for program in (root / "usr/bin").iterdir():
        program.chmod(0o755)
    (root / "etc/gossipsa").mkdir(parents=True)
    _write_manual(root)


def _write_documents(root: Path, package: str, version: str) -> None:
    """Write the files that carry the package's name: copyright, changelog and lintian overrides."""
    docs = root / "usr/share/doc" / package
    docs.mkdir(exist_ok=True)
    (docs / "copyright").write_text(copyright_text(root))
    (docs / "changelog.Debian.gz").write_bytes(gzip.compress(changelog(version).encode(), 9, mtime=0))
    (root / OVERRIDES).mkdir(parents=True, exist_ok=True)
    shutil.copyfile(SKELETON / f"{package}.lintian-overrides", root / OVERRIDES / package)


def _write_manual(root: Path) -> None:
    for name, text in manual_pages().items():
        file = root / f"usr/share/man/man{name.rpartition('.')[2]}/{name}.gz"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(gzip.compress(text.encode(), 9, mtime=0))
    for name, text in completions().items():
        file = root / name
        file.parent.mkdir(parents=True)
        file.write_text(text)


def _write_control(root: Path, scripts: Path, *, version: str, architecture: str) -> None:
    control = root / "DEBIAN"
    shutil.copytree(scripts, control)
    for script in control.glob("p*"):
        script.chmod(0o755)
    installed_kib = sum(file.stat().st_size for file in root.rglob("*") if file.is_file()) // 1024
    fields = (
        (control / "control")
        .read_text()
        .format(version=version, architecture=architecture, installed_kib=installed_kib)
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


if __name__ == "__main__":
    main()
