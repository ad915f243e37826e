"""The daemon's entry point: hardening, inherited sockets, signals, and the choice of backends."""

import errno
import faulthandler
import logging
import os
import signal
import socket
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

import msgspec
import trio

from gossipsa.backends.ike_daemon import IkeDaemon
from gossipsa.backends.kernel.architecture import require_supported
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.memory.ike_daemon import MemoryIkeDaemon
from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.events.event_log import EventLog, EventLogHandler
from gossipsa.daemon.events.line_writer import LineWriter
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.daemon.process.collector import freeze_survivors
from gossipsa.daemon.process.graceful_restart import Successor, addressee, end_running
from gossipsa.daemon.process.hardening import harden_process
from gossipsa.daemon.process.main_pid import renew_main_pid
from gossipsa.daemon.process.shared_ha_socket import DAEMON, share_ha_socket
from gossipsa.daemon.process.supervisor import (
    HA_SOCKET_NAME,
    feed_watchdog,
    inherited_sockets,
    notify_supervisor,
)
from gossipsa.daemon.service import Service, open_service
from gossipsa.errors import AddressAbsentError, ConfigurationError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.wire.keyring import Keyring
lazy from gossipsa.backends.ha_guard.protection import inspect_protection
lazy from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel, open_xfrm_kernel
lazy from gossipsa.backends.kernel.xfrm.preload import preload_ciphers
lazy from gossipsa.backends.memory.kernel import MemoryKernel, MemoryKernelSettings, open_memory_kernel
lazy from gossipsa.backends.strongswan.adapter import Charon

logger = logging.getLogger(__name__)


def run_daemon(
    configuration: Configuration, *, replaces: bool = False, ha_socket_directory: Path | None = None
) -> None:
    """Run until SIGTERM or SIGINT. SIGHUP reloads the configuration.

    Args:
        replaces: first terminate the daemon that is running with this configuration.
        ha_socket_directory: where to share the HA socket with its keeper, if no supervisor passes it in.

    Raises:
        GracefulRestartError: the running daemon cannot be stopped, or this one has lost its successor.
        ConfigurationError: a file or socket named in the configuration cannot be used.
        AddressAbsentError: the host does not have the listen address, or not yet.
        KernelError: the kernel backend cannot be opened.
    """
    require_supported()
    # A reload is safe to ignore during startup (the configuration was just read) and shutdown.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    # Print a traceback when the watchdog kills a hung daemon with SIGABRT. The kernel prefers the main thread
    # for that signal. Other threads keep running, and walking their stacks can cause a SIGSEGV.
    faulthandler.enable(all_threads=False)
    inherited = inherited_sockets(os.environ, pid=addressee(os.environ) if replaces else os.getpid())
    refused = harden_process()
    freeze_survivors()
    check_address(configuration.listen.address)
    keyring = configuration.keyring(unix_s=int(time.time()))
    sockets = dict(inherited)
    if ha_socket_directory and (charon := configuration.charon) and HA_SOCKET_NAME not in sockets:
        sockets[HA_SOCKET_NAME] = share_ha_socket(
            ha_socket_directory, DAEMON, local=charon.ha_local, remote=charon.ha_remote
        )
    counts = Counts()
    lines = LineWriter(counts=counts)
    log = EventLog(configuration.log, own=keyring.name, lines=lines, stream=sys.stderr)
    handler = EventLogHandler(log)
    root = logging.getLogger()
    root.addHandler(handler)
    root.setLevel(configuration.log.level.upper())
    try:
        for complaint in refused:
            logger.warning("%s", complaint)
        if configuration.xfrm is not None:
            trio.run(_preload_kernel)
        if replaces:
            end_running(configuration.admin_socket)
            renew_main_pid(os.environ)
        trio.run(partial(_run, sockets=sockets), configuration, keyring, inherited, log, counts)
    finally:
        root.removeHandler(handler)
        lines.close()
        log.close()


async def _run(
    configuration: Configuration,
    keyring: Keyring,
    inherited: Mapping[str, socket.socket],
    log: EventLog,
    counts: Counts,
    *,
    sockets: Mapping[str, socket.socket],
) -> None:
    stop = trio.Event()
    successor = Successor(configuration.file, inherited)
    async with AsyncExitStack() as stack:
        kernel = await stack.enter_async_context(open_kernel(configuration))
        ike = open_ike_daemon(configuration, kernel, sockets)
        service = await stack.enter_async_context(
            open_service(
                configuration,
                keyring=keyring,
                kernel=kernel,
                ike=ike,
                log=log,
                counts=counts,
                more_counts=partial(_counts_of, kernel, ike),
                successor=successor,
            )
        )
        async with trio.open_nursery() as nursery:
            await nursery.start(_wait_for_signal, stop, successor)
            await nursery.start(_serve, service, stop, successor, nursery.cancel_scope)
            await nursery.start(_reload_on_hangup, service, stop)
            notify_supervisor(os.environ, "READY=1")
            await feed_watchdog(os.environ, pid=os.getpid(), is_well=service.is_well)
    successor.check()


