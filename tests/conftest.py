"""Settings for all tests: hypothesis profiles, and the markers by which `tests/run` schedules them."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

# No test judges speed. `--hypothesis-profile explore` draws new examples on every run.
settings.register_profile("explore", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("gossipsa", settings.get_profile("explore"), derandomize=True)
settings.load_profile("gossipsa")

_PARALLEL, _ALONE, _VIRTUAL_TIME = "", "alone", "virtual_time"
_MARKERS = {
    # These run daemons or kernels, so they run one at a time.
    **dict.fromkeys(("backends/kernel", "backends/strongswan"), _ALONE),
    **dict.fromkeys(("bench", "cli/demo", "daemon", "lab"), _ALONE),
    **dict.fromkeys(("daemon/doctor", "daemon/health", "daemon/settings"), _PARALLEL),
    **dict.fromkeys(("daemon/features/radius", "daemon/features/connections"), _PARALLEL),
    # These never wait for a real clock, so their result does not depend on the load.
    **dict.fromkeys(("backends/guards", "core", "hostile", "ikev2", "ipsec", "sim"), _VIRTUAL_TIME),
    **dict.fromkeys(("backends/reconciler", "vectors", "wire"), _VIRTUAL_TIME),
}
"""The marker for the tests below each directory. The longest matching path counts."""
_WITH_REAL_TIMEOUTS = frozenset({"test_hetzner.py", "test_determinism.py"})
_SLOW = (
    *("bench/", "formal/", "sim/test_campaign.py", "sim/test_determinism.py", "sim/test_kept.py"),
    *("manual/test_operator_pages.py", "test_distribution.py", "daemon/test_setup_mesh.py"),
    *("releases/test_embedding.py", "releases/test_going_back.py", "releases/test_mixed_cores.py"),
    *("releases/test_processes.py", "sim/mesh/", "sim/test_busy_standbys.py", "sim/test_mutations.py"),
    *("sim/test_scenarios.py", "sim/test_many_clients.py", "sim/test_large_mesh.py"),
    "sim/test_unmarked_schedules.py",
    *("core/swim/test_mesh.py", "core/swim/test_slow_nodes.py", "core/failover/test_many_clients.py"),
    *("core/failover/test_late_answers.py", "core/failover/test_install_queue.py"),
)
"""Paths that `make test` leaves to `make test-all` and CI."""
_QUICK = ("core/failover/", "core/mesh/", "core/test_", "ikev2/", "ipsec/", "wire/")
"""Paths that `make check` runs."""


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "virtual_time: deterministic; runs at low priority, is never retried")
    config.addinivalue_line("markers", "slow: `make test-all` and CI run it, and `make test` does not")
    config.addinivalue_line("markers", "quick: `make check` runs it")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests by their directory."""
    for item in items:
        path = item.path.relative_to(Path(__file__).parent)
        if str(path).startswith(_SLOW):
            item.add_marker("slow")
        elif str(path).startswith(_QUICK):
            item.add_marker("quick")
        directories = map(str, path.parents)
        marker = next((_MARKERS[each] for each in directories if each in _MARKERS), _PARALLEL)
        if marker and item.path.name not in _WITH_REAL_TIMEOUTS:
            item.add_marker(marker)
