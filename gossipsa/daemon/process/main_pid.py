"""Makes systemd wait for a daemon that has restarted in place, when it stops that daemon.

The old daemon sends `MAINPID=` while the successor is still its child. systemd notes that the main process is
not its own child, and at the next stop sends SIGKILL right after SIGTERM (`main_pid_alien` in its service.c).
It checks the parent again only if the PID changes, and accepts a change only from the main process. So once
systemd has inherited the successor, the successor passes the role to a shell, which passes it back.
"""

import contextlib
import logging
import os
import select
import socket
import subprocess
import threading
from collections.abc import Mapping

from gossipsa.daemon.process.supervisor import notify_address

logger = logging.getLogger(__name__)

_RELAY = 'read -r state && echo "$state" && echo >&0 && read -r state'
"""Sends one notification, confirms that on the socket that is its standard input, and waits for EOF."""
_CONFIRMED_S = 1.0
_PROCESSED_S = 60.0


def renew_main_pid(environment: Mapping[str, str]) -> None:
    """Register this process again as the service's main process. The old daemon must have exited."""
    if (address := notify_address(environment)) is None:
        return
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    ours, theirs = socket.socketpair()
    relay = None
    try:
        with theirs:
            notify.connect(address)
            relay = subprocess.Popen(["/bin/sh", "-c", _RELAY], stdin=theirs.fileno(), stdout=notify.fileno())
        notify.send(f"MAINPID={relay.pid}".encode(), socket.MSG_DONTWAIT)
        ours.sendall(f"MAINPID={os.getpid()}\n".encode())
        # systemd would ignore a notification of ours that overtook the relay's.
        if select.select([ours], [], [], _CONFIRMED_S)[0]:
            ours.recv(1)
    except OSError as error:
        logger.warning(
            "cannot register as the service's main process: %s. Run `systemctl daemon-reload`, or the next "
            "stop will kill gossipsa before it has saved its state",
            error.strerror,
        )
    # The gateway has no daemon at this moment, so do not wait for a busy systemd.
    threading.Thread(target=_end_relay, args=(relay, ours, notify), daemon=True).start()


def _end_relay(relay: subprocess.Popen[bytes] | None, ours: socket.socket, notify: socket.socket) -> None:
    """systemd refuses the PID of a process that has exited, so first wait as sd_notify_barrier(3) does."""
    with ours, notify, contextlib.suppress(OSError):
        kept, sent = socket.socketpair()
        with kept:
            with sent:
                socket.send_fds(notify, [b"BARRIER=1"], [sent.fileno()])
            select.select([kept], [], [], _PROCESSED_S)
    if relay is not None:
        relay.wait()
