"""The file that tells a restarted gossipsa until when the previous charon was not shutting down.

It begins with a time as in /proc/uptime. strongSwan's drop-in writes it before a stop and after a crash. The
first writer wins, because only the charon that gossipsa last followed had clients with records.
"""

from contextlib import suppress
from pathlib import Path

from gossipsa.backends.strongswan.vici.charon_process import uptime_s

STOP_MARKER = "charon-stopped"
"""Its name in the directory of the admin socket."""


def write_stop_marker(path: Path, *, has_exited: bool) -> None:
    """Announce a stop. A charon that has already exited, as after a signal, began at an unknown time."""
    with suppress(OSError), path.open("x") as file:
        file.write(f"{0 if has_exited else uptime_s()}\n")


def take_stop_marker(path: Path) -> float | None:
    """Return the time, if the file has one, and remove the file."""
    with suppress(OSError, ValueError, IndexError):
        content = path.read_bytes()
        path.unlink()
        return float(content.split()[0])
    return None
