"""The fixture `standby`, which runs a test with armed and with unarmed standbys."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from sim.cluster import Cluster, ClusterSettings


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
    for paths in (cluster.paths for cluster in clusters):
        if request.param == "unarmed":
            assert not paths.armed + paths.forwarded, paths
        else:
            assert paths.armed, "no standby was armed"
            if paths.installed and not request.node.get_closest_marker("installs_singly"):
                assert paths.forwarded, f"every takeover has bypassed the armed path: {paths}"
