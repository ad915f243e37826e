"""What the commands run against: a configuration file, an authority, or a host with charon."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from gossipsa.daemon.doctor import drop_ins, keepalived
from tests.backends.strongswan.real_charon import network_namespace
from tests.cli.gateway_host import Gateway
from tests.cli.operators import Operator

_LINKS = """link add wan type veth peer name lan
address add 192.0.2.10/24 dev wan
address add 10.0.0.10/24 dev lan
link set wan up
link set lan up
route add default via 192.0.2.1
"""


@pytest.fixture
def config(tmp_path: Path) -> Path:
    file = tmp_path / "gossipsa.toml"
    file.write_text(
        """
        kernel = "memory"
        ike = "none"
        [gateway]
        listen = "127.0.0.1:17946"
        private_key_file = "a.key"
        identity_file = "a.identity"
        state_directory = "state"
        [mesh]
        trust_file = "trust"
        seeds = ["127.0.0.1:17946"]
        [admin]
        socket = "a.sock"
        """
    )
    return file


@pytest.fixture
def operator(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Operator:
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setattr(drop_ins, "SYSTEMD_SETTINGS", tmp_path / "systemd")
    made = Operator(tmp_path, capsys)
    assert made.type("authority", "init", *made.authority, "--mesh", "m", "--no-passphrase") == 0
    return made


@pytest.fixture
def gateway(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Gateway]:
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path / "swanctl"))
    monkeypatch.setattr(keepalived, "CONFIGURATION_FILES", (tmp_path / "keepalived.conf",))
    monkeypatch.setattr(keepalived, "_SYSTEMD", tmp_path / "no-systemd")
    monkeypatch.setattr(drop_ins, "SYSTEMD_SETTINGS", tmp_path / "systemd")
    with network_namespace():
        subprocess.run(["ip", "-batch", "-"], input=_LINKS, text=True, check=True)
        made = Gateway(tmp_path, Operator(tmp_path, capsys))
        try:
            yield made
        finally:
            made.stop_charon()
