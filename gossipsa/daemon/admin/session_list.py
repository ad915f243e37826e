"""The admin request `sessions`: what to search the session log for, and the answer."""

from typing import Annotated

import msgspec
from msgspec import Meta

LIMIT, LIMIT_MAX = 50, 10_000

_Text = Annotated[str, Meta(max_length=512)]


class SessionSearch(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Selects sessions. A session must match every field that is set."""

    about: _Text = ""
    """An EAP or IKE identity, virtual IP, remote address, or at least 8 leading digits of a client ID."""
    user: _Text = ""
    """The EAP identity, or else the IKE identity; also its part before an `@` or a dot, or its common
    name."""
    virtual_ip: _Text = ""
    """One of the session's virtual IPs."""
    remote: _Text = ""
    """An outer address that the client used between `since` and `until`."""
    connection: _Text = ""
    """The name of the connection in charon."""
    since: float | None = None
    """Leaves out the sessions that ended before this time, in Unix seconds."""
    until: float | None = None
    """Leaves out the sessions that started after this time, in Unix seconds."""
    current: bool = False
    """If true, only sessions in the states `current` and `waiting` match."""
    limit: Annotated[int, Meta(ge=1, le=LIMIT_MAX)] = LIMIT
    """How many sessions to return, at most 10,000. Those that started last are chosen."""


class SessionLeg(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A part of a session in which its gateway and remote address stayed the same."""

    time: float
    """When it was first recorded, in Unix seconds."""
    gateway: str
    """The owner."""
    remote_address: str
    """The client's outer address."""


class LoggedSession(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One session, from login to end, combined from the logs of all gateways that answered."""

    client: str
    """The client ID, in hexadecimal."""
    identity: str
    """The client's EAP identity, or else its IKE identity. The client chooses this text."""
    connection: str
    """The name of the connection in charon."""
    virtual_ips: tuple[str, ...]
    """The client's virtual IPs."""
    legs: tuple[SessionLeg, ...]
    """Its gateways and remote addresses, oldest first. Of more than 32, repeated ones are left out first."""
    state: str
    """`current`; `waiting` if its owner is absent, and a standby may still take it over; `ended`; or
    `unknown` if no gateway that answered has the session or saw it end."""
    start: float | None
    """When the client logged in, in Unix seconds; None if no gateway recorded the login."""
    end: float | None
    """When the session ended, in Unix seconds; None if it has not ended, or the time is unknown."""
    last_seen: float
    """The latest time at which a gateway is known to have served the session, in Unix seconds."""
    reason: str
    """Why the session ended, as in the event `client-gone`; empty in the states `current` and `waiting`."""
    detail: str
    """The reason or the state, for people. Its wording may change between versions."""


class SessionList(msgspec.Struct, frozen=True, kw_only=True):
    """The sessions that match a search."""

    sessions: tuple[LoggedSession, ...]
    """In the order in which they started."""
    more: bool
    """True if earlier sessions may match too."""
    logs: dict[str, float]
    """For each gateway that answered, when its log begins, in Unix seconds."""
    gaps: dict[str, str]
    """The gateways that could not be asked, or whose log lacks recent changes, each with the reason."""
