"""The settings of the client agent, `gossipsa client`. Most clients need none."""

import re
from pathlib import Path

import msgspec

from gossipsa.config_files.config_table import ConfigTable, read_toml
from gossipsa.config_files.input_files import path_exists

CLIENT_FILE = Path("/etc/gossipsa/client.toml")
STATUS_FILE = Path("/run/gossipsa-client/status.json")
GATEWAYS_MAX = 16
_NAME = re.compile(r"[A-Za-z0-9_.:-]{1,253}")


class ClientSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of the client agent's configuration file."""

    gateways: tuple[str, ...] = ()
    """Host names or addresses of gateways that may take this client over, in addition to those that its
    current gateway reports; at most 16. The agent keeps a NAT pinhole open to each."""
    port: int = 4500
    """The UDP port that strongSwan on this client uses for NAT traversal (`charon.port_nat_t`)."""
    vici_path: Path = Path("/run/charon.vici")
    """The VICI socket of strongSwan on this client."""
    status_file: Path = STATUS_FILE
    """The file in which the agent stores its state for `gossipsa client status`."""


def load_client_settings(file: Path) -> ClientSettings:
    """Read the settings. A missing file at the default path gives the defaults. Raises ConfigurationError."""
    if file == CLIENT_FILE and not path_exists(file):
        return ClientSettings()
    table = ConfigTable(read_toml(file), file=file, known=lambda: {"": ClientSettings.__struct_fields__})
    default = ClientSettings()
    gateways = tuple(map(str, table.take("gateways", list, [])))
    for name in gateways:
        complaint = gateway_complaint(name)
        if complaint:
            raise table.error("gateways", complaint)
    if len(gateways) > GATEWAYS_MAX:
        raise table.error("gateways", f"has {len(gateways)} entries, but must have at most {GATEWAYS_MAX}")
    settings = ClientSettings(
        gateways=gateways,
        port=table.take_number("port", default.port, lowest=1, highest=65_535),
        vici_path=table.take_path("vici_path", default.vici_path),
        status_file=table.take_path("status_file", default.status_file),
    )
    table.end()
    return settings


def gateway_complaint(name: str) -> str:
    """Return why `name` is not a valid host name or address, or an empty string if it is valid."""
    if _NAME.fullmatch(name):
        return ""
    return f'"{name[:80]}" is neither a name nor an address, such as vpn2.example.net'
