import pytest

from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.daemon.doctor.forecast_check import check_forecast

SWANCTL = "connections { site { children { net { remote_ts = %s\n mark_out = %s } } } }"


@pytest.mark.parametrize(
    ("name", "text", "warnings"),
    [
        ("swanctl.conf", SWANCTL % ("0.0.0.0/0", "1"), 1),
        ("swanctl.conf", SWANCTL % ("0.0.0.0/0", ""), 0),
        ("swanctl.conf", SWANCTL % ("dynamic", "%unique"), 0),
        ("ipsec.conf", "conn site\n auto=add\n rightsubnet=0.0.0.0/0\n mark=1", 1),
    ],
)
def test_forecast_is_reported_beside_route_based_tunnels(tmp_path, monkeypatch, name, text, warnings):
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    (tmp_path / name).write_text(text)
    files = read_charon_configuration()
    assert len(list(check_forecast(files, {"ha", "forecast"}))) == warnings
    assert not list(check_forecast(files, {"ha"}))
