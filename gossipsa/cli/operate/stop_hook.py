"""`gossipsa drain --for-stop`: delays a stop of strongSwan until the daemon has drained the gateway."""

import os
import time
from pathlib import Path

import msgspec

from gossipsa.backends import services
from gossipsa.backends.strongswan.exporting.stop_marker import STOP_MARKER, write_stop_marker
from gossipsa.cli.common.asking import CONFIG_FILE, admin_socket
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError, ask_daemon
from gossipsa.daemon.features.stops.drain_progress import OVERTIME_S, STOP_LIMIT_MAX_S, StopProgress
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural

_POLL_S = 0.1
_SILENCE_S = 10.0
"""How long to wait for a daemon that hangs or is restarting."""


def drain_for_stop(config: Path, *, as_json: bool) -> None:
    """Return when strongSwan may stop. Raises GossipsaError if clients or addresses are left behind."""
    if config == CONFIG_FILE and not path_exists(config):
        # The package is installed, but this host is not a gateway yet.
        return
    socket = admin_socket(config)
    # systemd sets EXIT_CODE if the unit's main process has already ended.
    write_stop_marker(socket.with_name(STOP_MARKER), has_exited="EXIT_CODE" in os.environ)
    is_restarting = services.is_charon_restarting()
    deadline_s = time.monotonic() + STOP_LIMIT_MAX_S + OVERTIME_S + 3
    progress = StopProgress(done=False)
    while not progress.done:
        if time.monotonic() >= deadline_s:
            raise GossipsaError("the drain did not end in time. See `journalctl -u gossipsa`")
        before, progress = progress, _ask(socket, is_restarting=is_restarting)
        if progress != before and as_json:
            print(msgspec.json.encode(progress).decode(), flush=True)
        elif progress != before and progress.detail and not progress.done:
            print(f"Before strongSwan stops: {plain(progress.detail)}", flush=True)
        time.sleep(_POLL_S)
    left = [plural(progress.clients, "client")] if progress.clients else []
    if left := [*left, *progress.addresses]:
        cause = progress.detail or "new clients have connected"
        raise GossipsaError(
            f"{' and '.join(left)} did not move before the stop: {cause}. "
            "Clients may have to reconnect. `gossipsa status --safe-to-stop` shows this beforehand"
        )
    if not as_json:
        print("No protected client and no service address is left on this gateway.")


def _ask(socket: Path, *, is_restarting: bool) -> StopProgress:
    request = {"op": "drain-for-stop", "restarting": is_restarting}
    deadline_s = time.monotonic() + _SILENCE_S
    while True:
        try:
            return msgspec.convert(ask_daemon(socket, request, within_s=_SILENCE_S), StopProgress)
        except DaemonUnreachableError as error:
            if time.monotonic() >= deadline_s or not services.is_gossipsa_expected():
                raise GossipsaError(f"cannot move clients before the stop: {error}") from None
        time.sleep(5 * _POLL_S)
