"""Without systemd, the daemon creates the directory of its admin socket itself."""

import stat
from pathlib import Path

from gossipsa.daemon.admin.admin import _listen


def test_new_directory_can_be_entered_without_cap_dac_override(tmp_path: Path) -> None:
    path = tmp_path / "run/admin.sock"
    with _listen(path):
        assert [stat.S_IMODE(each.stat().st_mode) for each in (path.parent, path)] == [0o700, 0o600]
