"""The answers about a user's sessions, from other gateways and to `gossipsa disconnect`."""

from typing import Annotated

import msgspec

_ClientId = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{32}\Z")]


class Session(msgspec.Struct, frozen=True, kw_only=True):
    """One IKE_SA of a user."""

    client: _ClientId
    """The client ID, in hexadecimal."""
    identity: str
    """The EAP identity, or else the IKE identity."""
    virtual_ips: tuple[str, ...]
    """The client's virtual IPs."""
    gateway: str
    """The owner; empty for a client that has had none since a failure."""


class FoundSessions(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's answer to `sessions`."""

    sessions: tuple[Session, ...]
    aliases: tuple[_ClientId, ...]
    """The IDs that these clients get if a restarted gossipsa finds them without their records."""
    rekeyed: tuple[_ClientId, ...]
    """The sessions that got their IDs from this gossipsa process, and whose IKE_SAs come from rekeys."""
    similar: tuple[str, ...]
    """The identities of other clients that `gossipsa explain` would show."""
    is_complete: bool
    """False while charon may have clients that gossipsa does not know."""
    is_truncated: bool


class Disconnection(msgspec.Struct, frozen=True, kw_only=True):
    """The result of `gossipsa disconnect`."""

    complete: bool
    """True if every gateway has answered, and all sessions that matched have ended."""
    ended: tuple[Session, ...]
    """The sessions that no answering gateway has any longer."""
    remaining: tuple[Session, ...]
    """The sessions whose owner has not confirmed their end."""
    unasked: dict[str, str]
    """The gateways that could not be asked and may serve the user, each with the reason."""
