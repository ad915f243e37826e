"""`gossipsa run`."""

from __future__ import annotations

import argparse
import ctypes
import gc
import linecache
import os
import sys

from gossipsa.cli.asking import add_config
from gossipsa.cli.light_imports import import_trio


def add_run(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    parser.add_argument(
        "--replace",
        action="store_true",
        help="end the running daemon as soon as all is loaded, and take its place; under systemd use "
        "`gossipsa restart`",
    )
    parser.set_defaults(command=_run)


def _run(options: argparse.Namespace) -> None:
    # The parser of the command line.
    gc.collect()
    # What is imported stays: its little garbage is found while it is young, and the rest not looked at again.
    thresholds = gc.get_threshold()
    gc.set_threshold(10_000, 1_000_000)
    import_trio()
    from gossipsa.config import load_configuration  # noqa: PLC0415
    from gossipsa.daemon.main import import_parts, run_daemon  # noqa: PLC0415

    configuration = load_configuration(options.config)
    import_parts(configuration)
    gc.freeze()
    gc.set_threshold(*thresholds)
    _give_back_free_memory()
    run_daemon(configuration, replaces=options.replace)
    # Whoever is next waits for our end. Freeing the state of very many clients would take seconds.
    sys.stdout.flush()
    os._exit(0)


def _give_back_free_memory() -> None:
    """What importing has left, where the C library can do that: once memory is locked, it stays."""
    # Listings of directories, and the source of what `attrs` has generated.
    sys.path_importer_cache.clear()
    linecache.clearcache()
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)
