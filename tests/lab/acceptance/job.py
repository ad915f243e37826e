"""Prepares a drill from outside: builds the package and the image, and boots the kernel."""

import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.lab import kernel
from tests.lab.acceptance.deployment import Deployment
from tests.lab.acceptance.drill import DEPLOYMENTS
from tests.lab.acceptance.testbed import BYTECODE
from tests.lab.debian_root import CACHE_ENVIRONMENT_NAME, RootUnavailableError, cache
from tests.lab.scenario_job import REPOSITORY, compile_sources
from tests.lab.systems import System

_TIMEOUT_S = 900


def build_package(
    system: System, directory: Path, *, source: Path = REPOSITORY, options: Sequence[str] = ()
) -> Path:
    """Build a checkout's Debian package into an empty directory."""
    command = [sys.executable, "packaging/debian_package.py", "--out", str(directory), *options]
    environment = {**os.environ, "PYTHONPATH": str(source)}
    subprocess.run(command, cwd=source, env=environment, check=True, stdout=subprocess.DEVNULL)
    (package,) = directory.glob("gossipsa_*.deb")
    _compile(package, system)
    return package


def _compile(package: Path, system: System) -> None:
    """Compile the package's modules once, at native speed. On each gateway it would take 15 s."""
    tree = package.with_name(BYTECODE)
    subprocess.run(["dpkg-deb", "--extract", package, tree], check=True)
    kernel.prepare(system)
    compile_all = [system.python, "-m", "compileall", "-q", "-s", str(tree), "-p", "/", str(tree)]
    subprocess.run(system.command(compile_all, shared=[tree]), check=True)
    subprocess.run(["find", tree, "!", "-type", "d", "!", "-name", "*.pyc", "-delete"], check=True)
    subprocess.run(["find", tree, "-type", "d", "-empty", "-delete"], check=True)


def run_drill(
    name: str,
    *,
    system: System,
    package: Path,
    results: Path,
    show: Callable[[str], None] = lambda text: None,
) -> kernel.JobResult:
    """Run one deployment. Its transcript, findings, logs and captures are in `results` afterwards.

    Raises:
        KernelUnavailableError: the lab cannot run on this machine.
        JobTimeoutError: the drill did not end in time.
    """
    program = ["tests.lab.acceptance.drill", name]
    return run_on_testbed(
        program, DEPLOYMENTS[name], system=system, package=package, results=results, show=show
    )


def run_on_testbed(
    program: Sequence[str],
    deployment: type[Deployment],
    *,
    system: System,
    package: Path,
    results: Path,
    show: Callable[[str], None],
    timeout_s: float = _TIMEOUT_S,
    memory: str = kernel.UML_MEMORY,
) -> kernel.JobResult:
    """Run a Python module with its arguments in a kernel that has the deployment's images."""
    kernel.prepare(system)
    image = deployment.image(system)
    try:
        for root in (image, *deployment.roots):
            root.make()
    except RootUnavailableError as error:
        raise kernel.KernelUnavailableError(str(error)) from None
    compile_sources(system)
    results.mkdir(parents=True, exist_ok=True)
    options = ["--image", str(image.path), "--package", str(package), "--results", str(results)]
    done = kernel.run_job(
        [sys.executable, "-m", *program, *options],
        results=results,
        directory=REPOSITORY,
        timeout_s=timeout_s,
        environment={CACHE_ENVIRONMENT_NAME: str(cache()), kernel.MEMORY_VARIABLE: memory},
        system=system,
        shared=[image.path, package.parent, *(root.path for root in deployment.roots)],
        needs_own_kernel=True,
        # The archive no longer has the source of every other system's kernel.
        has_nftables=system.root is None,
        show=show,
    )
    (results / "transcript.txt").write_text(done.console)
    return done
