"""Errors of the charon adapter."""

from gossipsa.errors import IkeDaemonError, IkeDaemonUnavailableError


class CharonUnavailableError(IkeDaemonUnavailableError):
    """charon is not running, has died, or does not read its messages. The request's outcome is unknown."""


class CharonRefusedError(IkeDaemonError):
    """charon, as it is configured, cannot carry out the request. Nothing changed."""
