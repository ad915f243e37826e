"""Huge pages for large simulations, which otherwise spend much of their time on page lookups."""

import ctypes
from pathlib import Path

_MADV_COLLAPSE = 25
_HUGE_PAGE_BYTES = 2 << 20


def use_huge_pages() -> None:
    """Puts what this process has allocated so far into huge pages, where Linux can (since 6.1)."""
    madvise = ctypes.CDLL(None).madvise
    madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    for line in Path("/proc/self/maps").read_text().splitlines():
        addresses, permissions, _, _, _, *name = line.split()
        start, end = (int(each, 16) for each in addresses.split("-"))
        if permissions == "rw-p" and name in ([], ["[heap]"]) and end - start >= _HUGE_PAGE_BYTES:
            # A failure is harmless: the pages stay as they are.
            madvise(start, end - start, _MADV_COLLAPSE)
