"""Finds the users who may use the HA link.

With `charon.user`, charon opens its HA socket as root and drops privileges afterwards, so that user needs no
access. Only a charon that systemd starts as another user (`User=`) does.
"""

import pwd
import subprocess
from collections.abc import Iterable
from contextlib import suppress

from gossipsa.backends.services import CHARON_UNITS, child_environment
from gossipsa.errors import ConfigurationError

_TIMEOUT_S = 10


def trusted_uids(names: Iterable[str]) -> frozenset[int]:
    """Return root, the named users and the users of charon's units. Raises ConfigurationError."""
    uids = {0, *map(_uid_of, names)}
    for name in _unit_users():
        # A unit whose user does not exist cannot start. That must not leave the port unguarded.
        with suppress(ConfigurationError):
            uids.add(_uid_of(name))
    return frozenset(uids)


def _unit_users() -> list[str]:
    command = ["systemctl", "show", "--property=User", "--value", *CHARON_UNITS]
    try:
        shown = subprocess.run(
            command, capture_output=True, text=True, check=True, timeout=_TIMEOUT_S, env=child_environment()
        )
    except OSError, subprocess.SubprocessError:
        return []
    return shown.stdout.split()


def _uid_of(name: str) -> int:
    if name.isascii() and name.isdigit() and int(name) < 2**32 - 1:
        return int(name)
    try:
        return pwd.getpwnam(name).pw_uid
    except KeyError:
        raise ConfigurationError(f"--user: there is no user {name!r}. Give a user name or a uid") from None
