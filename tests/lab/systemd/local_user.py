"""An unprivileged process that tries to use the HA port and the daemon's files."""

import errno
import os
import socket
import subprocess
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from itertools import product
from multiprocessing import get_context

PORT = 4510
OURS, CHARONS = "127.0.0.1", "127.0.0.2"
NOBODY = 65534
_ADDRESSES = (OURS, CHARONS, "0.0.0.0", "::", f"::ffff:{OURS}", f"::ffff:{CHARONS}")
_SHARING = ((socket.SO_REUSEADDR, 1), (socket.SO_BINDTODEVICE, b"lo"))
_OPTIONS = ((), _SHARING[:1], _SHARING, ((socket.SO_REUSEPORT, 1),))
_FOUR_NOPS = b"\x01" * 4
_kept: list[socket.socket] = []


def start():
    """Return a function that runs functions of this module in one process of the user nobody."""
    pool = ProcessPoolExecutor(1, get_context("fork"), initializer=_become_nobody)
    return lambda function, *arguments: pool.submit(function, *arguments).result()


def _become_nobody():
    os.setgroups([])
    os.setresgid(NOBODY, NOBODY, NOBODY)
    os.setresuid(NOBODY, NOBODY, NOBODY)


def _socket(address, options=(), kind=socket.SOCK_DGRAM):
    opened = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    for option, value in options:
        opened.setsockopt(socket.SOL_SOCKET, option, value)
    return opened


def binds(addresses=_ADDRESSES):
    """Count the ways in which binding the port succeeds."""
    count = 0
    for address, options in product(addresses, _OPTIONS):
        with _socket(address, options) as opened:
            try:
                opened.bind((address, PORT))
                count += 1
            except OSError as error:
                if error.errno not in (errno.EPERM, errno.EADDRINUSE):
                    raise
    return count


def sends():
    """Count the ways in which sending to the port succeeds, also from the sockets that are kept."""
    count = 0
    with _socket(OURS) as plain, _socket(OURS) as with_options, _socket("::") as mapped:
        with_options.setsockopt(socket.IPPROTO_IP, socket.IP_OPTIONS, _FOUR_NOPS)
        for sender, address in product((plain, with_options, mapped, *_kept), (OURS, CHARONS)):
            prefix = "::ffff:" if sender.family == socket.AF_INET6 else ""
            with suppress(PermissionError):
                sender.sendto(b"forged", (prefix + address, PORT))
                count += 1
    return count


def keep(address, port=PORT):
    """Bind so that the kernel prefers this socket to systemd's, keep the socket, and return its port."""
    _kept.append(_socket(address, _SHARING))
    _kept[-1].bind((address, port))
    _kept[-1].setblocking(False)
    return _kept[-1].getsockname()[1]


def forge():
    """Send to gossipsa from the socket that was kept last."""
    _kept[-1].sendto(b"forged", (OURS, PORT))


def received():
    """Count the datagrams that the kept sockets have received since the last call."""
    count = 0
    for each in _kept:
        with suppress(BlockingIOError):
            while each.recv(65535):
                count += 1
    return count


def release():
    while _kept:
        _kept.pop().close()


def uses_other_ports():
    """Use the neighbouring UDP ports, and the same TCP port. Raises OSError."""
    for port in (PORT - 1, PORT + 1):
        with _socket(OURS) as opened:
            opened.settimeout(5)
            opened.bind((OURS, port))
            opened.sendto(b"own", (OURS, port))
            opened.recv(3)
    with _socket(OURS, kind=socket.SOCK_STREAM) as listener:
        listener.bind((OURS, PORT))
        listener.listen()
        socket.create_connection((OURS, PORT), timeout=5).close()
    return "yes"


def other_routes(pid):
    """Return the other sources of keys that are accessible."""
    found = []
    for file in ("/etc/gossipsa/gateway.key", *(f"/proc/{pid}/{name}" for name in ("mem", "environ", "fd"))):
        with suppress(PermissionError):
            os.close(os.open(file, os.O_RDONLY))
            found.append(file)
    for path in ("/run/gossipsa/admin.sock", "/run/charon.vici"):
        with suppress(PermissionError), socket.socket(socket.AF_UNIX) as connection:
            connection.connect(path)
            found.append(path)
    for command in (["ip", "xfrm", "state"], ["gossipsa", "ha-guard", "detach"]):
        if subprocess.run(command, capture_output=True, check=False).returncode == 0:
            found.append(" ".join(command))
    return found
