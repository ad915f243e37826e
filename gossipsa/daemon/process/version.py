"""The version of this program."""

from gossipsa import __version__


def own_version() -> str:
    """The version of the running code, which may be older than the installed package."""
    return __version__
