"""The `gossipsa` command line."""

from gossipsa.cli.commands import main

__all__ = ["main"]
