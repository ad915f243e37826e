"""What `gossipsa client status` reads."""

import pytest

from gossipsa.agent.report import read_report
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize(
    "written", [b"", b"\xff", b'{"error": "\xff"}', b"[" * 20_000, b'{"new": ' + b"[" * 20_000]
)
def test_file_that_is_no_report_is_said_to_be_none(tmp_path, written):
    file = tmp_path / "status.json"
    file.write_bytes(written)
    with pytest.raises(ConfigurationError, match="cannot be read"):
        read_report(file, now_s=1.0)
