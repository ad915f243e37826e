"""Attaches charon's deadline for reauthentication to each record, and enforces it after an import.

charon restarts `reauth_time` for an imported IKE_SA, and no message sets it. gossipsa therefore does what
charon's timers would have done: it starts the reauthentication, and deletes the IKE_SA `over_time` later.
Both times are those of the client's login, so no later edit changes them.
"""

import logging
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection
from gossipsa.core.model.attachments import OWN_PREFIX
from gossipsa.core.model.effects import OwnedClientChanged
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.doctor.host_facts import is_clock_synchronised
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId

logger = logging.getLogger(__name__)

ATTACHMENT = f"{OWN_PREFIX}reauth"
"""The deadline in Unix seconds, as 8 bytes in network order."""
GRACE_ATTACHMENT = f"{OWN_PREFIX}reauth-grace"
"""`over_time` in seconds, in the same form. Missing if it is unknown."""
_VALUE_BYTES = 8
_ROUNDING_S = 2
"""charon lists whole seconds. A client that keeps its deadline must get there before gossipsa acts."""
_CLIENTS_A_SECOND = 2_000
_CLIENTS_A_TURN = 512
_RETRY_S = 10.0
_TIME = re.compile(r"(0|[1-9][0-9]{0,9}) *([smhd]?)")
_UNITS_S = {"": 1, "s": 1, "m": 60, "h": 3_600, "d": 86_400}


@dataclass(slots=True)
class _Deadline:
    at_s: float
    """On trio's clock."""
    next_step_s: float
    has_asked: bool = False


class ReauthenticationTask(Task):
    def __init__(self, charon: Charon, owned: OwnedClients) -> None:
        super().__init__()
        self._charon, self._owned = charon, owned
        self._deadlines: dict[ClientId, _Deadline] = {}
        self._trusts_clock = False
        self._over_times: Mapping[str, str] | None = None
        self._has_arrivals = False
        """True if a record has a deadline, although this gateway's connections may have none."""
        owned.listen(self._note)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)

    def _note(self, change: OwnedClientChanged) -> None:
        if change.before is None and change.after is not None and change.after.attachment(ATTACHMENT):
            self._has_arrivals = True

    async def _run(self) -> None:
        while True:
            await trio.sleep(1 + len(self._deadlines) / _CLIENTS_A_SECOND)
            connections = {name: each for name, each in self._charon.connections().items() if each.reauth_s}
            if not (connections or self._deadlines or self._has_arrivals):
                continue
            self._trusts_clock, self._has_arrivals = is_clock_synchronised([]), False
            known, self._deadlines, self._over_times = self._deadlines, {}, None
            async for records in in_turns(self._owned.records(), _CLIENTS_A_TURN):
                for record in records:
                    connection = connections.get(record.state.ike_sa.connection)
                    if deadline := known.get(record.client) or await self._learn(record, connection):
                        self._deadlines[record.client] = deadline
                        if trio.current_time() >= deadline.next_step_s:
                            await self._enforce(record, deadline)

    async def _learn(self, record: ClientRecord, connection: ListedConnection | None) -> _Deadline | None:
        """Take the deadline from the record, or else from charon."""
        offset_s = time.time() - trio.current_time()  # noqa: TID251 - the only clock that gateways share
        value, at_s = record.attachment(ATTACHMENT), self._charon.reauthenticates_at_s(record.client)
        if value is not None and len(value) == _VALUE_BYTES:
            self._has_arrivals = True
            if not self._trusts_clock:
                # A clock that is ahead would end the session early.
                return None
            at_s = int.from_bytes(value) - offset_s
        elif at_s is None or connection is None:
            return None
        else:
            unix_s = max(0, round(at_s + offset_s))
            await self._owned.attach(record.client, ATTACHMENT, unix_s.to_bytes(_VALUE_BYTES))
            if self._over_times is None:
                self._over_times = await self._charon.over_times()
            over_s = over_time_s(self._over_times.get(record.state.ike_sa.connection), connection)
            if over_s is not None:
                await self._owned.attach(record.client, GRACE_ATTACHMENT, over_s.to_bytes(_VALUE_BYTES))
        return _Deadline(at_s, next_step_s=at_s + _ROUNDING_S)

    async def _enforce(self, record: ClientRecord, deadline: _Deadline) -> None:
        client = record.client
        charons_s = self._charon.reauthenticates_at_s(client)
        if not self._charon.serves(client) or (charons_s and charons_s <= deadline.at_s + _ROUNDING_S):
            return
        deadline.next_step_s = trio.current_time() + _RETRY_S
        try:
            if deadline.has_asked:
                await self._charon.delete_ike_sa(client, EndReason.NOT_REAUTHENTICATED)
                logger.info("client %s has not reauthenticated in time; deleting its IKE_SA", client.hex())
                over_s = None
            else:
                await self._charon.reauthenticate(client)
                grace = record.attachment(GRACE_ATTACHMENT)
                over_s = None if grace is None else int.from_bytes(grace[:_VALUE_BYTES])
        except IkeDaemonError as error:
            logger.warning("cannot make client %s reauthenticate, retrying: %s", client.hex(), error)
            return
        deadline.has_asked = True
        # charon's restarted timer ends a session whose `over_time` is unknown.
        deadline.next_step_s = float("inf") if over_s is None else deadline.at_s + over_s + _ROUNDING_S


def open_task(daemon: Daemon) -> Task:
    return ReauthenticationTask(daemon.ike, daemon.owned) if isinstance(daemon.ike, Charon) else Task()


def over_time_s(text: str | None, listed: ListedConnection) -> int | None:
    """Return the `over_time` from a connection's files, since VICI does not list it; None if unknown."""
    if text == "":
        return max(listed.reauth_s, listed.rekey_s) // 10
    match = _TIME.fullmatch((text or "").lower())
    return int(match[1]) * _UNITS_S[match[2]] if match else None
