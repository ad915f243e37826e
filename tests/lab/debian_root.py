"""Makes the root directory of another Debian release, and runs commands in it.

A root is made once, in a cache directory: by debootstrap, from the package source of this machine, with the
lab's packages. Its name has a digest of its recipe, so a change makes a new one. What a broken attempt left
is removed by the next.
"""

import contextlib
import dataclasses
import fcntl
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

CACHE_ENVIRONMENT_NAME = "GOSSIPSA_LAB_CACHE"
MIRROR_ENVIRONMENT_NAME = "GOSSIPSA_LAB_MIRROR"
PACKAGES = tuple(Path(__file__).with_name("packages.txt").read_text().split())

_SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_CERTIFICATES = "/etc/ssl/of-this-machine.crt"
_DIGEST_LENGTH = 12
_UNUSED_S = 14 * 86400
"""A root of another recipe is kept for so long: another branch may need it."""


class RootUnavailableError(Exception):
    """The root cannot be made; the text says why, and what would help."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class DebianRoot:
    """A Debian release with packages.

    Attributes:
        name: begins the name of its directory.
        suite: the release, as debootstrap names it.
        packages: what is installed beside the essentials.
        base: a root to copy and add to, which is faster than debootstrap.
        script: shell commands that run in the root after its packages are installed.
    """

    name: str
    suite: str
    packages: tuple[str, ...] = PACKAGES
    base: DebianRoot | None = None
    script: str = ""

    @property
    def path(self) -> Path:
        recipe = [self.suite, self.packages]
        recipe += filter(None, (self.base and self.base.path.name, self.script))
        digest = hashlib.sha256(json.dumps(recipe).encode()).hexdigest()[:_DIGEST_LENGTH]
        return cache() / f"{self.name}-{digest}"

    def why_unavailable(self) -> str | None:
        """Return what keeps this machine from making the root, or None."""
        if self.path.is_dir():
            return None
        if os.geteuid() != 0:
            return "needs root"
        if shutil.which("debootstrap") is None:
            return f"{self.name} is made by debootstrap: apt-get install debootstrap"
        if mirror() is None:
            return (
                f"{self.name} needs Debian's packages, and no package source of this machine ends in "
                f"/debian: add one to /etc/apt/sources.list.d, or name it in {MIRROR_ENVIRONMENT_NAME}"
            )
        return None

    def make(self) -> None:
        """Make the root if it is not there.

        Raises:
            RootUnavailableError: it cannot be made.
        """
        if self.path.is_dir():
            os.utime(self.path)
            return
        reason = self.why_unavailable()
        if reason is not None:
            raise RootUnavailableError(reason)
        if self.base is not None:
            self.base.make()
        cache().mkdir(parents=True, exist_ok=True)
        with locked(cache() / f"{self.name}.lock"):
            if not self.path.is_dir():
                self._remove_others()
                partial = self.path.with_suffix(".partial")
                try:
                    self._make(partial)
                    partial.rename(self.path)
                finally:
                    shutil.rmtree(partial, ignore_errors=True)

    def command(self, argv: Sequence[str], *, shared: Sequence[Path] = ()) -> list[str]:
        """Return the command that runs argv in the root, with these directories in their places.

        The mounts are its own, so that they end with it.
        """
        return _enter(self.path, argv, shared=shared)

    def _remove_others(self) -> None:
        # One star would take what belongs to a name that begins like this one.
        of_this_name = re.compile(rf"{re.escape(self.name)}-[0-9a-f]{{{_DIGEST_LENGTH}}}(\.partial)?")
        for other in filter(lambda path: of_this_name.fullmatch(path.name), cache().iterdir()):
            if other.suffix == ".partial" or time.time() - other.stat().st_mtime > _UNUSED_S:
                shutil.rmtree(other)

    def _make(self, partial: Path) -> None:
        log = cache() / f"{self.name}.log"
        print(f"making {self.name} in {self.path}, once, in about two minutes; log: {log}", flush=True)
        with log.open("wb") as output:

            def run(what: str, command: Sequence[str]) -> None:
                print(f"  {what}", flush=True)
                done = subprocess.run(
                    command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, check=False
                )
                if done.returncode != 0:
                    last = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
                    raise RootUnavailableError(f"{self.name}: {what} failed; {log} ends:\n{last}")

            def run_inside(what: str, *argv: str) -> None:
                run(what, _install_in(partial, argv))

            if self.base is None:
                source = mirror()
                assert source is not None
                bootstrap = ["debootstrap", "--variant=minbase", self.suite, str(partial), source]
                run("the base system", ["unshare", "--mount", *bootstrap])
            else:
                run("the base system", ["cp", "-a", str(self.base.path), str(partial)])
            # A service that a package would start belongs to no lab.
            no_services = partial / "usr/sbin/policy-rc.d"
            no_services.write_text("#!/bin/sh\nexit 101\n")
            no_services.chmod(0o755)
            (partial / "etc/dpkg/dpkg.cfg.d/lab").write_text("force-unsafe-io\n")
            (partial / "etc/apt/apt.conf.d/lab").write_text(f'Acquire::https::CaInfo "{_CERTIFICATES}";\n')
            _copy_network_files(partial)
            install = ["apt-get", "-q", "install", "-y", "--no-install-recommends", *self.packages]
            run_inside("its packages", *install)
            if self.script:
                run_inside("its set-up script", "sh", "-ec", self.script)
            run_inside("tidying up", "apt-get", "clean")


def _copy_network_files(root: Path) -> None:
    """Give a root what downloads need: names, and the certificates that this machine trusts.

    Copies: packages write to these places while they are installed, which must not reach the machine.
    """
    certificates = os.environ.get("SSL_CERT_FILE") or "/etc/ssl/certs/ca-certificates.crt"
    copies = {
        "/etc/resolv.conf": "etc/resolv.conf",
        "/etc/hosts": "etc/hosts",
        certificates: _CERTIFICATES[1:],
    }
    for source, target in copies.items():
        if Path(source).is_file():
            (root / target).unlink(missing_ok=True)
            (root / target).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, root / target)


def _install_in(root: Path, argv: Sequence[str]) -> list[str]:
    """Return the command that runs argv in a root that is being made.

    Packages run scripts there: nothing that belongs to the machine is mounted for them to change. Debootstrap
    has made the devices that they need.
    """
    mounts = [f"mount -t proc -o ro proc {shlex.quote(str(root / 'proc'))}"]
    return _chroot(
        root, ["env", "DEBIAN_FRONTEND=noninteractive", f"SSL_CERT_FILE={_CERTIFICATES}", *argv], mounts
    )


def _enter(root: Path, argv: Sequence[str], *, shared: Sequence[Path]) -> list[str]:
    mounts = [f"mount --rbind /{name} {shlex.quote(str(root / name))}" for name in ("dev", "proc", "sys")]
    for path in shared:
        source, target = shlex.quote(str(path)), shlex.quote(f"{root}{path}")
        mounts.append(f"mkdir -p {target} && mount --bind {source} {target}")
    return _chroot(root, argv, mounts)


def _chroot(root: Path, argv: Sequence[str], mounts: Sequence[str]) -> list[str]:
    """Mounts are made in a namespace of the command's own, in which /tmp is its own too."""
    quoted = shlex.quote(str(root))
    # What the lab has loaded into every process is not there.
    enter = f'exec env -u LD_PRELOAD chroot {quoted} env PATH={_SEARCH_PATH} "$@"'
    script = " && ".join([f"mount -t tmpfs tmp {quoted}/tmp", *mounts, enter])
    return ["unshare", "--mount", "sh", "-c", script, "sh", *argv]


def cache() -> Path:
    """Return the directory of all roots."""
    chosen = os.environ.get(CACHE_ENVIRONMENT_NAME)
    if chosen:
        return Path(chosen).resolve()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").resolve() / "gossipsa-lab"


def mirror() -> str | None:
    """Return the source of Debian's packages: the one that is named, else the machine's own."""
    chosen = os.environ.get(MIRROR_ENVIRONMENT_NAME)
    if chosen or shutil.which("apt-get") is None:
        return chosen
    ask = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages"]
    listed = subprocess.run(ask, capture_output=True, text=True, check=False).stdout.split()
    uris = (uri for each in listed for uri in _resolved(each))
    return next((uri for uri in uris if uri.rstrip("/").endswith("/debian")), None)


def _resolved(uri: str) -> list[str]:
    """Return the mirrors behind a package source. Debian's cloud images list theirs in a file."""
    scheme, _, path = uri.partition(":")
    return re.findall(r"(?m)^\w\S*", Path(path).read_text()) if scheme == "mirror+file" else [uri]


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold a lock that processes share by a file."""
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
