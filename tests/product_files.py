"""The source files of the package, for tests that read them."""

from pathlib import Path

import gossipsa

PACKAGE = Path(gossipsa.__file__).parent


def product_files() -> list[Path]:
    """Every Python file of the product."""
    return sorted(PACKAGE.rglob("*.py"))
