"""Reports each deleted IKE_SA with its cause, which the `ha` message lacks.

The VICI event `ike-updown` lists the IKE_SA's tasks: a DELETE of charon's, one of the client's, or another
open request. A shutdown sends DELETEs too, but charon has stopped its worker threads by then (daemon.c,
`destroy`). So charon's DELETE is a termination once charon has answered a later command.

The backlog from the time when gossipsa was down has no events, only the kernel's timestamps. A deletion in it
counts unless a rekey has replaced the IKE_SA, or charon may have been shutting down.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import trio

from gossipsa.backends.strongswan.exporting.stop_marker import take_stop_marker
from gossipsa.backends.strongswan.vici.charon_process import uptime_s
from gossipsa.backends.strongswan.vici.sa_listing import ListedIkeSa
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, text
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.inputs import ClientDeleted, Deletion, TerminationsFound
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis
lazy from gossipsa.backends.strongswan.exporting.follower import CharonFollower

_LOOK_S = 0.05
"""charon's report can overtake gossipsa's copy of a client's response by this much."""
_LOGIN_S = 2.0
"""A login that has replaced an IKE_SA is complete within this time."""
_INTENTS_MAX = 16_384
_WITHOUT_DELETE = (Deletion.TIMEOUT, Deletion.DROPPED)


@dataclass(slots=True)
class _Held:
    """A deletion that is not reported yet. `at_s` is an `uptime_s`."""

    at_s: float
    client: ClientId | None = None
    how: Deletion | None = None
    """None until the event has arrived."""
    reason: EndReason | None = None
    peer: tuple[str, str] | None = None
    message_id: int | None = None
    """That of charon's unanswered request."""
    is_answered: bool = False
    has_sent_delete: bool = False
    is_confirmed: bool = False
    """True once charon has answered a command after the event, or so late that no event will come."""


