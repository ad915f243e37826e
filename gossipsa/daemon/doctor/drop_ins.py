"""A drop-in that systemd lacks. `gossipsa doctor` warns of it, and `gossipsa setup` writes it."""

from pathlib import Path
from typing import NamedTuple

from gossipsa.findings import Check, Finding, warning

SYSTEMD_SETTINGS = Path("/etc/systemd")
_NAME = "zz-gossipsa.conf"
"""The drop-in whose name sorts last takes precedence."""


class DropIn(NamedTuple):
    """Settings that one of systemd's files lacks."""

    extends: str
    """That file, relative to /etc/systemd."""
    lines: tuple[str, ...]
    """A section's header, and its settings."""
    check: Check
    cause: str
    """What goes wrong without the settings."""
    side_effect: str = ""
    """If there is one, `setup` leaves the decision to the operator."""

    @property
    def file(self) -> Path:
        return SYSTEMD_SETTINGS / f"{self.extends}.d" / _NAME

    @property
    def finding(self) -> Finding:
        by_hand = f"write the lines {', '.join(f'`{each}`' for each in self.lines)} to {self.file}"
        if self.side_effect:
            return warning(self.check, self.cause, f"unless it matters that {self.side_effect}, {by_hand}")
        return warning(self.check, self.cause, f"run `gossipsa setup` again, or {by_hand}")


def present_drop_ins() -> list[Path]:
    """The drop-ins with gossipsa's name. The operator may have written some of them."""
    return sorted(SYSTEMD_SETTINGS.glob(f"**/*.d/{_NAME}"))
