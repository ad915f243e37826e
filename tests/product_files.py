"""The source files of the package, for tests that read them."""

from pathlib import Path

import gossipsa

PACKAGE = Path(gossipsa.__file__).parent
RETIRED = PACKAGE / "_released"


def product_files() -> list[Path]:
    """Every Python file that the product runs, which excludes the retired modules."""
    return sorted(file for file in PACKAGE.rglob("*.py") if not file.is_relative_to(RETIRED))
