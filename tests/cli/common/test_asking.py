"""How commands find the daemon's admin socket."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_FAILED, main
from gossipsa.cli.common.asking import ADMIN_SOCKET, admin_socket
from gossipsa.daemon import config as daemon_config
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize("command", ["status", "metrics", "leave"])
def test_without_daemon_the_command_fails(
    config: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    assert main([command, "--config", str(config)]) == EXIT_FAILED
    assert "the daemon is not running" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "socket"),
    [
        ('[admin]\nsocket = "a.sock"  # ours\n[log]\nunknown = 1', "a.sock"),
        ("[ admin ]\nsocket = 'a.sock'\n", "a.sock"),
        ('admin = { socket = "a.sock" }\n', "a.sock"),
        ('admin.socket = "a.sock"\n', "a.sock"),
        ('#[admin]\n#socket = "b.sock"\n', str(ADMIN_SOCKET)),
        ('[log]\nsocket = "b.sock"\n', str(ADMIN_SOCKET)),
    ],
)
def test_running_daemon_is_found_despite_wrong_settings(tmp_path: Path, text: str, socket: str) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_text(text)
    assert admin_socket(file) == tmp_path / socket


def test_default_socket_is_the_daemons() -> None:
    assert ADMIN_SOCKET == daemon_config.ADMIN_SOCKET


def test_unparsable_file_of_another_daemon_does_not_lead_to_the_default_one(tmp_path):
    file = tmp_path / "gossipsa.toml"
    file.write_text('[admin]\nsocket = "a.sock"\n[log')
    with pytest.raises(ConfigurationError, match="invalid TOML"):
        admin_socket(file)


def test_unparsable_default_file_is_reported_once(tmp_path, capsys, monkeypatch):
    file = tmp_path / "gossipsa.toml"
    monkeypatch.setattr("gossipsa.cli.common.asking.CONFIG_FILE", file)
    file.write_text("[gateway\n")
    assert admin_socket(file) == admin_socket(file) == ADMIN_SOCKET
    (warning,) = capsys.readouterr().err.splitlines()
    assert "invalid TOML" in warning
