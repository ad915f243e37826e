"""Kernel modules that Debian's user-mode Linux lacks: XFRM interfaces, and nftables with `dup` and `fib`.

They are built once, from the source package of exactly that kernel. Debian keeps it for as long as a package
names it in Built-Using. The build downloads 150 MB and takes about two minutes.
"""

import os
import shutil
import subprocess
import time
import zlib
from pathlib import Path

from tests.lab.build_cache import copy_built
from tests.lab.debian_root import cache, mirror
from tests.lab.systems import System

XFRM_INTERFACE = "xfrm_interface.ko"
NFTABLES = (
    *("net/netfilter/nf_tables.ko", "net/netfilter/nft_fib.ko"),
    *("net/ipv4/netfilter/nft_fib_ipv4.ko", "net/ipv4/netfilter/nft_dup_ipv4.ko"),
)
"""Their paths in the kernel's source tree, in the order in which they are loaded."""
_RETRY_S = 3600
"""Without a pause after a failed build, every job would begin with another attempt."""
_MAKE = f"""set -eu
# A kernel may have been built from sources of a security update.
for archive in "$mirror $suite" "$mirror-security $suite-security"; do
    echo "deb-src $archive main"
done > archives
mkdir -p lists/partial cache/archives/partial
apt="-q -o Dir::Etc::sourcelist=$PWD/archives -o Dir::Etc::sourceparts=- -o Acquire::Retries=3"
apt="$apt -o Dir::State::Lists=$PWD/lists -o Dir::Cache=$PWD/cache"
apt-get $apt update || echo "not every archive is there"
version=$(dpkg-query -W -f '${{Built-Using}}' user-mode-linux | sed 's/.*linux (= \\([^)]*\\)).*/\\1/')
apt-get $apt source --download-only --only-source "linux=$version"
# Of drivers and file systems only the configuration is needed, so their patches find no file.
tar xJf ./*.orig.tar.xz --strip-components=1 \\
    --exclude='*/drivers/*.[ch]' --exclude='*/fs/*.[ch]' --exclude='*/sound/*.[ch]' --exclude='*/dts/*'
tar xJf ./*.debian.tar.xz
for name in $(grep -v '^#' debian/patches/series); do
    patch -p1 --force --silent < "debian/patches/$name" || [ $? = 1 ]
done
linux.uml --showconfig > .config
scripts/config --module XFRM_INTERFACE --enable NF_TABLES_INET --enable NF_TABLES_NETDEV
scripts/config --module NFT_FIB_IPV4 --module NFT_DUP_IPV4
export ARCH=um KBUILD_MODPOST_WARN=1
make -s -j2 olddefconfig
make -s -j2 modules_prepare
for module in net/xfrm/{XFRM_INTERFACE} {" ".join(NFTABLES)}; do
    make -s -j2 KCFLAGS=-g0 M="$(dirname "$module")" "$(basename "$module")"
    cp "$module" ..
done
"""


class ModuleUnavailableError(Exception):
    """They cannot be built; the text says why."""


def copy_modules(system: System, target: Path) -> None:
    """Put the modules for a system's user-mode Linux into a directory. Raises ModuleUnavailableError."""
    (release,) = os.listdir((system.root.path if system.root else Path("/")) / "usr/lib/uml/modules")
    key = f"{release}-{zlib.crc32(_MAKE.encode()):08x}"
    copy_built(f"modules-{system.name}", lambda: key, lambda made: _build(system, made), target)


def _build(system: System, made: Path) -> None:
    log, failed = (cache() / f"modules-{system.name}.{each}" for each in ("log", "failed"))
    if not failed.exists() or time.time() - failed.stat().st_mtime > _RETRY_S:
        print(f"building kernel modules for {system.name}, once; log: {log}", flush=True)
        (sources := made / "sources").mkdir()
        settings = [f"suite={system.suite}", f"mirror={(mirror() or '').rstrip('/')}"]
        build = system.command(["env", "-C", str(sources), *settings, "sh", "-c", _MAKE], shared=[made])
        with log.open("wb") as output:
            status = subprocess.call(build, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        shutil.rmtree(sources)
        if status == 0:
            return
        log.rename(failed)
    raise ModuleUnavailableError(f"its modules did not build; read {failed}, and delete it to try again")
