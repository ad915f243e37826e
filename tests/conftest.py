"""Settings for all tests: hypothesis profiles, and the markers by which `tests/run` schedules them."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

# No test judges speed. `--hypothesis-profile explore` draws new examples on every run.
settings.register_profile("explore", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("gossipsa", settings.get_profile("explore"), derandomize=True)
settings.load_profile("gossipsa")

_ALONE = frozenset({"bench", "daemon", "demo", "kernel", "lab", "strongswan"})
"""Directories whose tests run daemons or kernels, and so run one at a time."""
_VIRTUAL_TIME = frozenset(
    {
        *("addresses", "calls", "doors", "guards", "hostile", "ikev2", "ipsec", "leases", "message_ids"),
        *("movability", "moves", "replication", "restart", "sim", "swim", "takeover", "tickets", "vectors"),
        "wire",
    }
)
"""Directories whose tests never wait for a real clock, so their result does not depend on the load."""
_WITH_REAL_TIMEOUTS = frozenset({"test_hetzner.py", "test_determinism.py"})


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "virtual_time: deterministic; runs at low priority, is never retried")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests by their directory."""
    for item in items:
        directory = item.path.relative_to(Path(__file__).parent).parts[0]
        if directory in _ALONE:
            item.add_marker("alone")
        elif directory in _VIRTUAL_TIME and item.path.name not in _WITH_REAL_TIMEOUTS:
            item.add_marker("virtual_time")
