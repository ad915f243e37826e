"""When charon gives a request up, and which limits its children may have."""

import pytest

from gossipsa.backends.strongswan.exporting.lifetimes import timer_settings
from gossipsa.backends.strongswan.files import charon_timers
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.vici.sa_listing import ListedChild, ListedConnection

SHORT = {"charon.retransmit_timeout": "2", "charon.retransmit_base": "1.5", "charon.retransmit_tries": "2"}


@pytest.mark.parametrize(
    ("saved", "loaded", "expected_ms"),
    [
        ({}, "165", 165_000),
        ({}, "9", 9_000),
        (SHORT, "165", 9_500),
        (SHORT, None, 9_500),
        ({"charon.retransmit_limit": "5"}, None, 29_000),
        ({"charon.retransmit_tries": "999999999", "charon.retransmit_base": "99"}, None, 86_400_000),
        ({"charon.plugins.kernel-netlink.xfrm_acq_expires": "5", **SHORT}, "5", 9_500),
    ],
)
def test_shorter_of_loaded_and_saved_retransmissions_counts(
    tmp_path, monkeypatch, saved, loaded, expected_ms
):
    monkeypatch.setattr(charon_timers, "_ACQUIRE_TIMEOUT", tmp_path / "xfrm_acq_expires")
    if loaded:
        (tmp_path / "xfrm_acq_expires").write_text(f"{loaded}\n")
    assert charon_timers.give_up_ms(saved) == expected_ms


@pytest.mark.trio
@pytest.mark.parametrize(
    ("file", "line", "has_volume_limit", "is_limited"),
    [
        ("swanctl.conf", "rekey_time = 5m\ninactivity = 0s", False, False),
        ("swanctl.conf", "", True, True),
        ("swanctl.conf", "inactivity = 10m", False, True),
        ("swanctl.conf", "rekey_bytes = 0\nlife_bytes = 1G", False, True),
        ("ipsec.conf", "inactivity=10m", False, True),
        ("ipsec.conf", "", False, False),
    ],
)
async def test_limits_that_an_import_restarts(
    tmp_path, monkeypatch, *, file, line, has_volume_limit, is_limited
):
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    (tmp_path / "strongswan.conf").write_text("")
    texts = {
        "swanctl.conf": f"connections {{\nrw {{\nchildren {{\nnet {{\n{line}\n}}\n}}\n}}\n}}\n",
        "ipsec.conf": f"conn net\n auto=add\n {line}\n",
    }
    (tmp_path / file).write_text(texts[file])
    await (configured := ConfiguredChildren()).read()
    children = {"net": ListedChild(has_volume_limit=has_volume_limit)}
    listed = timer_settings({"rw": ListedConnection(rekey_s=77, children=children)}, configured)
    assert (listed.seconds, ("rw", "net") in listed.limited) == ({"rw": 77}, is_limited)
