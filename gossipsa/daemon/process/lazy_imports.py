"""Resolves the daemon's lazy imports before it reports ready. They are lazy only to keep commands quick.

A later import would stall a failover, and would read another version's files after a package upgrade.
"""

import sys

import cryptography.hazmat.backends.openssl.backend  # noqa: F401 - the library imports it at its first use


def resolve_lazy_imports() -> None:
    """Load all that gossipsa's loaded modules import lazily, and so on. The commands are left out."""
    done: set[str] = set()
    while pending := {name for name in sys.modules if name.startswith("gossipsa.")} - done:
        for name in sorted(pending):
            if not name.startswith("gossipsa.cli"):
                for attribute in list(vars(sys.modules[name])):
                    getattr(sys.modules[name], attribute)
        done |= pending
