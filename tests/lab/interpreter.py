"""The Python that the packages ship, with the libraries of this virtual environment.

Everything in the lab runs on it, on every system. As a program, this prints its path.
"""

import functools
import os
import subprocess
import sys
import sysconfig
from pathlib import Path

_REPOSITORY = Path(__file__).resolve().parents[2]


@functools.cache
def pinned_python() -> Path:
    """Return the interpreter, after fetching it if the checkout does not have it."""
    home = (_REPOSITORY / ".python").resolve()
    if Path(sys.prefix) == home:
        return Path(sys.executable)
    find = [_REPOSITORY / "packaging/find-python", "--pinned"]
    python = Path(subprocess.check_output(find, text=True).strip())
    packages = Path(sysconfig.get_path("purelib", vars={"base": home}))
    # Other jobs may be reading the file.
    partial = packages / f"lab.{os.getpid()}"
    partial.write_text(f"{_REPOSITORY}\n{sysconfig.get_path('purelib')}\n")
    partial.rename(packages / "lab.pth")
    return python


def python_directories() -> list[Path]:
    """Return the directories that it needs in another system's root."""
    return [pinned_python().parents[1], Path(sysconfig.get_path("purelib"))]


if __name__ == "__main__":
    print(pinned_python())
