"""Keeps the import paths of the modules that have moved from `examples` to `gossipsa.cli.demo`."""

from __future__ import annotations

import sys
from importlib import import_module

_DEMO = (
    *("analysis", "client", "client_states", "gateway_processes", "happenings", "inner_packet"),
    *("mesh_authority", "mesh_files", "observation", "palette", "picture", "report", "run", "screen"),
    *("stage", "timeline", "traffic"),
)
MOVED = {
    "examples.demo": {name: name for name in _DEMO},
    "examples.playground": {"daemons": "playground", "own_network": "own_network"},
}
"""For each former package: the old name of each module, and its name in `gossipsa.cli.demo`."""


def keep_old_paths(package: str) -> None:
    """Register the moved modules of a package under their old names too."""
    for old, new in MOVED[package].items():
        module = sys.modules[f"{package}.{old}"] = import_module(f"gossipsa.cli.demo.{new}")
        setattr(sys.modules[package], old, module)
