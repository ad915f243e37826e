"""Starts Python programs in namespaces as forks of this process, which has imported what they need.

Under user-mode Linux an interpreter takes four seconds to import the daemon. Apart from that a fork is what
`ip netns exec NAMESPACE python -m MODULE` starts.
"""

import ctypes
import gc
import importlib
import os
import random
import runpy
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from gossipsa.daemon.process.lazy_imports import resolve_lazy_imports

_DAEMON = ("gossipsa.cli.system.running", "gossipsa.cli.commands", "gossipsa.daemon.main")
_LIBC = ctypes.CDLL(None, use_errno=True)
_MS_REC, _MS_SLAVE = 0x4000, 1 << 19
_MNT_DETACH = 2
_PROT_READ, _PROT_WRITE, _PROT_EXEC = 1, 2, 4
_RIGHTS = {"r": _PROT_READ, "w": _PROT_WRITE, "x": _PROT_EXEC}
_MADV_POPULATE_READ, _MADV_POPULATE_WRITE = 22, 23
_FIRST_PASSED = 3


class Fork:
    """A running program, with the methods of `subprocess.Popen` that the lab uses."""

    def __init__(self, pid: int, name: str) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._name = name

    def poll(self) -> int | None:
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Raises subprocess.TimeoutExpired."""
        if timeout is None and self.returncode is None:
            self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        ends_at = time.monotonic() + (timeout or 0)
        while (status := self.poll()) is None:
            if time.monotonic() > ends_at:
                raise subprocess.TimeoutExpired(self._name, timeout or 0)
            time.sleep(0.05)
        return status

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def import_daemon() -> None:
    for name in _DAEMON:
        importlib.import_module(name)
    resolve_lazy_imports()


def is_other_release(module: str) -> bool:
    """Tell whether the working directory has another release of a module than this process has imported."""
    return Path(module).is_dir() and not Path.cwd().samefile(Path(__file__).parents[2])


def fork_module(
    namespace: str,
    module: str,
    arguments: Sequence[str],
    *,
    environment: Mapping[str, str] | None = None,
    output: Path | None = None,
    errors: Path | None = None,
    passed: int | None = None,
) -> Fork:
    """Start `python -m MODULE` in a namespace and return at once.

    Args:
        environment: in place of this process's.
        output, errors: files to which its output is added; errors go there too, unless they have their own.
        passed: a descriptor that it gets as its third, by the protocol of sd_listen_fds(3).
    """
    if module == "gossipsa":
        import_daemon()
    sys.stdout.flush()
    sys.stderr.flush()
    # In the child, a collected file would close a descriptor that has been reused. In the parent, a full
    # collection would fault on every shared page, and stop the scenario's threads for seconds.
    gc.freeze()
    pid = os.fork()
    if pid:
        return Fork(pid, f"python -m {module}")
    status = 1
    try:
        _enter(namespace)
        _redirect(output, errors, passed)
        if environment is not None:
            os.environ.clear()
            os.environ.update(environment)
        if passed is not None:
            os.environ.update(LISTEN_FDS="1", LISTEN_PID=str(os.getpid()))
        if is_other_release(module):
            os.execv(sys.executable, [sys.executable, "-m", module, *arguments])
        if passed is not None:
            _map_all_pages()
        random.seed()
        sys.argv = [module, *arguments]
        sys.orig_argv = [sys.executable, "-m", module, *arguments]
        runpy.run_module(module, run_name="__main__", alter_sys=True)
        status = 0
    except SystemExit as ended:
        if isinstance(ended.code, str):
            print(ended.code, file=sys.stderr)
        else:
            status = ended.code or 0
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def _enter(namespace: str) -> None:
    """As `ip netns exec` does."""
    descriptor = os.open(f"/run/netns/{namespace}", os.O_RDONLY)
    os.setns(descriptor, os.CLONE_NEWNET)
    os.unshare(os.CLONE_NEWNS)
    check(_LIBC.mount(b"", b"/", b"none", _MS_SLAVE | _MS_REC, None))
    _LIBC.umount2(b"/sys", _MNT_DETACH)
    check(_LIBC.mount(namespace.encode(), b"/sys", b"sysfs", 0, None))


def _map_all_pages() -> None:
    """Have all memory now that would come page by page: copies of what a fork shares, and programs.

    Under user-mode Linux each page takes a tenth of a millisecond, a hundred times longer than elsewhere. A
    daemon that takes clients over would spend a third of its time on that.
    """
    for line in Path("/proc/self/maps").read_text().splitlines():
        area, permissions, *_ = line.split()
        if permissions[3] != "p" or ("[" in line and "[heap]" not in line):
            continue
        begin, end = (int(each, 16) for each in area.split("-"))
        rights = sum(right for letter, right in _RIGHTS.items() if letter in permissions)
        populate = _MADV_POPULATE_WRITE if "w" in permissions else _MADV_POPULATE_READ
        where = ctypes.c_void_p(begin), ctypes.c_size_t(end - begin)
        if _LIBC.madvise(*where, populate) == 0:
            # What is there is only mapped by user-mode Linux when it is touched, or when its rights change.
            _LIBC.mprotect(*where, rights | _PROT_EXEC if "w" in permissions else rights | _PROT_WRITE)
            _LIBC.mprotect(*where, rights)


def _redirect(output: Path | None, errors: Path | None, passed: int | None) -> None:
    """Leave nothing open that is this process's own business."""
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    for path, descriptors in ((output, (1, 2)), (errors, (2,))):
        if path is not None:
            opened = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
            for descriptor in descriptors:
                os.dup2(opened, descriptor)
    first = _FIRST_PASSED
    if passed is not None:
        os.dup2(passed, first)
        first += 1
    # A Python that was built without close_range(2) makes one system call for each number.
    os.closerange(first, max(map(int, os.listdir("/proc/self/fd"))) + 1)
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)


def check(result: int) -> None:
    """Raise OSError if a call of libc has failed."""
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
