"""Which release of gossipsa this is."""

from __future__ import annotations

from functools import cache


@cache
def release() -> str:
    """As it was installed; "unknown" for a checkout that never was."""
    # Loads more than all of the command line.
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415

    try:
        return version("gossipsa")
    except PackageNotFoundError:
        return "unknown"
