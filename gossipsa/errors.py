"""The base classes of gossipsa's errors. They tell a caller which party is at fault, and so how to react."""


class GossipsaError(Exception):
    """Base of all errors raised by gossipsa."""


class CallerError(GossipsaError):
    """A function was called with invalid arguments or in an invalid state. No state changed."""


class ConfigurationError(CallerError):
    """A configuration file or a combination of settings cannot be used. No state changed."""


class AddressAbsentError(GossipsaError):
    """The host lacks an address that the configuration names. It may appear later, so a restart can help."""


class PeerError(GossipsaError):
    """A peer (gateway, client or IKE daemon) sent invalid data. No state changed."""


class KernelError(GossipsaError):
    """The kernel refused a request.

    Attributes:
        errno: positive errno of the kernel's answer.
    """

    def __init__(self, message: str, *, errno: int) -> None:
        super().__init__(message)
        self.errno = errno


class IkeDaemonError(GossipsaError):
    """The local IKE daemon refused a request, or is not running."""


class IkeDaemonUnavailableError(IkeDaemonError):
    """The IKE daemon is unreachable for now. This does not mean that it refused the request."""


class ClientNotHeldError(IkeDaemonError):
    """The IKE daemon does not have the client. Any SAs in the kernel were left by a daemon that crashed."""
