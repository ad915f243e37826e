import os

import pytest

from formal.spin import missing_programs


@pytest.fixture
def _spin() -> None:
    missing = missing_programs()
    if missing and os.environ.get("GOSSIPSA_LAB") == "required":
        pytest.fail(f"not installed: {', '.join(missing)}")
    if missing:
        pytest.skip(f"not installed: {', '.join(missing)}")