async def _serve(
    service: Service,
    stop: trio.Event,
    successor: Successor,
    everything: trio.CancelScope,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    await service.run(stop, task_status=task_status)
    notify_supervisor(os.environ, successor.exit_notification())
    everything.cancel()


async def _wait_for_signal(
    stop: trio.Event, successor: Successor, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        task_status.started()
        async for _ in signals:
            successor.note_stop()
            stop.set()
            return


async def _reload_on_hangup(
    service: Service, stop: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    had_terminal = sys.stderr.isatty()
    with trio.open_signal_receiver(signal.SIGHUP) as signals:
        task_status.started()
        async for _ in signals:
            if had_terminal and not sys.stderr.isatty():
                # This SIGHUP is a real hangup: the terminal that started the daemon has closed.
                stop.set()
                return
            notify_supervisor(os.environ, f"RELOADING=1\nMONOTONIC_USEC={monotonic_ns() // 1000}")
            await service.reload()
            notify_supervisor(os.environ, "READY=1")


def check_address(address: IpAddress) -> None:
    """Raise AddressAbsentError unless the host has the address."""
    family = socket.AF_INET6 if address.version == 6 else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((str(address), 0))
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            raise AddressAbsentError(
                f"gateway.listen: this host does not have the address {address}; bring its interface up, or "
                "correct the setting"
            ) from None


async def _preload_kernel() -> None:
    """Make the kernel load its ciphers now. Otherwise the first SA of each stalls the SAD for seconds."""
    for missing in await preload_ciphers():
        logger.info("this kernel does not support the cipher %s", missing)


@asynccontextmanager
async def open_kernel(configuration: Configuration) -> AsyncIterator[XfrmKernel | MemoryKernel]:
    """Open the configured kernel backend. Raises KernelError."""
    if configuration.xfrm is None:
        listen = Endpoint(configuration.gateway.ike_addresses[0], configuration.gateway.ike_port)
        async with open_memory_kernel(MemoryKernelSettings(listen=listen)) as memory:
            yield memory
        return
    # Until setup has restarted charon, a new device makes it look for other paths to its clients.
    is_linked = configuration.charon is None or "charon.plugins.ha.remote" in read_settings()
    async with open_xfrm_kernel(configuration.xfrm, creates_device=is_linked) as xfrm:
        yield xfrm


def open_ike_daemon(
    configuration: Configuration, kernel: Kernel, inherited: Mapping[str, socket.socket]
) -> IkeDaemon:
    """Open the configured IKE daemon backend.

    Raises:
        ConfigurationError: the HA socket cannot be opened.
    """
    if configuration.charon is None:
        return MemoryIkeDaemon(kernel)
    ha_socket = inherited.get(HA_SOCKET_NAME)
    if ha_socket is None:
        logger.warning(
            "the HA socket %s was not passed in by systemd, so messages that charon sends while gossipsa "
            "is down are lost. Enable gossipsa.socket (docs/installation.md), or use --share-ha-socket",
            configuration.charon.ha_local,
        )
    for problem in inspect_protection(
        configuration.charon.ha_local, configuration.charon.ha_remote
    ).problems():
        logger.warning("%s", problem)
    try:
        if ha_socket is not None:
            # systemd only binds. A connected socket accepts datagrams from charon's address alone.
            remote = configuration.charon.ha_remote
            ha_socket.connect((str(remote.address), remote.port))
        return Charon.open(
            configuration.charon, inherited=ha_socket, needs_kernel_sas=configuration.xfrm is not None
        )
    except OSError as error:
        raise ConfigurationError(
            f"{configuration.file}: ike.ha_local: cannot bind {configuration.charon.ha_local}: "
            f"{error.strerror}"
        ) from None


def _counts_of(kernel: XfrmKernel | MemoryKernel, ike: IkeDaemon) -> dict[str, int]:
    """The counters of the kernel and IKE daemon backends, by metric name."""
    of_kernel = msgspec.structs.asdict(kernel.counters).items()
    counts = {f"kernel_{name}": number for name, number in of_kernel if isinstance(number, int)}
    return counts | {f"ike_{name}": number for name, number in ike.counters.items()}
