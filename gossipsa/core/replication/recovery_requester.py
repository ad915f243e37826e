"""Fetches this gateway's own records from its replicas after gossipsa starts.

If only gossipsa died, all state still exists: records on the replicas, SAs in the kernel, and IKE_SAs in the
IKE daemon, which may still be serving the clients.
"""

import msgspec

from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RequestRecords, ReturnRecords
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.identifiers import ClientId, GatewayName

_WAIT_NS = 1_500_000_000
_WAIT_MAX_NS = 5_000_000_000
_LONGEST_NS = 60_000_000_000
_ASK_INTERVAL_NS = 400_000_000
ASKED_MAX = 16
"""In a larger mesh no requests are sent, and replicas return records when they see the restart. Asking needs
a TCP connection to each member, and between every pair of members if many start at once.
"""
RETURNED_UNASKED_MIN = ASKED_MAX // 2
"""Mesh size from which replicas return records unasked. It is below ASKED_MAX because members' views of the
mesh differ.
"""
RETURNED_MAX = 200_000
"""Limit on recovered clients. It equals the number of clients that the IKE daemon's adapter tracks."""


class _Request(msgspec.Struct):
    """The outstanding request to one gateway."""

    shard: int = 0
    """The first shard requested."""
    due_ns: int = 0
    """When to send or repeat the request."""
    wait_ns: int = _ASK_INTERVAL_NS
    """Retry interval. It doubles each time, to spare an overloaded gateway."""
    asked_ns: int | None = None
    """When it was first sent."""


class RecoveryRequester:
    """Requests and collects the records. It waits 1.5 s for gateways to appear, and up to 5 s for answers.

    Responses are paginated for flow control. Each new page extends the deadline, up to a minute in total.

    Recovery ends early once we have joined the mesh and all known members have answered. In a mesh larger
    than ASKED_MAX, only the pages after an unsolicited first page are requested, and recovery lasts at least
    1.5 s. Ending too early is expensive: clients without a record must be fetched from the IKE daemon, and
    are unprotected until their CHILD_SAs are rekeyed.
    """

    def __init__(self, *, me: GatewayName, now_ns: int) -> None:
        self._me = me
        self._knows_all = False
        self._records: dict[ClientId, ClientRecord] = {}
        self._keepers: dict[ClientId, dict[GatewayName, None]] = {}
        self._requests: dict[GatewayName, _Request] = {}
        self._following: dict[GatewayName, tuple[int, int]] = {}
        """The shard up to which each gateway has returned its records, and when."""
        self._discovery_ends_ns = now_ns + _WAIT_NS
        self._ends_ns = now_ns + _WAIT_MAX_NS
        self._hard_deadline_ns = now_ns + _LONGEST_NS
        self._running = True
        self._asks = True

    @property
    def running(self) -> bool:
        return self._running

    def ask(self, name: GatewayName, *, live: int) -> None:
        """Ask a live gateway until it answers, unless the number of `live` members exceeds ASKED_MAX."""
        self._asks = live <= ASKED_MAX
        self._following.pop(name, None)
        if self._asks:
            # The size of the mesh is unknown until we have joined, so delay the request.
            self._requests[name] = _Request(due_ns=0 if self._knows_all else self._discovery_ends_ns)
            return
        for other in [other for other, question in self._requests.items() if not question.shard]:
            del self._requests[other]

    def joined(self) -> None:
        """Note that all live gateways are now known, or that there are none to ask."""
        if not self._knows_all:
            self._knows_all = True
            for question in self._requests.values():
                question.due_ns = 0

    def stalled(self, late_ns: int) -> None:
        """Extend the deadlines after this process stalled for `late_ns` and could not receive answers."""
        self._discovery_ends_ns = min(self._discovery_ends_ns + late_ns, self._hard_deadline_ns)
        self._ends_ns = min(self._ends_ns + late_ns, self._hard_deadline_ns)

    def forget(self, name: GatewayName) -> None:
        """Stop asking a gateway that has failed or left."""
        self._requests.pop(name, None)

    def take_questions(self, *, now_ns: int) -> tuple[tuple[GatewayName, RequestRecords], ...]:
        """Return the requests that are due, with their destinations."""
        due = []
        for name, question in self._requests.items():
            if now_ns >= question.due_ns:
                question.asked_ns = question.asked_ns or now_ns
                question.due_ns = now_ns + question.wait_ns
                question.wait_ns = min(2 * question.wait_ns, _WAIT_MAX_NS)
                due.append((name, RequestRecords(shard=question.shard)))
        return tuple(due)

    def hear(self, sender: GatewayName, message: ReturnRecords, *, now_ns: int) -> int:
        """Keep the newest version of each returned record.

        Returns:
            The number of records rejected as malformed or beyond RETURNED_MAX.
        """
        following, heard_ns = self._following.get(sender, (0, 0))
        if 0 < message.following <= following and now_ns < heard_ns + _LONGEST_NS:
            # The response to a repeated request. It would start the following pages all over again.
            return 0
        refused = 0
        for record in message.records:
            is_new = record.client not in self._keepers
            if not record.is_sound or (is_new and len(self._keepers) >= RETURNED_MAX):
                refused += 1
                continue
            if record.owner != self._me:
                continue
            self._keepers.setdefault(record.client, {})[sender] = None
            known = self._records.get(record.client)
            if known is None or known.version < record.version:
                self._records[record.client] = record
        if message.last:
            self._request_next_page(sender, message.following, now_ns)
        return refused

    def _request_next_page(self, sender: GatewayName, following: int, now_ns: int) -> None:
        """Queue a request for a gateway's next page, which starts at shard `following`."""
        if following:
            self._following[sender] = following, now_ns
        if following == SHARD_COUNT:
            self._requests.pop(sender, None)
            return
        question = self._requests.get(sender)
        if following > (question.shard if question is not None else 0):
            # The next page will hardly be quicker than this one.
            took_ns = now_ns - (question.asked_ns or now_ns) if question is not None else 0
            wait_ns = min(max(_ASK_INTERVAL_NS, 2 * took_ns), _WAIT_MAX_NS // 2)
            self._requests[sender] = _Request(shard=following, wait_ns=wait_ns)
            self._ends_ns = min(max(self._ends_ns, now_ns + _WAIT_MAX_NS), self._hard_deadline_ns)

    def is_due(self, *, now_ns: int) -> bool:
        """Return True if recovery is still running, and is complete or has timed out."""
        if not self._running:
            return False
        if self._requests:
            return now_ns >= self._ends_ns
        return (self._knows_all and self._asks) or now_ns >= self._discovery_ends_ns

    def take_keepers(self, client: ClientId) -> tuple[GatewayName, ...]:
        """Return and forget the gateways that returned any version of a client's record."""
        return tuple(self._keepers.pop(client, ()))

    def finish(self) -> tuple[ClientRecord, ...]:
        """End recovery and return the records collected. Late responses start a new collection."""
        self._running = False
        records, self._records = tuple(self._records.values()), {}
        return records

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if not self._running and not self._requests:
            return None
        deadlines = [question.due_ns for question in self._requests.values()]
        if self._running:
            deadlines += [due_ns for due_ns in (self._discovery_ends_ns, self._ends_ns) if due_ns > now_ns]
        return min(deadlines, default=None)
