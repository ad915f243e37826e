"""The packages' private directory: the pinned CPython, the pinned libraries, and gossipsa."""

import fcntl
import hashlib
import json
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import interpreter
from bundled import PINS

PRIVATE = "usr/lib/gossipsa"
HOME = f"{PRIVATE}/python"
PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet")
_WHEEL_PLATFORMS = ("manylinux2014", "manylinux_2_28", "manylinux_2_34")
"""The platform tags of the wheels that the libc of every system can run."""
_STANDARD_LIBRARY = f"lib/python{interpreter.VERSION}"
_SHARED_LIBRARIES = {
    "bzip2": ["libbz2.so.1.0"],
    "libexpat": ["libexpat.so.1"],
    "libffi": ["libffi.so.8"],
    "liblzma": ["liblzma.so.5"],
    "libmpdec": ["libmpdec.so.4"],
    "libzlib": ["libz.so.1"],
    "openssl": ["libcrypto.so.3", "libssl.so.3"],
    "zstd": ["libzstd.so.1"],
}
"""By conda package. libc, libgcc_s and libsqlite3 come from the host: on arm64, conda's SQLite needs ICU."""
_LEFT_OUT = shutil.ignore_patterns(
    *(
        "__pycache__",
        "site-packages",
        "config-3.*",
        "fetch_macholib*",
        "test",
        "_test*",
        "_ctypes_test*",
        "_xxtest*",
        "xx*",
    ),
    *(
        "idlelib",
        "tkinter",
        "_tkinter*",
        "turtle*",
        "pydoc_data",
        "curses",
        "_curses*",
        "readline*",
        "_uuid*",
    ),
)
"""Tests, and what needs a screen or a terminal. `uuid` works without its extension."""
_IMPORT_ALL = """
import importlib, pathlib, pkgutil, sysconfig, gossipsa
extensions = pkgutil.iter_modules([str(pathlib.Path(sysconfig.get_path("stdlib"), "lib-dynload"))])
for module in (*extensions, *pkgutil.walk_packages(gossipsa.__path__, "gossipsa.")):
    if module.name != "gossipsa.__main__":
        importlib.import_module(module.name)
"""


def install_runtime(root: Path, machine: str, cache: Path) -> None:
    """Put the interpreter and the libraries below `root`. They are built once, and kept in `cache`."""
    sources = (Path(__file__), Path(interpreter.__file__), interpreter.PINS, PINS)
    kept = cache / f"{machine}-{hashlib.sha256(b''.join(map(Path.read_bytes, sources))).hexdigest()[:20]}"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not kept.exists():
            with tempfile.TemporaryDirectory(dir=cache) as directory:
                _build_runtime(Path(directory, "root"), machine)
                Path(directory, "root").rename(kept)
    shutil.copytree(kept, root, symlinks=True, dirs_exist_ok=True)


def install_gossipsa(root: Path, wheel: Path, machine: str) -> None:
    """Add gossipsa to the runtime. If this machine can run the result, import every module with it."""
    _install(root / PRIVATE, machine, "--no-deps", str(wheel))
    _compile(root, f"{PRIVATE}/gossipsa")
    if machine == platform.machine():
        run(str(root / HOME / "bin/python3"), "-I", "-B", "-c", _IMPORT_ALL)


def wheel_options(machine: str) -> list[str]:
    """The options with which pip chooses wheels for the pinned interpreter on that processor."""
    platforms = [f"--platform={each}_{machine}" for each in _WHEEL_PLATFORMS]
    return [
        "--only-binary=:all:",
        f"--python-version={interpreter.VERSION}",
        "--implementation=cp",
        *platforms,
    ]


def _build_runtime(root: Path, machine: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        interpreter.install(Path(directory), machine, final_prefix=f"/{HOME}")
        _copy_interpreter(Path(directory), root / HOME)
    _install(root / PRIVATE, machine, "--require-hashes", "-r", str(PINS))
    _strip(root, machine)
    _compile(root, PRIVATE)


def _copy_interpreter(prefix: Path, home: Path) -> None:
    (home / "bin").mkdir(parents=True)
    shutil.copy(prefix / f"bin/python{interpreter.VERSION}", home / "bin/python3")
    (home / "bin/python3").chmod(0o755)
    shutil.copytree(
        prefix / _STANDARD_LIBRARY, home / _STANDARD_LIBRARY, ignore=_LEFT_OUT, copy_function=shutil.copyfile
    )
    # pip needs the headers to build a library for a program's virtual environment.
    headers = f"include/python{interpreter.VERSION}"
    shutil.copytree(prefix / headers, home / headers, copy_function=shutil.copyfile)
    (home / _STANDARD_LIBRARY / "site-packages").mkdir()
    (home / _STANDARD_LIBRARY / "site-packages/gossipsa.pth").write_text("../../../..\n")
    for package, libraries in {"python": [], **_SHARED_LIBRARIES}.items():
        for library in libraries:
            shutil.copyfile(prefix / "lib" / library, home / "lib" / library)
        (file,) = prefix.glob(f"conda-meta/{package}-[0-9]*.json")
        record = json.loads(file.read_text())
        licenses = Path(record["extracted_package_dir"], "info/licenses")
        shutil.copytree(
            licenses, home / f"licenses/{package}-{record['version']}", copy_function=shutil.copyfile
        )
    # The host's package manager keeps these up to date.
    for link, target in (("ssl/certs", "/etc/ssl/certs"), ("share/zoneinfo", "../../../../share/zoneinfo")):
        (home / link).parent.mkdir()
        (home / link).symlink_to(target)


def _install(target: Path, machine: str, *requirements: str) -> None:
    run(*PIP, "install", "--no-compile", f"--target={target}", *wheel_options(machine), *requirements)
    # The libraries' scripts are not needed, and the package has its own /usr/bin/gossipsa.
    shutil.rmtree(target / "bin", ignore_errors=True)
    # This file records the temporary path of the wheel.
    for origin in target.glob("*.dist-info/direct_url.json"):
        origin.unlink()


def _strip(root: Path, machine: str) -> None:
    """Remove debugging symbols, as Debian policy asks. They are half of the interpreter's size."""
    libraries = [*root.rglob("*.so"), *root.glob(f"{HOME}/lib/*.so.*")]
    for library in libraries:
        library.chmod(0o644)
    strip = f"{machine}-linux-gnu-strip"
    if shutil.which(strip) is None:
        sys.exit(f"{strip} is missing. Install binutils-{machine.replace('_', '-')}-linux-gnu")
    files = map(str, (*libraries, root / HOME / "bin/python3"))
    run(strip, "--strip-unneeded", "--remove-section=.comment", *files)


def _compile(root: Path, directory: str) -> None:
    """Bytecode is the same on all processors. It has a hash of its source, since dpkg changes file times."""
    options = ("-q", "--invalidation-mode=checked-hash", "-s", str(root), "-p", "/")
    run(sys.executable, "-m", "compileall", *options, str(root / directory))


def run(*command: str) -> None:
    """Run a command, and exit with its output if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}\n{done.stdout}{done.stderr}")
