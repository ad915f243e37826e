"""Why a session has ended, and who acted."""

from enum import IntEnum


class EndReason(IntEnum):
    """The numbers are sent and stored, and never reused. One that a later release has added is `UNKNOWN`."""

    UNKNOWN = 0
    CLIENT = 1
    TIMEOUT = 2
    TERMINATED = 3
    DISCONNECT = 4
    EXPIRED = 5
    RECONNECTING = 6
    SHUTDOWN = 7
    NOT_TAKEN_OVER = 8
    REPLACED = 9
    NOT_REAUTHENTICATED = 10
    DUPLICATE_ADDRESS = 11
    NOT_IMPORTED = 12

    @classmethod
    def _missing_(cls, value: object) -> EndReason:
        return cls.UNKNOWN

    @property
    def word(self) -> str:
        """The name in events and JSON, such as `not-taken-over`."""
        return self.name.lower().replace("_", "-")

    @property
    def text(self) -> str:
        """The explanation for an operator."""
        return _TEXTS[self]


_TEXTS = {
    EndReason.UNKNOWN: "the reason is unknown; charon's log may have it",
    EndReason.CLIENT: "the client closed the session",
    EndReason.TIMEOUT: "the client stopped answering, and charon gave up",
    EndReason.TERMINATED: "charon terminated the session, for swanctl, RADIUS or one of its own limits",
    EndReason.DISCONNECT: "the operator ended the session with gossipsa disconnect",
    EndReason.EXPIRED: "gossipsa ended the session, because its RADIUS Session-Timeout had expired",
    EndReason.RECONNECTING: "gossipsa ended the session, because this gateway connects to the peer again",
    EndReason.SHUTDOWN: "strongSwan was stopped before the client had moved",
    EndReason.NOT_TAKEN_OVER: "the session's gateway failed, and no other gateway took it over",
    EndReason.REPLACED: "a new login of the same client replaced the session",
    EndReason.NOT_REAUTHENTICATED: "gossipsa ended the session, because the client did not reauthenticate",
    EndReason.DUPLICATE_ADDRESS: "gossipsa ended the session, because another client had its virtual IP",
    EndReason.NOT_IMPORTED: "gossipsa told the client to reconnect, because charon could not import it",
}
