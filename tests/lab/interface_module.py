"""Kernel modules that Debian's user-mode Linux lacks: XFRM interfaces, and nftables for IPv4 and IPv6.

Each is made from Debian's sources of the same kernel, once, in the lab's cache: that loads 140 MB and
takes half a minute. With sources of the next release it does not work.
"""

import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from tests.lab.debian_root import cache, locked, mirror
from tests.lab.systems import System

MODULE = "xfrm_interface.ko"
_MAKE = """set -eu
. /etc/os-release
# A kernel may have been built from sources of a security update.
for archive in "$mirror $VERSION_CODENAME" "$mirror-security $VERSION_CODENAME-security"; do
    echo "deb $archive main"
done > archives
mkdir -p lists/partial cache/archives/partial
apt="-q -o Dir::Etc::sourcelist=$PWD/archives -o Dir::Etc::sourceparts=-"
apt="$apt -o Dir::State::Lists=$PWD/lists -o Dir::Cache=$PWD/cache"
apt-get $apt update || echo "not every archive is there"
version=$(apt-cache $apt madison "$package" | tr -d ' ' | cut -d '|' -f 2 | grep "^$release-" | head -n 1)
apt-get $apt download "$package=$version"
dpkg-deb --fsys-tarfile ./*.deb | tar xO "./usr/src/$package.tar.xz" |
    tar xJ --strip-components=1 \\
        --exclude='*/drivers/*.[ch]' --exclude='*/fs/*.[ch]' --exclude='*/sound/*.[ch]'
linux.uml --showconfig > .config
scripts/config $options
export ARCH=um KBUILD_MODPOST_WARN=1
make -s -j2 olddefconfig
make -s -j2 modules_prepare
make -s -j2 M="$(dirname "$module")" "$(basename "$module")"
"""
"""Of drivers and file systems only the configuration is needed."""


class Module(NamedTuple):
    name: str
    path: str
    """In the kernel's source tree."""
    options: str
    """For the kernel's scripts/config."""


XFRM_INTERFACE = Module("xfrm-interface", f"net/xfrm/{MODULE}", "--module XFRM_INTERFACE")
NFTABLES = Module("nftables", "net/netfilter/nf_tables.ko", "--enable NF_TABLES_INET")


class ModuleUnavailableError(Exception):
    """It cannot be made; the text says why."""


def interface_module(system: System, release: str, module: Module = XFRM_INTERFACE) -> Path:
    """Return the module for a system's user-mode Linux, made if it is not there.

    Args:
        release: of the kernel, as `uname -r` names it.

    Raises:
        ModuleUnavailableError: it cannot be made.
    """
    made = cache() / f"{module.name}-{system.name}-{release}.ko"
    if made.is_file():
        return made
    cache().mkdir(parents=True, exist_ok=True)
    with locked(made.with_suffix(".lock")):
        if not made.is_file():
            _make(system, release, module, made)
    return made


def _make(system: System, release: str, module: Module, made: Path) -> None:
    log = made.with_suffix(".log")
    print(f"making the module {module.name} for {system.name}, once; log: {log}", flush=True)
    sources = made.with_suffix(".sources")
    # A broken attempt may have left some.
    shutil.rmtree(sources, ignore_errors=True)
    sources.mkdir()
    try:
        package = f"linux-source-{release.rpartition('.')[0]}"
        settings = [f"package={package}", f"release={release}", f"mirror={(mirror() or '').rstrip('/')}"]
        settings += [f"module={module.path}", f"options={module.options}"]
        build = ["env", "-C", str(sources), *settings, "sh", "-c", _MAKE]
        with log.open("wb") as output:
            done = subprocess.run(
                system.command(build, shared=[sources]),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                check=False,
            )
        if done.returncode != 0:
            last = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
            raise ModuleUnavailableError(f"no module {module.name}; {log} ends:\n{last}")
        (sources / module.path).rename(made)
    finally:
        shutil.rmtree(sources, ignore_errors=True)
