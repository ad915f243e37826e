"""Kept for programs that import it: version 0.2.0 offered this module. gossipsa itself does not use it."""

from __future__ import annotations

from importlib import import_module


def import_trio() -> None:
    """Import trio, exactly as `import trio` does."""
    import_module("trio")
