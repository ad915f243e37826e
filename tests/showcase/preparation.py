"""Builds and caches what the story needs: the package, the images, and disks on which gossipsa is set up."""

import datetime
from pathlib import Path

from tests.lab import clock
from tests.lab.acceptance.job import build_package, run_on_testbed
from tests.lab.build_cache import copy_built, digest, files_below
from tests.lab.debian_root import DebianRoot
from tests.lab.interface_module import copy_modules
from tests.lab.scenario_job import REPOSITORY
from tests.lab.systems import System
from tests.showcase import pairs

SYSTEM = System(name="debian13", root=DebianRoot(name="debian13", suite="trixie"))
"""Always in a directory, even on Debian 13, so that the machine itself needs no strongSwan."""


class SetupFailedError(Exception):
    """The installation or `gossipsa setup` failed on a gateway."""


def prepare(directory: Path) -> Path:
    """Put the package and the disks into a directory, and return the package."""
    package = build_package(SYSTEM, directory)
    image = pairs.Lan.image(SYSTEM)
    image.make()
    # If the modules do not build, a job would continue without nftables, and measure something else.
    copy_modules(SYSTEM, directory)
    sources = [Path(pairs.__file__), *files_below(REPOSITORY / "tests/lab/acceptance")]
    # The date keeps the mesh identities far from their expiry.
    key = digest(REPOSITORY, sources, digest(directory, [package]), image.path.name, datetime.date.today())
    copy_built("disks", lambda: key, lambda disks: _set_up(package, disks), directory / pairs.DISKS)
    return package


def _set_up(package: Path, disks: Path) -> None:
    print(
        "installing the package on two gateways and running `gossipsa setup`, in about three minutes",
        flush=True,
    )
    done = run_on_testbed(
        [pairs.__name__],
        pairs.Lan,
        system=SYSTEM,
        package=package,
        results=disks,
        show=lambda text: None,
        # Nothing is measured here, and the virtual clock tolerates a busy machine.
        clock=clock.Clock(is_virtual=True, slowdown=clock.SLOWDOWN) if clock.can_be_virtual() else None,
    )
    if done.exit_status:
        raise SetupFailedError(f"the gateways could not be set up:\n{done.console[-4000:]}")
