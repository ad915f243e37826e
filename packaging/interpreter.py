"""Installs the CPython of conda-forge that interpreter.txt pins. As a program, it takes the directory.

This runs before that Python is available, so it must work on the system's.
"""

import asyncio
import os
import platform
import sys
from pathlib import Path

import rattler

PINS = Path(__file__).with_name("interpreter.txt")
VERSION = (PINS.parents[1] / ".python-version").read_text().strip()
_HEADER = "# CPython and its libraries. `make pins` upgrades them.\n"
_CHANNEL = rattler.Channel("conda-forge").base_url
_SUBDIRS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
_OLDEST_HOST = {"__glibc": "2.34", "__unix": "0"}


def install(prefix: Path, machine: str, *, final_prefix: str | None = None) -> None:
    """Download the pinned files, check their hashes, and install them.

    Args:
        machine: the processor, as `uname -m` names it.
        final_prefix: the directory on the host that will run it, if that is not `prefix`.
    """
    rows = [line.split() for line in PINS.read_text().removeprefix(_HEADER).splitlines()]
    asyncio.run(
        rattler.install(
            [_record(path, digest) for row_machine, path, digest in rows if row_machine == machine],
            prefix,
            platform=rattler.Subdir(_SUBDIRS[machine]),
            alternative_target_prefix=final_prefix,
            show_progress=False,
        )
    )


def _record(path: str, digest: str) -> rattler.RepoDataRecord:
    subdir, file = path.split("/")
    name, version, build = file.removesuffix(".conda").rsplit("-", 2)
    package = rattler.PackageRecord(
        name, version, rattler.BuildString(build), 0, subdir, sha256=bytes.fromhex(digest)
    )
    return rattler.RepoDataRecord(package, file, _CHANNEL + path, _CHANNEL)


def latest_pins() -> str:
    """The text of interpreter.txt for the latest builds."""
    wanted = [f"python {VERSION}.* *_cp{VERSION.replace('.', '')}"]
    host = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0")
        )
        for name, version in _OLDEST_HOST.items()
    ]
    lines = [
        f"{machine} {each.subdir}/{each.file_name} {each.sha256.hex()}\n"
        for machine, subdir in _SUBDIRS.items()
        for each in asyncio.run(
            rattler.solve([_CHANNEL], wanted, platforms=[subdir, "noarch"], virtual_packages=host)
        )
    ]
    return _HEADER + "".join(sorted(lines))


if __name__ == "__main__":
    if sys.platform != "linux" or platform.machine() not in _SUBDIRS:
        sys.exit(f"The pinned Python is for Linux on amd64 and arm64. Install Python {VERSION} yourself.")
    install(Path(sys.argv[1]).resolve(), platform.machine())
    # A thread of rattler can abort the process if the interpreter shuts down so soon.
    os._exit(0)
