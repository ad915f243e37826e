"""The owner role: serves clients, replicates them (section 11), and resolves conflicts (section 14)."""

from dataclasses import dataclass, field

from examples.observer.introductions import Endpoint
from examples.observer.kinds import Message, State
from examples.observer.standby.ipsec import Tunnel
from examples.observer.standby.link import GAVE_UP, Link
from examples.observer.standby.records import (
    Epoch,
    Instance,
    Ownership,
    Record,
    SaCounters,
    SentRequest,
    Version,
    epoch_above,
)
from examples.observer.standby.redirect import Redirect
from examples.observer.standby.replica import BLOCK, LANES, Copy

_REPLICAS, _LISTED_MAX = 2, 64
_RESEND_S = 0.5


@dataclass
class Served:
    record: Record
    tunnels: list[Tunnel]
    spare_lanes: dict[int, int]
    """By outbound SPI: the lanes that this instance holds and does not use."""
    uninformed: set[str]
    """Gateways that have to acknowledge this ownership."""
    grants: dict[Instance, list[tuple[int, int]]] = field(default_factory=dict)
    """The current replicas, with the lanes granted to each."""
    acknowledged: dict[Instance, Version | None] = field(default_factory=dict)


class Owner:
    def __init__(self, link: Link) -> None:
        self.served: dict[bytes, Served] = {}
        self._link = link
        self._tunnels: dict[tuple[Endpoint, int], Tunnel] = {}
        """By the client's endpoint and the inbound SPI."""
        self._due_s = 0.0

    def own(self, copy: Copy, epoch: Epoch, blocks: dict[int, range], redirect: Redirect) -> None:
        """Start to serve a client that has confirmed the redirect (section 12.6)."""
        old, spis = copy.record, copy.record.ike_sa.spis
        unused = max(redirect.unused_message_id, redirect.expected)
        record = (
            self._succeed(old, old.owner, epoch)
            ._replace(
                last_redirect=SentRequest(spis, redirect.confirmed),
                first_untaken=SentRequest(spis, redirect.expected) if redirect.expected < unused else None,
            )
            .with_ike_sa(local=self._link.local, message_id_initiator=unused)
            .with_ceilings({spi: block[-1] for spi, block in blocks.items()})
        )
        tunnels = [Tunnel(record, child, blocks[child.outbound_spi]) for child in record.state.children]
        spare = {
            spi: lanes & ~(1 << blocks[spi][0] // BLOCK % LANES) for (spi, _), lanes in copy.lanes.items()
        }
        uninformed = {old.owner, *(each.gateway for each in old.replicas)}
        self.served[record.client] = Served(record, tunnels, spare, uninformed)
        for tunnel in tunnels:
            self._tunnels[Endpoint.of(*record.ike_sa.remote), tunnel.child.inbound_spi] = tunnel
        self._link.report(record, f"taken over from {old.owner}")

    def _succeed(self, record: Record, former: str, epoch: Epoch) -> Record:
        me = self._link.me.gateway
        names = [name for name in dict.fromkeys((former, *record.former_owners)) if name != me]
        return record._replace(owner=me, epoch=epoch, sequence=1, former_owners=names[:8])

    def hear_esp(self, packet: bytes, source: Endpoint) -> None:
        """Send an authentic packet back to its client."""
        tunnel = self._tunnels.get((source, int.from_bytes(packet[:4], "big")))
        if tunnel and (inner := tunnel.decrypt(packet)) and (echo := tunnel.encrypt(*inner)):
            self._link.datagrams.append((source, echo))

    def tick(self) -> None:
        link = self._link
        if link.now_s < self._due_s:
            return
        self._due_s = link.now_s + _RESEND_S
        live = filter(None, map(link.live, sorted(link.members.live(least=State.ALIVE))))
        able = [each for each in live if (data := link.metadata(each.gateway)).capacity and not data.draining]
        for served in self.served.values():
            self._replicate(served, able)
            # Replicas learn it from their copies. An announcement could make them drop their lanes.
            for name in filter(link.live, served.uninformed - {each.gateway for each in served.grants}):
                link.add(name, Message.ANNOUNCE_OWNERSHIP, served.record.ownership)

    def _replicate(self, served: Served, able: list[Instance]) -> None:
        """Replace lost replicas, and send the record to each replica that lacks its latest version."""
        record = served.record
        served.grants = {each: lanes for each, lanes in served.grants.items() if self._is_kept(each)}
        for replica in sorted(able, key=lambda each: each not in record.replicas):
            is_needed = len(served.grants.keys() & able) < _REPLICAS and len(served.grants) < _LISTED_MAX
            if is_needed and replica not in served.grants:
                served.grants[replica] = [(spi, _give_lane(served, spi)) for spi in served.spare_lanes]
        counters = [
            SaCounters(each.child.outbound_spi, each.child.inbound_spi, each.sent, each.received)
            for each in served.tunnels
        ]
        if (counters, list(served.grants)) != (record.counters, record.replicas):
            record = record._replace(counters=counters, replicas=list(served.grants))
            record = served.record = record._replace(sequence=record.sequence + 1)
        served.acknowledged = {each: served.acknowledged.get(each) for each in served.grants}
        for replica, grants in served.grants.items():
            if served.acknowledged[replica] != record.version and replica in able:
                self._link.add(replica.gateway, Message.PUT_RECORDS, (record, grants))

    def _is_kept(self, replica: Instance) -> bool:
        """True unless the replica has restarted. One that was declared dead may return with its copy."""
        member = self._link.members.get(replica.gateway)
        return member is not None and member.words.boot == replica.boot

    def record_acknowledged(self, sender: Instance, version: Version) -> None:
        served = self.served.get(version.client)
        if served and sender in served.grants:
            served.acknowledged[sender] = version

    def ownership_acknowledged(self, sender: Instance, ownership: Ownership) -> None:
        served = self.served.get(ownership.client)
        if served and served.record.epoch == ownership.epoch:
            served.uninformed.discard(sender.gateway)

    def keeps(self, sender: Instance, rival: Ownership) -> bool:
        """Apply the conflict rule. Returns False if the client is not served here, or no longer."""
        link, served = self._link, self.served.get(rival.client)
        if served is None:
            return False
        record, ours = served.record, served.record.ownership
        if rival.epoch > ours.epoch and rival.owner != ours.owner and not ours.is_confirmed_after(rival):
            self._give_up(served, rival)
            return False
        if rival.epoch > ours.epoch:
            served.record = self._succeed(record, rival.owner, epoch_above(rival.epoch, link.me.boot))
        if rival.epoch != ours.epoch:
            for name in filter(link.live, {sender.gateway, rival.owner}):
                served.uninformed.add(name)
                link.add(name, Message.ANNOUNCE_OWNERSHIP, served.record.ownership)
        return True

    def _give_up(self, served: Served, rival: Ownership) -> None:
        """Delete a client's SAs and lanes, and send the client nothing (rule R5)."""
        record = self.served.pop(rival.client).record
        for tunnel in served.tunnels:
            self._tunnels.pop((Endpoint.of(*record.ike_sa.remote), tunnel.child.inbound_spi), None)
        if record.first_untaken or not rival.is_confirmed_after(record.ownership):
            # The client may still be sending to this gateway, so the rival has to reclaim it.
            next_id = record.first_untaken.message_id if record.first_untaken else None
            answer = (record.client, record.epoch, GAVE_UP, next_id or record.ike_sa.message_id_initiator)
            self._link.add(rival.owner, Message.ANSWER_OFFERS, answer)
        self._link.report(record, f"yielded to {rival.owner}")


def _give_lane(served: Served, spi: int) -> int:
    """Give up the highest spare lane of a key for good (rule R2). Returns it as a bit set, or 0."""
    lane = 1 << served.spare_lanes[spi].bit_length() >> 1
    served.spare_lanes[spi] ^= lane
    return lane
