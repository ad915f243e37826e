"""Stop-and-copy: brings the IKE state of an address's clients to rest before the address moves.

    1. Requests that start a rekey are dropped, until the rekeys in flight have ended.
    2. All IKE messages of the address's IKE_SAs are dropped, in both directions. ESP passes.
    3. The driver answers that filter behind all that the IKE daemon has reported. The IKE daemon reports a
       change before it sends the response, so the records now have all that any client was told.
    4. The target acknowledges those records, and the address moves.

Each wait is bounded. A client for which one runs out is treated as after a failure (final_states.py).

The IKE_SAs stay silenced until the IKE daemon has let them go, also if the address was lost in another way.
A roaming client probes all addresses of the host, and would stay with the first that answers.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from gossipsa.core.failover.state.exchanges import Exchanges
from gossipsa.core.model.inputs import IkeFrozen
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import IkeSpis

_MS = 1_000_000
_REKEYS_NS, _COPY_NS = 1_500 * _MS, 2_000 * _MS
"""The bounds of step 1, and of steps 2 to 4."""
_HELD_NS = 5_000 * _MS
"""When the kernel ends the filter if gossipsa dies. Android sends a request for the last time after 7.5 s."""
_AWAY_NS = 15_000 * _MS
"""The same once the address has left. Timers run seconds late while thousands of clients are released."""
_REMOVAL_NS = 180_000 * _MS
"""How long released clients stay silenced if their removal is not reported."""


@dataclass(slots=True)
class Stop:
    """One address, from the start of its move until its clients have left the IKE daemon."""

    target: GatewayInstance | None
    """None if the address was not passed on."""
    since_ns: int
    until_ns: int
    number: int | None = None
    """Of the first `FreezeIke` with the present step."""
    answer: IkeFrozen | None = None
    ike_sas: tuple[IkeSpis, ...] | None = None
    """None in step 1."""
    clients: set[ClientId] = field(default_factory=set)
    records: dict[ClientId, ClientRecord] = field(default_factory=dict)
    """As of step 3, without the clients that were in an exchange."""
    unacknowledged: list[tuple[ClientId, int]] = field(default_factory=list)
    has_left: bool = False


class AddressStops:
    """The addresses that are leaving. `Freezes` turns them into the packet filter."""

    def __init__(self, replicator: Replicator, exchanges: Exchanges) -> None:
        self._replicator = replicator
        self._exchanges = exchanges
        self._stops: dict[IpAddress, Stop] = {}
        self.has_changed = False

    def get(self, address: IpAddress) -> Stop | None:
        return self._stops.get(address)

    def passed_to(self, name: GatewayName) -> list[IpAddress]:
        """Return the addresses that have left for a gateway."""
        left = ((address, stop.target) for address, stop in self._stops.items() if stop.has_left)
        return [address for address, target in left if target is not None and target.gateway == name]

    @property
    def awaits_reports(self) -> bool:
        return any(each.answer is None and not each.has_left for each in self._stops.values())

    def advance(self, address: IpAddress, target: GatewayInstance, *, now_ns: int) -> bool:
        """Take the next step. Return True once the address can move."""
        stop = self._stops.get(address)
        if stop is None or stop.target != target or now_ns >= stop.until_ns:
            stop = self._stops[address] = Stop(target, now_ns, now_ns + _HELD_NS)
            self.has_changed = True
        if stop.ike_sas is None:
            is_idle = stop.answer is not None and not self._has_rekeys(address, stop, now_ns)
            if is_idle or now_ns >= stop.since_ns + _REKEYS_NS:
                self._silence(address, stop, now_ns)
            return False
        while stop.unacknowledged and self._has_copy(target, *stop.unacknowledged[-1]):
            stop.unacknowledged.pop()
        return (stop.answer is not None and not stop.unacknowledged) or now_ns >= stop.since_ns + _COPY_NS

    def left(self, address: IpAddress, target: GatewayInstance | None, *, now_ns: int) -> None:
        """Note that the address is being removed from this host."""
        if not self._replicator.index.at(address):
            self.end(address)
            return
        stop = self._stops.setdefault(address, Stop(target, now_ns, now_ns))
        if stop.ike_sas is None:
            self._silence(address, stop, now_ns)
        stop.has_left = True

    def end(self, address: IpAddress) -> None:
        self.has_changed |= self._stops.pop(address, None) is not None

    def removed(self, client: ClientId) -> None:
        """Note that the IKE daemon no longer has a client."""
        for stop in self._stops.values():
            stop.clients.discard(client)
            stop.records.pop(client, None)

    def applied(self, event: IkeFrozen, *, now_ns: int) -> None:
        for address, stop in self._stops.items():
            if stop.answer or stop.has_left or stop.number is None or event.number < stop.number:
                continue
            stop.answer = event
            if stop.ike_sas is not None:
                self._copy(address, stop, now_ns)

    def every_second(self, *, now_ns: int) -> None:
        for address, stop in [each for each in self._stops.items() if each[1].has_left]:
            if self._replicator.index.at(address):
                stop.since_ns = now_ns
            if not stop.clients or now_ns >= stop.since_ns + _REMOVAL_NS:
                self.end(address)
            elif stop.until_ns - now_ns < _AWAY_NS // 2:
                stop.until_ns, self.has_changed = now_ns + _AWAY_NS, True

    def take_frozen(self, number: int) -> Iterator[tuple[IkeSpis | IpAddress, int]]:
        """Yield what the `FreezeIke` with this number has to list, and until when."""
        self.has_changed = False
        for address, stop in self._stops.items():
            stop.number = stop.number or number
            yield address, stop.until_ns
            yield from ((spis, stop.until_ns) for spis in stop.ike_sas or ())

    def _has_rekeys(self, address: IpAddress, stop: Stop, now_ns: int) -> bool:
        if not self._exchanges.is_idle_at(address, asked_by_ns=stop.since_ns, now_ns=now_ns):
            return True
        clients = filter(None, map(self._replicator.index.with_ike_sa, self._exchanges.recent_at(address)))
        return any(each and _has_replaced_child(each.record) for each in map(self._replicator.get, clients))

    def _silence(self, address: IpAddress, stop: Stop, now_ns: int) -> None:
        records = [owned.record for owned in self._replicator.owned_at(address)]
        stop.ike_sas = tuple(record.state.ike_sa.spis for record in records)
        stop.clients = {record.client for record in records}
        stop.since_ns, stop.until_ns = now_ns, now_ns + _HELD_NS
        stop.number = stop.answer = None
        self.has_changed = True

    def _copy(self, address: IpAddress, stop: Stop, now_ns: int) -> None:
        unanswered, silenced = dict(self._exchanges.unanswered_at(address)), set(stop.ike_sas or ())
        for owned in tuple(self._replicator.owned_at(address)):
            record = owned.record
            spis = record.state.ike_sa.spis
            if spis in unanswered:
                # The request may have been dropped, so the next holder should try its message ID first.
                first = record.first_untaken or SentRequest(spis=spis, message_id=unanswered[spis])
                self._replicator.note_untaken(record.client, first)
            elif spis in silenced and not self._exchanges.is_rekeying(record, now_ns=now_ns):
                stop.records[record.client] = record
            stop.unacknowledged.append((record.client, owned.record.sequence))

    def _has_copy(self, target: GatewayInstance, client: ClientId, sequence: int) -> bool:
        """True also if the target is not going to get the record."""
        owned = self._replicator.get(client)
        copy = None if owned is None else owned.copies.get(target)
        return copy is None or copy.acknowledged >= sequence


def _has_replaced_child(record: ClientRecord) -> bool:
    """True just after a rekey. The IKE daemon reports the end of the old CHILD_SA late."""
    children = record.state.children
    return len({(it.name, it.local_selectors, it.remote_selectors) for it in children}) < len(children)
