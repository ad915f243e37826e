"""Debian's ordinary kernel, emulated by QEMU, for what user-mode Linux lacks: NAT with nftables.

The guest has no network device. Its root is the system's directory, shared read-only by 9p. While the guest
is busy, its clock follows the instructions that it executes, so a slow machine makes a job take longer
without changing it. Idle time is not skipped, because each 9p request would then last until the next timer.
"""

import shlex
from collections.abc import Sequence
from pathlib import Path

from tests.lab.debian_root import DebianRoot
from tests.lab.systems import System

WALL_TIME_FACTOR = 8
"""How much longer than its own clock a job may take."""
_MEMORY = "2G"
_PROCESSOR = "Westmere"
"""On newer models, Linux and libc copy memory with instructions that QEMU emulates byte by byte."""
_MODULES = ("xfrm_interface", "nf_conntrack_netlink", "nft_nat", "nft_ct", "nft_chain_nat")

_MAKE_INITRD = """set -eu
release=$(ls /usr/lib/modules)
mkdir -p initrd/new initrd/bin
for file in /usr/bin/busybox $(ldd /usr/bin/busybox | grep -o '/[^ ]*'); do
    mkdir -p "initrd$(dirname "$file")"
    cp -L "$file" "initrd$file"
done
echo '#!/usr/bin/busybox sh' > initrd/init
for module in $(modprobe -S "$release" -a --show-depends virtio_pci 9pnet_virtio 9p |
        awk '$1 == "insmod" && !seen[$2]++ {print $2}'); do
    name=$(basename "$module" .xz)
    xz -dcf "$module" > "initrd/$name"
    echo "busybox insmod /$name" >> initrd/init
done
cat >> initrd/init <<END
busybox mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose root /new
exec busybox switch_root /new $PWD/init
END
chmod +x initrd/init
(cd initrd && find . | busybox cpio -o -H newc 2>/dev/null) > initrd.cpio
ln -s "/boot/vmlinuz-$release" vmlinuz
"""


def with_qemu(system: System) -> System:
    """Return the same Debian release in a root that also has its ordinary kernel, QEMU and nftables."""
    root = DebianRoot(
        name=f"{system.name}-qemu",
        suite=system.suite,
        base=system.root or DebianRoot(name=system.name, suite=system.suite),
        packages=("nftables", "qemu-system-x86"),
        # The lab makes an initrd of its own.
        script="INITRD=No apt-get -q install -y --no-install-recommends linux-image-amd64",
    )
    return System(name=system.name, root=root)


def command(boot: Path, *, writable: Sequence[Path]) -> list[str]:
    """Return the command, for the system's root, that boots the guest and runs `boot`/init in it."""
    shares = [("root", Path("/"), "on"), *((f"kept{n}", path, "off") for n, path in enumerate(writable))]
    qemu = [
        *("qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=0", "-cpu", _PROCESSOR),
        *("-m", _MEMORY, "-nic", "none", "-nographic", "-no-reboot"),
        *("-kernel", "vmlinuz", "-initrd", "initrd.cpio"),
        *(
            "-append",
            "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests init_on_alloc=0 norandmaps",
        ),
    ]
    for tag, path, is_read_only in shares:
        options = f"mount_tag={tag},security_model=none,multidevs=remap,readonly={is_read_only}"
        qemu += ["-virtfs", f"local,path={str(path).replace(',', ',,')},{options}"]
    return ["env", "-C", str(boot), "sh", "-c", f"{_MAKE_INITRD}exec {shlex.join(qemu)}"]


def setup(scratch: Path, *, writable: Sequence[Path], modules: Sequence[str]) -> str:
    """Return the shell commands that prepare the guest for a job."""
    mounts = (
        f"mount -t 9p -o trans=virtio,msize=512000 kept{n} {shlex.quote(str(path))}"
        for n, path in enumerate(writable)
    )
    return "\n".join(
        (
            "export PATH=/usr/sbin:/usr/bin",
            "mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev",
            *mounts,
            f"mount -t tmpfs scratch {scratch}",
            f"modprobe -q -a {' '.join((*modules, *_MODULES))}",
            "echo 20000 > /proc/sys/net/core/netdev_max_backlog",
            "echo 33554432 > /proc/sys/net/core/rmem_max",
        )
    )
