"""Attaches charon's deadline for reauthentication to each record, and enforces it after an import.

charon restarts `reauth_time` for an imported IKE_SA, and no message sets it. gossipsa therefore does what
charon's timers would have done: it starts the reauthentication, and deletes the IKE_SA `over_time` later.
"""

import logging
import re
import time
from dataclasses import dataclass

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    read_charon_configuration,
)
from gossipsa.backends.strongswan.vici.sa_listing import ListedConnection
from gossipsa.core.model.attachments import OWN_PREFIX
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.doctor.host_facts import is_clock_synchronised
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId

logger = logging.getLogger(__name__)

ATTACHMENT = f"{OWN_PREFIX}reauth"
"""The deadline in Unix seconds, as 8 bytes in network order."""
_VALUE_BYTES = 8
_ROUNDING_S = 2
"""charon lists whole seconds. A client that keeps its deadline must get there before gossipsa acts."""
_CLIENTS_A_SECOND = 2_000
_CLIENTS_A_TURN = 512
_RETRY_S = 10.0
_TIME = re.compile(r"(0|[1-9][0-9]*) *([smhd]?)")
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
        self._files: CharonConfiguration | None = None

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)

    async def _run(self) -> None:
        while True:
            await trio.sleep(1 + len(self._deadlines) / _CLIENTS_A_SECOND)
            connections = {name: each for name, each in self._charon.connections().items() if each.reauth_s}
            self._trusts_clock = bool(connections) and is_clock_synchronised([])
            known, self._deadlines, self._files = self._deadlines, {}, None
            async for records in in_turns(self._owned.records() if connections else [], _CLIENTS_A_TURN):
                for record in records:
                    connection = connections.get(record.state.ike_sa.connection)
                    if connection and (deadline := known.get(record.client) or await self._learn(record)):
                        self._deadlines[record.client] = deadline
                        if trio.current_time() >= deadline.next_step_s:
                            await self._enforce(record, deadline, connection)

    async def _learn(self, record: ClientRecord) -> _Deadline | None:
        """Take the deadline from the record, or else from charon."""
        offset_s = time.time() - trio.current_time()  # noqa: TID251 - the only clock that gateways share
        value, at_s = record.attachment(ATTACHMENT), self._charon.reauthenticates_at_s(record.client)
        if value is not None and len(value) == _VALUE_BYTES:
            if not self._trusts_clock:
                # A clock that is ahead would end the session early.
                return None
            at_s = int.from_bytes(value) - offset_s
        elif at_s is None:
            return None
        else:
            unix_s = max(0, round(at_s + offset_s))
            await self._owned.attach(record.client, ATTACHMENT, unix_s.to_bytes(_VALUE_BYTES))
        return _Deadline(at_s, next_step_s=at_s + _ROUNDING_S)

    async def _enforce(self, record: ClientRecord, deadline: _Deadline, connection: ListedConnection) -> None:
        client, name = record.client, record.state.ike_sa.connection
        charons_s = self._charon.reauthenticates_at_s(client)
        if not self._charon.serves(client) or (charons_s and charons_s <= deadline.at_s + _ROUNDING_S):
            return
        deadline.next_step_s = trio.current_time() + _RETRY_S
        try:
            if deadline.has_asked:
                await self._charon.delete_ike_sa(client)
                logger.info("client %s has not reauthenticated in time; deleting its IKE_SA", client.hex())
                over_s = None
            else:
                await self._charon.reauthenticate(client)
                if self._files is None:
                    self._files = await trio.to_thread.run_sync(read_charon_configuration)
                over_s = over_time_s(name, connection, self._files)
        except IkeDaemonError as error:
            logger.warning("cannot make client %s reauthenticate, retrying: %s", client.hex(), error)
            return
        deadline.has_asked = True
        # charon's restarted timer ends a session whose `over_time` is unknown.
        deadline.next_step_s = float("inf") if over_s is None else deadline.at_s + over_s + _ROUNDING_S


def open_task(daemon: Daemon) -> Task:
    return ReauthenticationTask(daemon.ike, daemon.owned) if isinstance(daemon.ike, Charon) else Task()


def over_time_s(name: str, listed: ListedConnection, files: CharonConfiguration) -> int | None:
    """Return a connection's `over_time` or `margintime`, which VICI does not list; None if unknown."""
    if (connection := files.connections.get(name)) is None:
        return None
    if connection.conn is not None:
        settings = connection.conn.settings
        text = settings.get("margintime") or settings.get("rekeymargin") or "9m"
    else:
        default_s = max(listed.reauth_s, listed.rekey_s) // 10
        text = files.swanctl.values.get(("connections", name, "over_time")) or str(default_s)
    match = _TIME.fullmatch(text.lower())
    return int(match[1]) * _UNITS_S[match[2]] if match else None