class Deletions:
    """Holds each deletion until its cause is known, normally for about a millisecond.

    Attributes:
        stop_marker: see stop_marker.py.
        replacing: the IKE_SAs without a record that a rekey is about to replace.
        recorded_as: for a client that such a rekey has created, the IKE_SA that its record names.
    """

    def __init__(self, follower: CharonFollower) -> None:
        self._follower = follower
        self.stop_marker: Path | None = None
        self.replacing: set[IkeSpis] = set()
        self.recorded_as: dict[ClientId, IkeSpis] = {}
        self._held: dict[IkeSpis, _Held] = {}
        self._backlog: dict[IkeSpis, float | None] | None = {}
        """The deletions that were read before the first records were known, with their times."""
        self._has_survivors = False
        self._intents: dict[IkeSpis, EndReason] = {}
        self._charon_started_s = self._listening_s = math.inf
        self._stopped_s: float | None = None
        self._wake = trio.Event()

    @property
    def clients(self) -> set[ClientId]:
        return {each.client for each in self._held.values() if each.client}

    def intend(self, ike_sas: Iterable[IkeSpis], reason: EndReason) -> None:
        """Note why gossipsa is about to terminate these IKE_SAs."""
        self._intents |= dict.fromkeys(ike_sas, reason)
        while len(self._intents) > _INTENTS_MAX:
            del self._intents[next(iter(self._intents))]

    def started(self, *, charon_started_s: float, listening_s: float) -> None:
        """Begin a session with charon, whose events have been arriving since `listening_s`."""
        self._charon_started_s, self._listening_s = charon_started_s, listening_s
        self._stopped_s = take_stop_marker(self.stop_marker) if self.stop_marker else None

    def adopting(self, *, has_survivors: bool) -> None:
        """Note that the table has the records. A shutdown leaves no survivors: clients with kernel SAs."""
        if (backlog := self._backlog) is not None:
            self._backlog, self._has_survivors = None, has_survivors
            for spis, arrived_s in backlog.items():
                self._follower.ike_sa_lost(spis, arrived_s)

    def stopped(self, *, is_hung: bool) -> None:
        """End the session. What charon has not confirmed may have been its shutdown."""
        self._has_survivors = False
        for spis, held in tuple(self._held.items()):
            if held.how is None or (held.how is Deletion.TERMINATED and not held.is_confirmed):
                held.how, held.reason = Deletion.SHUTDOWN, EndReason.UNKNOWN if is_hung else None
            self._report(spis)

    def lost(self, spis: IkeSpis, client: ClientId | None, arrived_s: float | None) -> None:
        """Take a deletion from an `ha` message, with the time of its arrival, or from elsewhere."""
        requests, is_behind = self._follower.requests, self._follower.is_catching_up
        is_unseen = arrived_s is not None and arrived_s < self._listening_s and spis not in self._held
        if client is None and (spis in self.replacing or not is_unseen):
            self.replacing.discard(spis)
            return
        if client is None and self._backlog is not None:
            self._backlog[spis] = arrived_s
            return
        held = self._hold(spis, arrived_s or uptime_s())
        held.client, held.message_id = client, requests.close(client) if client else None
        held.is_answered = held.message_id is None and requests.is_followed and not is_behind
        if is_unseen:
            if (until_s := self._stopped_s) is None:
                until_s = math.inf if self._has_survivors else 0
            is_shutdown = until_s <= held.at_s <= self._charon_started_s
            held.how = Deletion.SHUTDOWN if is_shutdown else Deletion.UNSEEN
            held.reason = EndReason.UNKNOWN if self._stopped_s is None else None
            self._report(spis)

    def went_down(self, sa: ListedIkeSa, section: ViciMessage) -> None:
        """Take charon's event, after `lost` if the IKE_SA was a client's."""
        held = self._hold(sa.spis, uptime_s())
        held.peer, held.has_sent_delete = _peer(section), "IKE_DELETE" in section.get("tasks-active", ())
        held.is_confirmed = False
        if sa.is_deleting:
            held.how = Deletion.TERMINATED
        elif "IKE_DELETE" in section.get("tasks-passive", ()):
            held.how = Deletion.CLIENT
        else:
            held.how = Deletion.TIMEOUT if sa.is_asking else Deletion.DROPPED
        if held.how is Deletion.CLIENT and held.client:
            self._report(sa.spis)

    def came_up(self, section: ViciMessage) -> None:
        """charon drops a peer's other IKE_SAs for its INITIAL_CONTACT, just before it completes the login."""
        peer = _peer(section)
        for spis, held in tuple(self._held.items()):
            if held.peer == peer and held.how in _WITHOUT_DELETE:
                held.how, held.reason = Deletion.DROPPED, EndReason.REPLACED
                self._report(spis)

    def hear(self, header: Header) -> None:
        held = self._held.get(IkeSpis(header.spi_i, header.spi_r)) if self._held else None
        if held is not None and header.is_response and header.message_id == held.message_id:
            held.is_answered = True

    def confirm(self) -> None:
        """Note that charon has answered a command."""
        overdue_s = uptime_s() - _LOGIN_S
        for spis, held in tuple(self._held.items()):
            held.is_confirmed = held.how is not None or held.at_s < overdue_s
            if held.how is Deletion.TERMINATED and held.client:
                self._report(spis)

    def hurry(self, clients: Iterable[ClientId]) -> None:
        """Wait for no login that may explain these clients' deletions. They may be imported again."""
        wanted = set(clients) if self._held else ()
        for spis, held in tuple(self._held.items()):
            if held.client in wanted and held.how in _WITHOUT_DELETE:
                self._report(spis)

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            await trio.sleep(_LOOK_S)
            if not all(held.is_confirmed for held in self._held.values()):
                await self._follower.mark()
            before_s = uptime_s() - (_LOGIN_S if self._follower.table.logins() else _LOOK_S)
            for spis, held in tuple(self._held.items()):
                # The `ha` message that names the client may still be in the backlog.
                if held.is_confirmed and held.at_s < before_s and not self._follower.is_catching_up:
                    self._report(spis)
            if not self._held:
                self._wake = trio.Event()

    def _hold(self, spis: IkeSpis, at_s: float) -> _Held:
        self._wake.set()
        return self._held.setdefault(spis, _Held(at_s))

    def _report(self, spis: IkeSpis) -> None:
        held, intent, put = self._held.pop(spis), self._intents.pop(spis, None), self._follower.outbox.put
        how, age_ns = held.how or Deletion.DROPPED, max(0, int((uptime_s() - held.at_s) * 1e9))
        reason = intent if how is Deletion.TERMINATED else held.reason
        if held.is_answered:
            how = {Deletion.TERMINATED: Deletion.ACKNOWLEDGED, Deletion.TIMEOUT: Deletion.DROPPED}.get(
                how, how
            )
        if held.client:
            put(ClientDeleted(held.client, how, age_ns, reason, held.has_sent_delete))
        if unrecorded := self.recorded_as.pop(held.client, None) if held.client else spis:
            put(TerminationsFound((unrecorded,), how, age_ns))


def _peer(section: ViciMessage) -> tuple[str, str]:
    return text(section, "local-id"), text(section, "remote-eap-id") or text(section, "remote-id")
