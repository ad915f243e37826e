"""Sends a signal at a chosen step of a gossipsa daemon, without knowing the installer's code.

A step is a batch of netlink requests that changes the kernel, or a burst of HA messages to charon.
"""

import ctypes
import mmap
import os
from collections.abc import Callable, Sequence
from typing import Any

from gossipsa.backends.kernel.xfrm.codec.uapi import XfrmMessageType
from gossipsa.backends.netlink.framing import NETLINK_XFRM
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.strongswan.ha.ha_attributes import MessageType
from gossipsa.backends.strongswan.ha.ha_sender import HaSender


class _Order(ctypes.Structure):
    _fields_ = (
        *((name, ctypes.c_int) for name in ("daemon", "steps_left", "victim", "signal")),
        ("wanted", ctypes.c_char * 64),
        ("tripped_by", ctypes.c_char * 256),
    )


class Tripwire:
    """Create it before the daemons start: they are forks of this process, and share its order."""

    def __init__(self) -> None:
        self._order = _Order.from_buffer(mmap.mmap(-1, ctypes.sizeof(_Order)))
        self._watch(RequestSocket, "execute", _netlink_name)
        self._watch(HaSender, "send_now", lambda _, message: MessageType(message[1]).name)

    @property
    def tripped_by(self) -> str:
        """The message types of the step before which the signal was sent; empty if it was not sent."""
        return self._order.tripped_by.decode()

    def set(self, *, daemon: int, step: int, having: str, victim: int, signal: int) -> None:
        """Signal a process before the daemon's nth step from now, among those `having` a message type."""
        order = self._order
        order.steps_left, order.victim, order.signal = step, victim, signal
        order.wanted, order.tripped_by = having.encode(), b""
        order.daemon = daemon

    def clear(self) -> None:
        self._order.daemon = 0

    def _watch(self, owner: type, method: str, name_of: Callable[[Any, bytes], str]) -> None:
        original, order = getattr(owner, method), self._order

        def watched(sender: Any, messages: Sequence[bytes]) -> Any:
            if messages and order.daemon == os.getpid():
                names = "+".join(dict.fromkeys(name_of(sender, each) for each in messages)).encode()
                order.steps_left -= order.wanted in names
                if order.steps_left == 0:
                    order.daemon, order.tripped_by = 0, names
                    os.kill(order.victim, order.signal)
            return original(sender, messages)

        setattr(owner, method, watched)


def _netlink_name(socket: RequestSocket, message: bytes) -> str:
    return XfrmMessageType(message[4]).name if socket.protocol == NETLINK_XFRM else "ROUTING"
