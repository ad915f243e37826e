"""Which release of gossipsa this is."""

from __future__ import annotations

import sys
from functools import cache
from pathlib import Path

_BEFORE, _AFTER = "gossipsa-", ".dist-info"
"""Around the version, in the name of the directory that describes an installed wheel."""


@cache
def release() -> str:
    """As it was installed; "unknown" for a checkout that never was."""
    for place in sys.path:
        for installed in Path(place).glob(f"{_BEFORE}*{_AFTER}"):
            return installed.name.removeprefix(_BEFORE).removesuffix(_AFTER)
    # Loads more than all of the command line, and a daemon would keep its 2 MB.
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415

    try:
        return version("gossipsa")
    except PackageNotFoundError:
        return "unknown"
