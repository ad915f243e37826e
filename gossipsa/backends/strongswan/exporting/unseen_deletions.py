"""Explains the deletions of IKE_SAs that gossipsa did not follow, because it was down or had no record yet.

charon does not say why it deletes an IKE_SA, but the kernel dates its messages. A forced termination reports
its DELETE request and the deletion in one go (ike_sa.c, `delete_`). A DELETE exchange takes a round trip,
and a timeout far longer. A shutdown deletes by force too, so only the running charon's messages count.
"""

import math
from collections.abc import Iterable

from gossipsa.backends.strongswan.exporting.open_requests import OVERDUE_S
from gossipsa.backends.strongswan.ha.ha_attributes import MessageType
from gossipsa.backends.strongswan.vici.charon_process import uptime_s
from gossipsa.backends.strongswan.vici.sa_listing import PASSIVE, ListedIkeSa
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import IkeSpis

AT_ONCE_S = 0.0005
"""charon needs about 0.1 ms, unless it is preempted. A client on the same host answers in 0.6 ms or more."""
_REQUESTS = (MessageType.IKE_MID_INITIATOR, MessageType.IKE_MID_RESPONDER)


class UnseenDeletions:
    """What is known of the end of each IKE_SA from before this instance. All times are those of `uptime_s`.

    Attributes:
        deleted: the IKE_SAs that charon has deleted. Their records may still arrive.
        charon_started_s: infinite if unknown.
    """

    def __init__(self) -> None:
        self.deleted: set[IkeSpis] = set()
        self.charon_started_s = math.inf
        self._found: set[IkeSpis] | None = None
        """The active IKE_SAs of the first listing that have not belonged to a client since."""
        self._requests: dict[IkeSpis, tuple[MessageType, float]] = {}
        self._causes: dict[IkeSpis, tuple[Deletion, float]] = {}
        self._replaced: set[IkeSpis] = set()
        self._recorded_as: dict[ClientId, IkeSpis] = {}

    def may_be_recorded(self, spis: IkeSpis) -> bool:
        """True if an IKE_SA that belongs to no client may be one of an earlier instance."""
        return self._found is None or spis in self._found

    def listed(self, unknown: Iterable[ListedIkeSa]) -> None:
        """Take a listing's IKE_SAs that belong to no client. Only a listing shows an unanswered DELETE."""
        found = {sa.spis: sa for sa in unknown if sa.state != PASSIVE and self.may_be_recorded(sa.spis)}
        if self._found is None:
            self._found = set(found)
        for spis, sa in found.items():
            if sa.is_deleting and spis not in self._replaced:
                self._causes.setdefault(spis, (Deletion.PENDING, uptime_s()))

    def followed(self, spis: IkeSpis) -> None:
        """Note a client's IKE_SA. A rekey or a move may delete it without ending the session."""
        if self._found:
            self._found.discard(spis)

    def rekeyed(self, replaced: IkeSpis, client: ClientId) -> None:
        """Note that a session has continued as a new client. Its record still names the replaced IKE_SA."""
        self._replaced.add(replaced)
        self._recorded_as[client] = replaced
        self._causes.pop(replaced, None)

    def hear(self, kind: MessageType, spis: IkeSpis, arrived_s: float | None) -> None:
        if kind is MessageType.IKE_DELETE:
            self.deleted.add(spis)
            request, asked_s = self._requests.pop(spis, (None, math.inf))
            if arrived_s is not None and 0 <= arrived_s - asked_s < OVERDUE_S and spis not in self._replaced:
                is_forced = request is MessageType.IKE_MID_INITIATOR and arrived_s - asked_s < AT_ONCE_S
                self._causes.setdefault(spis, (Deletion.FORCED if is_forced else Deletion.CLOSED, arrived_s))
        elif kind in _REQUESTS and arrived_s is not None and arrived_s > self.charon_started_s:
            self._requests[spis] = kind, arrived_s

    def terminated(self) -> tuple[IkeSpis, ...]:
        """Return the IKE_SAs that were deleted by force, and of which no record has arrived."""
        return tuple(spis for spis, (how, _) in self._causes.items() if how is Deletion.FORCED)

    def explain(self, event: ClientDeleted, spis: IkeSpis | None) -> ClientDeleted:
        """Return the event with what is known of that IKE_SA's deletion."""
        cause = self._causes.pop(spis, None) if spis else None
        replaced = self._recorded_as.pop(event.client, None)
        if replaced is not None and (cause or event.how is Deletion.PENDING):
            self._causes[replaced] = cause or (event.how, uptime_s())
        if cause is None:
            return event
        return ClientDeleted(event.client, cause[0], max(1, int((uptime_s() - cause[1]) * 1e9)))
