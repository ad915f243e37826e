"""`gossipsa rehearse --for-real CLIENT`: a switchover of one client to its standby and back."""

import time
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask, ask_summary
from gossipsa.cli.inspect.explain import find
from gossipsa.cli.inspect.found_client import FoundClient
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural

POLL_S = 0.3
_PATIENCE_S = 30.0


class RehearsalError(GossipsaError):
    """The client could not be moved, or did not return. The message names its current owner."""


class RealRehearsal(msgspec.Struct, frozen=True, kw_only=True):
    """The result of moving one client to its standby and back."""

    client: str
    """The client's identity."""
    gateway: str
    """The gateway that serves the client before and after."""
    taker: str
    """The standby to which the client was moved."""
    went_s: float
    """Seconds until the standby was seen to serve the client."""
    returned_s: float
    """Seconds until the client was seen to be back."""


def there_and_back(config: Path, text: str, *, quiet: bool = False) -> RealRehearsal:
    """Move the client and reclaim it, printing progress unless `quiet`. Raises RehearsalError."""
    here = ask_summary(config)["name"]
    client = _the_one(config, text)
    name = plain(client.names[0])
    if client.owner != here:
        raise RehearsalError(f"{name} is served by {client.owner}. Run this command on that gateway")
    if not client.taker:
        raise RehearsalError(
            f"{name} is unprotected and cannot be moved. `gossipsa explain {name}` gives the reason"
        )
    begun_s = time.monotonic()
    ask(config, "move", client=client.client)
    there = _await_owner(config, client, other_than=here)
    went_s = time.monotonic() - begun_s
    if not quiet:
        print(f"{name} moved from {here} to {there} in {went_s:.1f} s.", flush=True)
    begun_s = time.monotonic()
    ask(config, "call-back", client=client.client, about=there)
    _await_owner(config, client, other_than=there)
    returned_s = time.monotonic() - begun_s
    if not quiet:
        print(f"{name} moved back from {there} to {here} in {returned_s:.1f} s.")
    return RealRehearsal(
        client=name, gateway=here, taker=there, went_s=round(went_s, 3), returned_s=round(returned_s, 3)
    )


def _the_one(config: Path, text: str) -> FoundClient:
    found = [client for client in find(config, text)[0] if client.owner]
    if not found:
        raise RehearsalError(f"no connected client matches '{plain(text)}'. `gossipsa clients` lists them")
    if len(found) > 1:
        raise RehearsalError(
            f"'{plain(text)}' matches {plural(len(found), 'client')}. Choose one by its virtual IP or client "
            "ID, which `gossipsa explain` shows"
        )
    return found[0]


def _await_owner(config: Path, client: FoundClient, *, other_than: str) -> str:
    """Wait until the client has a new owner, and return its name."""
    deadline_s = time.monotonic() + _PATIENCE_S
    while time.monotonic() < deadline_s:
        time.sleep(POLL_S)
        for found in find(config, client.client)[0]:
            if found.owner_answers and found.owner != other_than:
                return found.owner
    raise RehearsalError(
        f"{plain(client.names[0])} did not move within {_PATIENCE_S:g} s, and {other_than} still serves it. "
        "`gossipsa explain` shows what happened"
    )
