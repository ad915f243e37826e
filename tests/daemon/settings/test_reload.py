from pathlib import Path

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.settings.reload import changed_settings

BEFORE = """
kernel = "memory"
ike = "none"
[gateway]
listen = "127.0.0.1:7946"
"""


@pytest.mark.parametrize(
    ("added", "keys"),
    [
        ("", ()),
        ("capacity = 100", ()),
        ("capacity = 50\nleave_on_stop = false", ("gateway.capacity", "gateway.leave_on_stop")),
        ('advertise = "127.0.0.2:7946"\n[mesh]\nseeds = ["127.0.0.3:7946"]', None),
        ("[takeover]\nhold_ms = 5000", ("takeover.hold_ms",)),
        ('[swim]\nprofile = "wan"', ("[swim]",)),
        ('[log]\nlevel = "debug"', ("log.level",)),
    ],
)
def test_changes_have_the_names_that_the_file_gives_them(
    tmp_path: Path, added: str, keys: tuple[str, ...] | None
) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_text(BEFORE)
    before = load_configuration(file)
    file.write_text(BEFORE + added)
    changes = changed_settings(before, load_configuration(file))

    if keys is None:
        # Where clients reach the IKE daemon follows from where the mesh does.
        assert {"gateway.advertise", "mesh.seeds", "ike.addresses"} == set(changes)
    else:
        assert changes == keys
