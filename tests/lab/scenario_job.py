"""Runs a scenario from outside: compiles the sources for the system, boots its kernel, keeps the console."""

import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.lab import kernel, qemu
from tests.lab.clock import Clock
from tests.lab.debian_root import CACHE_ENVIRONMENT_NAME, RootUnavailableError, cache
from tests.lab.gossipsa_node import PROFILE_ENVIRONMENT_NAME
from tests.lab.run import SCENARIOS
from tests.lab.systems import System

REPOSITORY = Path(__file__).resolve().parents[2]
_SOURCES = ("gossipsa", "examples", "tests")


def run_scenario(
    name: str,
    *,
    system: System,
    results: Path,
    timeout_s: float,
    uses_qemu: bool = False,
    show: Callable[[str], None] = lambda text: None,
    environment: Mapping[str, str] | None = None,
    clock: Clock | None = None,
) -> kernel.JobResult:
    """Run a scenario; its findings are in results, as NAME.json, with the daemons' logs and console.txt.

    A scenario that runs daemons of other releases or packages names their roots in an attribute `roots` of
    its function, a tuple of `DebianRoot`: they are made before, and have the same paths inside. One that
    makes XFRM interfaces has an attribute `has_interfaces`. One with `needs_full_kernel` runs under QEMU.
    One that changes cgroups has `needs_own_kernel`.

    Raises:
        KernelUnavailableError: it cannot run on this machine.
        JobTimeoutError: it did not end in time.
    """
    kernel.prepare(system)
    if uses_qemu := uses_qemu or getattr(SCENARIOS[name], "needs_full_kernel", False):
        system = qemu.with_qemu(system)
        kernel.prepare(system)
    roots = make_roots(name)
    results = results.resolve()
    results.mkdir(parents=True, exist_ok=True)
    compile_sources(system)
    job = [sys.executable, "-m", "tests.lab.run", name, "--results", str(results)]
    done = kernel.run_job(
        job,
        results=results,
        directory=REPOSITORY,
        timeout_s=timeout_s,
        environment={
            **inherited_environment(),
            **getattr(SCENARIOS[name], "environment", {}),
            **(environment or {}),
        },
        system=system,
        shared=roots,
        has_interfaces=getattr(SCENARIOS[name], "has_interfaces", False),
        uses_qemu=uses_qemu,
        needs_own_kernel=getattr(SCENARIOS[name], "needs_own_kernel", False),
        show=show,
        clock=clock,
    )
    (results / "console.txt").write_text(done.console)
    return done


def make_roots(name: str) -> list[Path]:
    """Build the root file systems that a scenario needs. Raises KernelUnavailableError."""
    roots = getattr(SCENARIOS[name], "roots", ())
    try:
        for root in roots:
            root.make()
    except RootUnavailableError as error:
        raise kernel.KernelUnavailableError(str(error)) from None
    return [root.path for root in roots]


def inherited_environment() -> dict[str, str]:
    """Return the settings of this process that a scenario needs too."""
    return {
        CACHE_ENVIRONMENT_NAME: str(cache()),
        **{name: os.environ[name] for name in (PROFILE_ENVIRONMENT_NAME,) if name in os.environ},
    }


def compile_sources(system: System) -> None:
    """Compile for the system's Python: in a job, which cannot write them, each process would do it anew."""
    sources = [str(REPOSITORY / source) for source in _SOURCES]
    compile_all = [system.python, "-m", "compileall", "-q", *sources]
    subprocess.run(system.command(compile_all, shared=[REPOSITORY]), check=False, stdout=subprocess.DEVNULL)
