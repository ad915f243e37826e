"""The fixture `standby`, which runs a test with armed and with unarmed standbys."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from sim.world.cluster import Cluster, ClusterSettings


@pytest.fixture(params=["armed", pytest.param("unarmed", marks=pytest.mark.long)])
def standby(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Set the standbys of every cluster that the test builds, and check afterwards which path has run."""
    clusters: list[Cluster] = []
    build = Cluster.__init__

    def build_variant(cluster: Cluster, settings: ClusterSettings, **parts: object) -> None:
        if request.param == "unarmed":
            settings = replace(settings, import_delay_max_ns=0)
        build(cluster, settings, **parts)
        clusters.append(cluster)

    monkeypatch.setattr(Cluster, "__init__", build_variant)
    yield request.param
    assert clusters
    for cluster in clusters:
        is_armed = cluster.settings.arms and bool(cluster.settings.import_delay_max_ns)
        assert cluster.paths.can_arm == is_armed
        counts = cluster.trace.counts
        has_failed_over = counts["takeover-begun"] and counts["client-moved"]
        if not is_armed:
            assert not cluster.paths.forwarded
        elif has_failed_over and cluster.settings.replication.replicas:
            is_expected = request.node.get_closest_marker("installs_singly")
            assert cluster.paths.forwarded or is_expected, "the failover has bypassed the armed path"
