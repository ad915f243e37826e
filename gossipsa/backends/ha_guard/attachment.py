"""Attaches the guard's programs to the root cgroup, and checks whether they are still attached.

No process holds the programs, so they stay until they are detached or the host reboots. In a container the
root cgroup is the container's own.
"""

import errno
import fcntl
import json
import os
import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.ha_guard import bpf
from gossipsa.backends.ha_guard.bpf import Hook
from gossipsa.backends.ha_guard.programs import bind_filter, packet_filter
from gossipsa.config_files.input_files import file_bytes, path_exists
from gossipsa.errors import KernelError

RECORD = Path("/run/gossipsa-ha-guard.json")
"""The IDs of the attached programs. Reading a program's name needs CAP_SYS_ADMIN, which the daemon lacks."""
_NAME = "gossipsa_ha"
_CGROUP_ROOTS = (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified"))
_SO_NETNS_COOKIE = 71


class Record(NamedTuple):
    """What `attach` attached."""

    uids: list[int]
    program_ids: list[int]
    """In the order of `Hook`."""


def attach(port: int, uids: Collection[int]) -> None:
    """Reserve a UDP port for these users. An earlier guard is replaced without a gap. Raises KernelError."""
    packets = packet_filter(port, uids)
    binds = bind_filter(port, uids, network_cookie=_network_cookie())
    try:
        with _locked(), _root_cgroup() as cgroup:
            ids = []
            for hook in Hook:
                code = packets if hook in (Hook.INGRESS, Hook.EGRESS) else binds
                with bpf.loaded(code, hook, name=_NAME) as program:
                    bpf.attach(cgroup, program, hook)
                    ids.append(bpf.info(program).id)
            _write(Record(sorted(uids), ids))
            _detach_all(cgroup, kept=ids)
    except OSError as error:
        raise KernelError(
            f"cannot attach the guard for UDP port {port}: {error.strerror}. It needs root, cgroup v2 and a "
            "kernel with CONFIG_CGROUP_BPF, and does not work in an unprivileged container. Without it, "
            "allow no untrusted local users on this host (docs/security.md)",
            errno=error.errno or errno.EIO,
        ) from None


def detach() -> None:
    """Remove the guard if it is attached. Raises KernelError."""
    try:
        with _locked(), _root_cgroup() as cgroup:
            _detach_all(cgroup, kept=())
            RECORD.unlink(missing_ok=True)
    except OSError as error:
        raise KernelError(
            f"cannot detach the guard: {error.strerror}. Run this as root", errno=error.errno or errno.EIO
        ) from None


def read_record() -> Record | None:
    """Return what was attached since boot, or None if nothing was. Raises OSError."""
    try:
        return Record(**json.loads(file_bytes(RECORD)))
    except FileNotFoundError:
        return None
    except ValueError, TypeError:
        raise OSError(errno.EINVAL, f"{RECORD} is damaged") from None


def is_attached(record: Record) -> bool:
    """Ask the kernel whether all recorded programs are attached. Needs CAP_NET_ADMIN. Raises OSError."""
    with _root_cgroup() as cgroup:
        ids = dict(zip(Hook, record.program_ids, strict=False))
        return all(ids.get(hook) in bpf.attached(cgroup, hook) for hook in Hook)


def _write(record: Record) -> None:
    temporary = RECORD.with_suffix(".new")
    temporary.write_text(json.dumps(record._asdict()))
    temporary.chmod(0o644)
    temporary.replace(RECORD)


def _detach_all(cgroup: int, *, kept: Collection[int]) -> None:
    for hook in Hook:
        for program_id in bpf.attached(cgroup, hook):
            # Other software may unload its program meanwhile.
            with suppress(FileNotFoundError), bpf.opened(program_id) as program:
                if program_id not in kept and bpf.info(program).name == _NAME:
                    bpf.detach(cgroup, program, hook)


@contextmanager
def _locked() -> Iterator[None]:
    """Serialise changes: two concurrent runs would each detach the other's programs."""
    lock = os.open(RECORD.with_suffix(".lock"), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


@contextmanager
def _root_cgroup() -> Iterator[int]:
    root = next((each for each in _CGROUP_ROOTS if path_exists(each / "cgroup.controllers")), None)
    if root is None:
        raise OSError(errno.ENOENT, f"cgroup v2 is not mounted at {_CGROUP_ROOTS[0]}")
    cgroup = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield cgroup
    finally:
        os.close(cgroup)


def _network_cookie() -> int | None:
    """Return the kernel's ID of this network namespace, or None before Linux 5.14."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            return int(struct.unpack("=Q", probe.getsockopt(socket.SOL_SOCKET, _SO_NETNS_COOKIE, 8))[0])
        except OSError:
            return None
