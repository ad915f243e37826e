"""Starts a release that lacks `run --replace` as the successor of the running daemon.

Usage: `PYTHON waiting_start.py PROGRAM CONFIGURATION`

That release's interpreter runs this file as a script, so it must import nothing from the current release. All
slow loading happens while the old daemon still runs. Standard input is a socket: this script writes to it
when it is ready, and reads EOF once the old daemon has exited.
"""

from __future__ import annotations

import contextlib
import gc
import os
import runpy
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

_PARTS = ("daemon.main", "strongswan.adapter", "kernel.xfrm.kernel")
"""The modules that the first release imports when it runs, by their paths in that release."""


def main(program: str, configuration: str) -> int:
    """Load the release, wait for the old daemon to exit, and run the release. Returns its exit status."""
    # Remove this directory from the path, so that our modules cannot shadow others.
    own = Path(__file__).parent
    sys.path[:] = [path for path in sys.path if Path(path) != own]
    # The release enables the collector again once it has loaded.
    gc.disable()
    run: Callable[[list[str]], int] = runpy.run_path(program, run_name="program")["main"]
    with Path(os.devnull).open("w") as nowhere, contextlib.redirect_stdout(nowhere):
        status = run(["check", "--config", configuration])
    if status:
        return status
    for part in _PARTS:
        import_module(f"gossipsa.{part}")
    os.write(sys.stdin.fileno(), b"\n")
    os.read(sys.stdin.fileno(), 1)
    if "LISTEN_PID" in os.environ:
        os.environ["LISTEN_PID"] = str(os.getpid())
    return run(["run", "--config", configuration])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
