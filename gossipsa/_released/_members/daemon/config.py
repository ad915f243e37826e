from pathlib import Path

from gossipsa.config_table import ConfigTable, read_toml
from gossipsa.daemon.config import ADMIN_SOCKET


def admin_socket_of(file: Path) -> Path:
    """The admin socket that a configuration names, without reading the rest. Raises ConfigurationError."""
    return ConfigTable(read_toml(file), file=file).take_table("admin").take_path("socket", ADMIN_SOCKET)
