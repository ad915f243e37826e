"""A request on the admin socket, as its handlers get it."""

from collections.abc import Awaitable, Callable
from typing import Annotated

import msgspec
import trio

from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.daemon.admin.gateway_answers import EVENT_NUMBER_MAX
from gossipsa.daemon.admin.session_list import SessionSearch
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import CLIENT_ID_BYTES, ClientId


class RequestError(GossipsaError):
    """A request cannot be fulfilled. The message is sent to the admin client."""


class Request(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One request on the admin socket. Each operation accepts only its own fields."""

    op: str
    """The operation."""
    client: str | None = None
    """A client ID in hexadecimal."""
    state: str | None = None
    """The client's IKE and ESP state in the mesh's wire encoding, as base64."""
    trust: str | None = None
    """A trust list in its wire encoding, as base64."""
    identities: str | None = None
    """The contents of the file that `gossipsa authority renew` wrote."""
    address: str | None = None
    """A service address."""
    action: str | None = None
    """`move`, `pin` or `unpin`."""
    to: str | None = None
    """The name of the gateway to which the service address moves."""
    # The core sends these two to other gateways, so they must fit the fields of `AskGateway`.
    about: Annotated[str, msgspec.Meta(max_length=512)] | None = None
    """A client's name or address, or a gateway's name; at most 512 characters."""
    since: dict[str, Annotated[int, msgspec.Meta(ge=0, le=EVENT_NUMBER_MAX)]] | None = None
    """By gateway name, the `number` of the last event already seen. Only later events are returned."""
    clients: ClientChoice | None = None
    """Which clients to list; all of them if this is not given."""
    alone: bool = False
    """If true, only this gateway answers, and no other is asked."""
    program: str | None = None
    """The path of the gossipsa program to run, if it is not the one that is running."""
    until_restart: bool = False
    """If true, the drain is not saved, and so ends when the daemon restarts."""
    name: str | None = None
    """The name of an attachment."""
    value: bytes | None = None
    """The value of an attachment, as base64."""
    targets: tuple[str, ...] = ()
    """Addresses, or addresses with a TCP port, instead of each gateway's `[verify] targets`."""
    restarting: bool = False
    """If true, strongSwan will start again, so gateways that stop meanwhile wait for this one."""
    reconnect: bool = False
    """If true, clients that the drain cannot move are told to reconnect to another gateway."""
    search: SessionSearch | None = None
    """Which sessions to list."""


type RequestHandler = Callable[[Request], Awaitable[object]]
"""Returns the answer, which is sent as JSON. Raises GossipsaError to refuse the request."""
StreamHandler = Callable[[trio.abc.Stream], Awaitable[None]]
"""Keeps the connection, for a request without arguments. Raises GossipsaError to refuse the request."""


def client_of(request: Request) -> ClientId:
    """The client that a request names. Raises RequestError."""
    try:
        client = bytes.fromhex(request.client or "")
    except ValueError:
        client = b""
    if len(client) != CLIENT_ID_BYTES:
        raise RequestError(f"client: must be {2 * CLIENT_ID_BYTES} hexadecimal digits")
    return ClientId(client)
