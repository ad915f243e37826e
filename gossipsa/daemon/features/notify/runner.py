"""The process `gossipsa notify`: follows the daemon across its restarts, and feeds `Programs`."""

import signal
import threading
import time
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from queue import Empty, SimpleQueue

import msgspec

from gossipsa.backends.services import is_gossipsa_expected, is_shutting_down
from gossipsa.daemon.admin.admin_client import follow_daemon
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.features.notify.programs import AddressStates, Programs, log
from gossipsa.errors import ConfigurationError, GossipsaError

_RESTART_S = 10.0
"""A daemon that is back within this time has not stopped."""
_RETRY_S = 0.2


class _Signal(Enum):
    DISCONNECTED = auto()
    TERMINATED = auto()


def run(configuration: Configuration) -> None:
    """Run the programs until SIGTERM, and then those that are still due."""
    news: SimpleQueue[AddressStates | _Signal] = SimpleQueue()
    signal.signal(signal.SIGTERM, lambda *_: news.put(_Signal.TERMINATED))
    threading.Thread(target=_follow, args=(configuration.admin_socket, news), daemon=True).start()
    programs, has_just_stopped = Programs(), False
    while True:
        try:
            item = news.get(timeout=_RESTART_S if has_just_stopped else None)
        except Empty:
            programs.stop(keeps_addresses=True)
            has_just_stopped = False
            continue
        if item is _Signal.TERMINATED:
            if is_shutting_down():
                programs.stop(keeps_addresses=False)
            elif has_just_stopped and not is_gossipsa_expected():
                programs.stop(keeps_addresses=True)
            return
        has_just_stopped = item is _Signal.DISCONNECTED
        if isinstance(item, AddressStates):
            try:
                configuration = load_configuration(configuration.file)
            except ConfigurationError as error:
                log(f"{error}; using the previous configuration", is_warning=True)
            programs.update(configuration, item)


def _follow(socket: Path, news: SimpleQueue[AddressStates | _Signal]) -> None:
    while True:
        was_connected = False
        with suppress(GossipsaError, msgspec.ValidationError):
            for line in follow_daemon(socket, {"op": "watch-addresses"}):
                news.put(msgspec.convert(line, AddressStates))
                was_connected = True
        if was_connected:
            news.put(_Signal.DISCONNECTED)
        time.sleep(_RETRY_S)
