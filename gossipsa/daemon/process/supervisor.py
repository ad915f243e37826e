"""The systemd service protocols: sd_listen_fds(3), sd_notify(3) and sd_watchdog_enabled(3)."""

import os
import socket
from collections.abc import Callable, Mapping, MutableMapping

lazy import trio

HA_SOCKET_NAME = "ha"
_FIRST_DESCRIPTOR = 3
_DESCRIPTORS_MAX = 16
_FEEDING_S = 1.0


def inherited_sockets(environment: MutableMapping[str, str], *, pid: int) -> dict[str, socket.socket]:
    """Return the sockets passed to this process by name, and remove the LISTEN_* variables.

    If no names are given, the first socket is the HA socket.
    """
    count_text = environment.pop("LISTEN_FDS", "")
    pid_text = environment.pop("LISTEN_PID", "")
    names_text = environment.pop("LISTEN_FDNAMES", "")
    if pid_text != str(pid) or not count_text.isascii() or not count_text.isdigit():
        return {}
    count = min(int(count_text), _DESCRIPTORS_MAX)
    names = names_text.split(":") if names_text else [HA_SOCKET_NAME]
    taken: dict[str, socket.socket] = {}
    for index in range(count):
        descriptor = _FIRST_DESCRIPTOR + index
        name = names[index] if index < len(names) else f"unnamed-{index}"
        os.set_inheritable(descriptor, False)
        taken.setdefault(name, socket.socket(fileno=descriptor))
    return taken


def notify_address(environment: Mapping[str, str]) -> str | None:
    """The address of the supervisor's notification socket; None if there is none."""
    path = environment.get("NOTIFY_SOCKET", "")
    if not path.startswith(("/", "@")):
        return None
    return "\0" + path[1:] if path.startswith("@") else path


def notify_supervisor(environment: Mapping[str, str], state: str) -> bool:
    """Send a state such as `READY=1` to the supervisor. Returns False if it could not be sent."""
    if (address := notify_address(environment)) is None:
        return False
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as notify:
            notify.setblocking(False)
            notify.sendto(state.encode(), address)
    except OSError:
        return False
    return True


def watchdog_interval_s(environment: Mapping[str, str], *, pid: int) -> float | None:
    """The supervisor's watchdog timeout for this process; None if there is no watchdog."""
    text = environment.get("WATCHDOG_USEC", "")
    if environment.get("WATCHDOG_PID", str(pid)) != str(pid) or not text.isascii() or not text.isdigit():
        return None
    return int(text) / 1_000_000 or None


async def feed_watchdog(
    environment: Mapping[str, str], *, pid: int, is_well: Callable[[float], bool]
) -> None:
    """Send watchdog keepalives for as long as the daemon makes progress, until cancelled.

    Args:
        is_well: returns whether the daemon has made progress within the given number of seconds.
    """
    interval_s = watchdog_interval_s(environment, pid=pid)
    if interval_s is None:
        return
    while True:
        if is_well(interval_s / 2):
            notify_supervisor(environment, "WATCHDOG=1")
        # Often, because a pause of the whole host counts against the timeout too.
        await trio.sleep(min(interval_s / 4, _FEEDING_S))
