"""The setting `connections.replicate`."""

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.conntrack.feature import replicates_connections


@pytest.mark.parametrize(("line", "expected"), [("", True), ("replicate = false", False)])
def test_connections_are_replicated_unless_that_is_turned_off(tmp_path, line, expected):
    file = tmp_path / "gossipsa.toml"
    file.write_text(f'[gateway]\nlisten = "192.0.2.10:7946"\n[connections]\n{line}\n')
    assert replicates_connections(load_configuration(file)) is expected
