"""The grace period after a missed reauthentication is the one that charon would give."""

import pytest

from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection
from gossipsa.daemon.features.reauthentication.task import over_time_s


@pytest.mark.parametrize(
    ("file", "text", "expected_s"),
    [
        ("swanctl.conf", "connections {\n rw {\n over_time = 2h\n }\n}\n", 7_200),
        ("swanctl.conf", "connections {\n rw {\n version = 2\n }\n}\n", 100),
        ("swanctl.conf", "connections {\n rw {\n over_time = 0x10\n }\n}\n", None),
        ("swanctl.conf", "", None),
        ("ipsec.conf", "conn rw\n auto=add\n", 540),
        ("ipsec.conf", "conn rw\n auto=add\n margintime=3m\n", 180),
    ],
)
@pytest.mark.trio
async def test_over_time_comes_from_the_files(tmp_path, monkeypatch, file, text, expected_s):
    (tmp_path / file).write_text(text)
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    listed = ListedConnection(reauth_s=1_000, rekey_s=500)
    await (configured := ConfiguredChildren()).read()
    assert over_time_s(configured.over_times.get("rw"), listed) == expected_s
