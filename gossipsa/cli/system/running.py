"""`gossipsa run`: the daemon in the foreground."""

import argparse
import ctypes
import gc
import linecache
import os
import sys
from pathlib import Path

lazy import trio

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise
from gossipsa.cli.common.asking import add_config
from gossipsa.errors import GossipsaError
lazy from gossipsa.daemon.config import load_configuration
lazy from gossipsa.daemon.features.guards.boot import guard_after_boot
lazy from gossipsa.daemon.features.steering.boot import steer_after_boot
lazy from gossipsa.daemon.main import run_daemon
lazy from gossipsa.daemon.process.lazy_imports import resolve_lazy_imports


def add_run(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Normally systemd runs this command: use `systemctl start gossipsa`.",
        examples=[
            ("Run the daemon", "sudo gossipsa run"),
            ("Run it with another configuration", "sudo gossipsa run --config ./gossipsa.toml"),
        ],
    )
    add_config(parser)
    parser.add_argument(
        "--replace",
        action="store_true",
        help="stop the running daemon once this one has loaded, and replace it; under systemd, use "
        "`gossipsa restart` instead",
    )
    parser.add_argument(
        "--share-ha-socket",
        type=Path,
        metavar="DIRECTORY",
        help="without systemd: share the HA socket with `gossipsa ha-guard keep DIRECTORY`, so that it stays "
        "open while the daemon restarts",
    )
    parser.add_argument(
        "--guards-only",
        action="store_true",
        help="only guard the client networks and load the rules for `[addresses] public`, and exit "
        "(used by gossipsa-guards.service at boot)",
    )
    parser.set_defaults(command=_run)


def _guard(file: Path) -> None:
    trio.run(guard_after_boot, file)


def _run(options: argparse.Namespace) -> None:
    if options.guards_only:
        _guard(options.config)
        trio.run(steer_after_boot, options.config)
        return
    # Free the argument parser.
    gc.collect()
    # Imported objects live for ever, so collect only the youngest generation while importing.
    thresholds = gc.get_threshold()
    gc.set_threshold(10_000, 1_000_000)
    configuration = load_configuration(options.config)
    if configuration.xfrm is not None:
        try:
            # For hosts without gossipsa-guards.service.
            _guard(options.config)
        except GossipsaError as error:
            advise(f"warning: traffic to this gateway's former clients may leave unencrypted: {error}")
    run = run_daemon  # Loads the daemon, so that its own imports are resolved too.
    resolve_lazy_imports()
    gc.freeze()
    gc.set_threshold(*thresholds)
    _give_back_free_memory()
    run(configuration, replaces=options.replace, ha_socket_directory=options.share_ha_socket)
    # A successor may be waiting for this process to exit. Freeing many clients' state would take seconds.
    sys.stdout.flush()
    os._exit(0)


def _give_back_free_memory() -> None:
    """Return memory that the imports have freed to the kernel, before the daemon locks its pages."""
    # These caches hold directory listings, and the source code that `attrs` generated.
    sys.path_importer_cache.clear()
    linecache.clearcache()
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)
