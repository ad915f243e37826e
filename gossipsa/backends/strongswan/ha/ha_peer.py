"""Checks that the other end of the HA link is charon.

This is the second line of defence, for hosts without the guard in `gossipsa.backends.ha_guard`. charon runs
on without its `ha` plugin if another process has its port, so a VICI connection alone proves nothing.
"""

import os
from collections.abc import Collection

from gossipsa.backends.ha_guard.protection import describe_foreign
from gossipsa.backends.ha_guard.sockets import udp_sockets
from gossipsa.identifiers import Endpoint

_READ_ATTEMPTS = 3
"""How often to read the kernel's socket table, which can omit a socket if others are closed meanwhile."""


class HaPeer:
    """The socket to which gossipsa sends keys, and from which it accepts them."""

    def __init__(self, *, ha_local: Endpoint, ha_remote: Endpoint) -> None:
        self._ours, self._theirs = ha_local, ha_remote
        self._uids: frozenset[int] = frozenset()
        self._has_plugin = False
        self._is_verified = False

    def expect(self, *, uid: int, plugins: Collection[str]) -> None:
        """Start over for a new VICI connection, with the user and the plugins of that charon."""
        self._uids = frozenset((0, os.geteuid(), uid))
        self._has_plugin = "ha" in plugins
        self._is_verified = False

    def refusal(self) -> str | None:
        """Return why this charon's link cannot be trusted, or None if it can.

        A successful check is cached until `expect` is called: no other socket can bind either end while
        charon lives, and
        the messages that charon sent before it exited must still be read.
        """
        if self._is_verified:
            return None
        reason = self._foreign_socket() or self._missing_plugin() or self._missing_socket()
        self._is_verified = reason is None
        return reason

    def refusal_to_send(self) -> str | None:
        """Like `refusal`, but check the socket again: another process may have the port if charon exited."""
        return self._missing_socket() if self._is_verified else self.refusal()

    def _foreign_socket(self) -> str | None:
        try:
            bound = [each for port in {self._ours.port, self._theirs.port} for each in udp_sockets(port)]
        except OSError as error:
            return _unreadable(error)
        for each in bound:
            if each.uid not in self._uids and (each.covers(self._ours) or each.covers(self._theirs)):
                return describe_foreign(each)
        return None

    def _missing_plugin(self) -> str | None:
        if self._has_plugin:
            return None
        return "charon runs without its `ha` plugin. Run `gossipsa doctor` for the cause, then restart charon"

    def _missing_socket(self) -> str | None:
        wanted = (self._theirs, self._ours)
        try:
            for _ in range(_READ_ATTEMPTS):
                bound = udp_sockets(self._theirs.port, versions=(self._theirs.address.version,))
                if any((each.local, each.remote) == wanted and each.uid in self._uids for each in bound):
                    return None
        except OSError as error:
            return _unreadable(error)
        return (
            f"charon does not listen for HA messages from {self._ours} at {self._theirs}. If charon is "
            "running, check charon.plugins.ha.local and charon.plugins.ha.remote"
        )


def _unreadable(error: OSError) -> str:
    return f"cannot check who owns the HA port: {error.filename}: {error.strerror}. Make /proc readable"
