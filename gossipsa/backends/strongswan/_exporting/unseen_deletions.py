"""Finds the terminations among the HA messages that have waited in the socket while gossipsa was down.

charon does not say why it deletes an IKE_SA, but the kernel dates its messages. A forced termination reports
its DELETE request and the deletion in one go (ike_sa.c, `delete_`). Any other deletion follows charon's last
request by a round trip or more. A shutdown deletes by force too, so only the running charon's messages count.
"""

from __future__ import annotations

import math

from gossipsa.backends.strongswan._ha.ha_attributes import MessageType
from gossipsa.backends.strongswan._vici.charon_process import uptime_s
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.ipsec.security_association import IkeSpis

AT_ONCE_S = 0.0005
"""charon needs about 0.1 ms, unless it is preempted. A client on the same host answers in 0.6 ms or more."""


class UnseenDeletions:
    """What the backlog shows of each IKE_SA's end. All times are those of `uptime_s`.

    Attributes:
        deleted: the IKE_SAs whose deletions were in the backlog. Their records may still arrive.
        charon_started_s: infinite if unknown.
    """

    def __init__(self) -> None:
        self.deleted: set[IkeSpis] = set()
        self.charon_started_s = math.inf
        self._asked_s: dict[IkeSpis, float] = {}
        self._forced_s: dict[IkeSpis, float] = {}

    def hear(self, kind: MessageType, spis: IkeSpis, arrived_s: float | None) -> None:
        if kind is MessageType.IKE_DELETE:
            self.deleted.add(spis)
            asked_s = self._asked_s.pop(spis, None)
            if asked_s is not None and arrived_s is not None and 0 <= arrived_s - asked_s < AT_ONCE_S:
                self._forced_s[spis] = arrived_s
        elif (
            kind is MessageType.IKE_MID_INITIATOR
            and arrived_s is not None
            and arrived_s > self.charon_started_s
        ):
            self._asked_s[spis] = arrived_s

    def explain(self, event: ClientDeleted, spis: IkeSpis | None) -> ClientDeleted:
        """Return the event with what the backlog shows of that IKE_SA's deletion."""
        if spis is None or (forced_s := self._forced_s.pop(spis, None)) is None:
            return event
        return ClientDeleted(event.client, Deletion.FORCED, max(1, int((uptime_s() - forced_s) * 1e9)))
