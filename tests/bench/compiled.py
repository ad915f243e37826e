"""The core as mypyc compiles it, beside the same source in Python: is it worth wheels for each platform?"""

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
from rich.table import Table

_REPOSITORY = Path(__file__).parents[2]
_PARTS = ("core", "ikev2", "ipsec")
_NOT_COMPILED = {
    "gossipsa/ipsec/replay_window.py",
    "gossipsa/ipsec/crypto.py",
}
"""mypyc fails on objects made without their constructor, and on modules loaded by name."""
_SEEDS = range(1, 17)
_BUILD = """
import os, sys
from mypyc.build import mypycify
from setuptools import setup
sources = sys.argv[1:]
sys.argv[1:] = ["build_ext", "--inplace", f"-j{os.cpu_count()}"]
setup(name="core", packages=[], ext_modules=mypycify(sources, opt_level="2", multi_file=True))
"""


def compiled_table():
    """Builds the core in a copy of the source, for some minutes, and runs the same schedules with both."""
    with TemporaryDirectory(prefix="gossipsa-bench-") as directory:
        tree = Path(directory)
        for part in ("gossipsa", "sim", "tests/bench"):
            shutil.copytree(_REPOSITORY / part, tree / part, ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(_REPOSITORY / "tests/__init__.py", tree / "tests")
        sources = _build(_sources(tree), tree)
        plain, compiled = _measured_in(_REPOSITORY), _measured_in(tree)
    if plain["traces"] != compiled["traces"]:
        raise RuntimeError("the compiled core did something else than its source")
    table = Table(title=f"The core compiled by mypyc, {len(sources)} modules; traces are identical")
    for heading in ("processor time", "Python, s", "compiled, s", "times faster"):
        table.add_column(heading, justify="left" if heading == "processor time" else "right")
    for what, key in (("in the core", "core_s"), ("of the whole simulation", "all_s")):
        ratio = plain[key] / compiled[key]
        table.add_row(what, f"{plain[key]:.1f}", f"{compiled[key]:.1f}", f"{ratio:.1f}")
    return table


def _build(sources, tree):
    """Compile the modules that mypyc accepts, and return them. It supports only a part of Python."""
    while True:
        try:
            _run([sys.executable, "-c", _BUILD, *sources], tree)
            return sources
        except RuntimeError as error:
            refused = set(re.findall(r"(?m)^(\S+\.py):\d+: \w*[Ee]rror", str(error))) & set(sources)
            if not refused:
                raise
            print("mypyc refuses", *sorted(refused), file=sys.stderr)
            sources = [each for each in sources if each not in refused]


def _sources(tree):
    """All modules of the core but those with structs: msgspec makes these classes itself, in C."""
    paths = [path.relative_to(tree) for part in _PARTS for path in (tree / "gossipsa" / part).rglob("*.py")]
    names = _run([sys.executable, "-m", "tests.bench.compiled", "structs", *map(_module, paths)], _REPOSITORY)
    with_structs = set(json.loads(names))
    return sorted(
        str(path) for path in paths if _module(path) not in with_structs and str(path) not in _NOT_COMPILED
    )


def _module(path):
    return ".".join(path.with_suffix("").parts).removesuffix(".__init__")


def _have_structs(names):
    def has(name):
        values = vars(__import__(name, fromlist=["*"])).values()
        return any(
            isinstance(value, type) and issubclass(value, msgspec.Struct) and value.__module__ == name
            for value in values
        )

    return [name for name in names if has(name)]


def _measured_in(tree):
    return json.loads(_run([sys.executable, "-m", "tests.bench.compiled", "measure"], tree))


def _run(command, tree):
    environment = {**os.environ, "PYTHONPATH": str(tree)}
    done = subprocess.run(command, cwd=tree, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        header = Path(sysconfig.get_path("include"), "Python.h")
        needs = "" if header.exists() else f" (it needs a C compiler and {header}: Debian's python3-dev)"
        raise RuntimeError(
            f"{(done.stdout + done.stderr)[-8000:]}\nthe core was not built or did not run{needs}"
        )
    return done.stdout


class _TimedCore:
    """A gateway's core, and the processor time that is spent in it."""

    spent_ns = 0

    def __init__(self, core):
        self._core = core

    def __getattr__(self, name):
        return getattr(self._core, name)

    def handle(self, event, *, now_ns):
        return self._timed(lambda: tuple(self._core.handle(event, now_ns=now_ns)))

    def handle_all(self, events, *, now_ns):
        return self._timed(lambda: self._core.handle_all(events, now_ns=now_ns))

    def next_deadline_ns(self):
        return self._timed(self._core.next_deadline_ns)

    def _timed(self, call):
        started_ns = time.process_time_ns()
        try:
            return call()
        finally:
            _TimedCore.spent_ns += time.process_time_ns() - started_ns


def _measure():
    from sim.campaigns.standard import draw_schedule, run_schedule  # noqa: PLC0415
    from sim.world.process import Process  # noqa: PLC0415 - whoever asks for structs needs no simulator

    make = Process.__init__

    def make_timed(self, *arguments, **named):
        make(self, *arguments, **named)
        self.core = _TimedCore(self.core)
        self._handle_all = self._handle_all and _TimedCore.handle_all

    Process.__init__ = make_timed
    started_s = time.process_time()
    traces = [run_schedule(draw_schedule(seed), seed).cluster.trace.digest() for seed in _SEEDS]
    return {"traces": traces, "all_s": time.process_time() - started_s, "core_s": _TimedCore.spent_ns / 1e9}


if __name__ == "__main__":
    print(json.dumps(_have_structs(sys.argv[2:]) if sys.argv[1] == "structs" else _measure()))
