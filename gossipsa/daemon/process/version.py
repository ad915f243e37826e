"""The version of this program, and of other gateways."""

from __future__ import annotations

from gossipsa import __version__


def release() -> str:
    """The version of the running code, which may be older than the installed package."""
    return __version__


def actual_release(reported: str) -> str:
    """The release of a daemon that reports this version.

    Release 0.2.0 reports itself as 0.1.0. Release 0.1.0 reports no version, so the two cannot be confused.
    """
    return "0.2.0" if reported == "0.1.0" else reported
