"""Finds a user's sessions on all gateways, orders their end, and asks again until none is left."""

import logging

import trio

from gossipsa.core.model.inputs import EndsOrdered
from gossipsa.daemon.admin.mesh_questions import MeshAnswer
from gossipsa.daemon.admin.request import Request, RequestError
from gossipsa.daemon.admin.sessions import Disconnection, FoundSessions, Session
from gossipsa.daemon.features.task import Daemon
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.plain_text import plain

logger = logging.getLogger(__name__)

_PATIENCE_S, _ASK_AGAIN_S = 8.0, 0.25
_NAMED_MAX = 8
_FOLLOW_UPS_MAX = 300
"""One a second."""


async def disconnect(daemon: Daemon, request: Request) -> Disconnection:
    """Raises RequestError, and ends nothing, unless the text names at most one user."""
    if not (text := (request.about or "").strip()):
        raise RequestError("name an identity, a virtual IP or a client ID. `gossipsa clients` lists them")
    until_s = trio.current_time() + _PATIENCE_S
    answer = await daemon.ask_mesh("sessions", text)
    while not all(each.is_complete for each in _found(answer)) and trio.current_time() < until_s:
        await trio.sleep(_ASK_AGAIN_S)
        answer = await daemon.ask_mesh("sessions", text)
    # Only these are ended: the user may connect again at once, or another one may get the virtual IP.
    wanted = _sessions(answer)
    _require_one_user(text, list(wanted.values()), answer)
    unasked, is_truncated = _unasked(daemon, answer), any(each.is_truncated for each in _found(answer))
    ids = {*wanted, *(alias for each in _found(answer) for alias in each.aliases)}
    for each in wanted.values():
        logger.info("the operator disconnects client %s (%s)", each.client, plain(each.identity))
    left, until_s = set(wanted), trio.current_time() + _PATIENCE_S
    while left and trio.current_time() < until_s:
        await _order(daemon, ids)
        await trio.sleep(_ASK_AGAIN_S)
        answer = await daemon.ask_mesh("sessions", text)
        left = wanted.keys() & _sessions(answer).keys()
    unasked |= _unasked(daemon, answer)
    left |= {client for client, each in wanted.items() if each.gateway in unasked}
    return Disconnection(
        ended=tuple(each for client, each in wanted.items() if client not in left),
        remaining=tuple(each for client, each in wanted.items() if client in left),
        unasked=unasked,
        complete=not (left or unasked or is_truncated),
    )


async def follow_up(daemon: Daemon, owner: GatewayName, sessions: list[Session]) -> None:
    """End one user's sessions that their owner finds under other client IDs when its gossipsa is back.

    A session that has rekeyed its IKE_SA meanwhile can be recognised only by its identity and virtual IPs.
    """
    wanted = {(each.identity, each.virtual_ips) for each in sessions}
    for _ in range(_FOLLOW_UPS_MAX):
        await trio.sleep(1)
        while owner not in daemon.inspection.live_peers():  # noqa: ASYNC110
            await trio.sleep(1)
        found = None
        with RequestBoundary("follow-up of disconnect", daemon.report):
            found = (await daemon.ask_mesh("sessions", sessions[0].identity)).answers.get(owner)
        if found is not None:
            alike = {each.client for each in found.sessions if (each.identity, each.virtual_ips) in wanted}
            if renamed := alike.intersection(found.rekeyed):
                await _order(daemon, renamed)
            elif found.is_complete:
                return


async def _order(daemon: Daemon, ids: set[str]) -> None:
    await daemon.tell(EndsOrdered(clients=tuple(ClientId(bytes.fromhex(each)) for each in sorted(ids))))


def _found(answer: MeshAnswer) -> list[FoundSessions]:
    return list(answer.answers.values())


def _sessions(answer: MeshAnswer) -> dict[str, Session]:
    """By client ID. The owner's own account is preferred, and then that of a standby that is taking over."""
    told = [(name, each) for name, found in answer.answers.items() for each in found.sessions]
    told.sort(key=lambda pair: (pair[1].gateway == pair[0], not pair[1].gateway))
    return {each.client: each for _, each in told}


def _require_one_user(text: str, sessions: list[Session], answer: MeshAnswer) -> None:
    if len({each.identity for each in sessions}) > 1:
        users = ", ".join(f"{each.identity!r} (client {each.client[:16]})" for each in sessions[:_NAMED_MAX])
        raise RequestError(f"{text!r} matches different users: {users}. Nothing was ended: use a client ID")
    if not sessions and (similar := sorted({name for each in _found(answer) for name in each.similar})):
        raise RequestError(
            f"no session is authenticated as {text!r}, so nothing was ended. Use the whole identity: "
            + " or ".join(map(repr, similar[:_NAMED_MAX]))
        )


def _unasked(daemon: Daemon, answer: MeshAnswer) -> dict[str, str]:
    """The gateways that may have further sessions. A dead one cannot be told from one that is cut off."""
    reasons = {"failed": "it is down or cut off", "left": "it is shut down, or its gossipsa is stopped"}
    inspection = daemon.inspection
    unasked = {}
    for member in daemon.status().members:
        name = GatewayName(member.name)
        if name not in answer.answers and (inspection.serves_clients(name) or not member.boot):
            unasked[member.name] = reasons.get(member.state, "it has not answered")
    for own, found in answer.answers.items():
        if not found.is_complete:
            unasked[own] = "its gossipsa has not found all of charon's clients yet"
    return unasked
