"""Detects whether the kernel has esp4_offload and esp6_offload. See `segmentation`."""

import functools
import os
import time
from pathlib import Path
from socket import AF_INET

from gossipsa.config_files.input_files import path_exists

_MODULES = Path("/sys/module")
_SYMBOLS = Path("/proc/kallsyms")
_BUILT_IN = Path("/lib/modules") / os.uname().release / "modules.builtin"
_NAMES = frozenset(("esp4_offload", "esp6_offload"))
_CACHE_S = 0.01
_lately: dict[int, tuple[float, bool]] = {}
"""Cache by address family: the expiry time and the result."""


def has_segmentation(family: int) -> bool:
    """True if the kernel segments packets after XFRM. The module can be loaded at any time."""
    module = "esp4_offload" if family == AF_INET else "esp6_offload"
    has_it = path_exists(_MODULES / module) or module in built_in_modules()
    if has_it:
        # No later answer of `had_segmentation` may be older than this one.
        _lately.pop(family, None)
    return has_it


def had_segmentation(family: int) -> bool:
    """Like `has_segmentation`, but cached for some milliseconds, for use on many SAs in a row."""
    now_s = time.monotonic()
    until_s, has_it = _lately.get(family, (now_s, False))
    if until_s <= now_s:
        has_it = has_segmentation(family)
        _lately[family] = (now_s + _CACHE_S, has_it)
    return has_it


@functools.cache
def built_in_modules() -> frozenset[str]:
    """Return the offload modules that are built into the kernel, and so absent from /sys/module.

    The first call may read a long file.
    """
    try:
        text = _BUILT_IN.read_text()
        return frozenset(module for module in _NAMES if f"/{module}.ko" in text)
    except OSError:
        pass
    try:
        symbols = _SYMBOLS.read_text()
    except OSError:
        # Unknown, so assume both: the stricter limits are safe either way.
        return _NAMES
    return frozenset(
        module for module in _NAMES if f" {module.removesuffix('_offload')}_gso_segment\n" in symbols
    )
