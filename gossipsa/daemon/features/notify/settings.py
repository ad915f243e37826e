"""The settings of `[[notify]]`."""

from dataclasses import dataclass
from ipaddress import ip_address

from gossipsa.config_files.config_table import ConfigTable
from gossipsa.config_files.setting_checks import check_range
from gossipsa.identifiers import IpAddress

ANY = "any"


@dataclass(frozen=True, slots=True, kw_only=True)
class NotifyProgram:
    """One program that runs when the state of an address group changes on this gateway."""

    command: tuple[str, ...] = ()
    """The program's absolute path, and its arguments. No shell is used."""
    on: str = ANY
    """The state in which it runs: `"master"`, `"backup"`, `"fault"` or `"stop"`. With `"any"`, it runs in all
    of them, with four more arguments: `type`, `name`, the state in capitals, and `priority`."""
    address: IpAddress | None = None
    """Any address of the group. If this is not set, the program runs for each group."""
    type: str = "INSTANCE"
    """The first added argument: `"INSTANCE"` or `"GROUP"`."""
    name: str = ""
    """The second added argument. If it is empty, the group's first address is passed."""
    priority: int = 100
    """The fourth added argument; 0 to 255. It has no other effect."""
    user: str = ""
    """The user as whom the program runs; root if empty."""
    group: str = ""
    """Its Unix group; the user's primary group if empty."""
    timeout_s: float = 60.0
    """After this time the program is killed, so that the next one can run; 100 ms to 1 h."""

    def __post_init__(self) -> None:
        check_range("priority", self.priority, 0, 255)
        check_range("timeout_s", self.timeout_s, 0.1, 3_600.0)


def take_program(table: ConfigTable) -> NotifyProgram:
    command = table.take_texts("command")
    if not command or not command[0].startswith("/"):
        raise table.error("command", 'must start with an absolute path, as in ["/usr/local/bin/vpn-moved"]')
    text = table.take("address", str, "")
    try:
        address = ip_address(text) if text else None
    except ValueError:
        raise table.error(
            "address", f"is {text[:64]!r}, but must be an IP address without a prefix"
        ) from None
    return table.take_settings(
        NotifyProgram(),
        command=command,
        address=address,
        on=table.take_choice("on", (ANY, "master", "backup", "fault", "stop"), ANY),
        type=table.take_choice("type", ("INSTANCE", "GROUP"), "INSTANCE"),
    )
