"""The owner role: serves clients, replicates them (section 11), and resolves conflicts (section 14)."""

from __future__ import annotations

from dataclasses import dataclass

from examples.observer.introductions import Endpoint
from examples.observer.kinds import Message
from examples.observer.standby.ipsec import Tunnel
from examples.observer.standby.link import GAVE_UP, Link
from examples.observer.standby.records import Epoch, Instance, Ownership, Record, SentRequest, epoch_above
from examples.observer.standby.redirect import Redirect

_RESEND_S = 0.5


@dataclass
class Served:
    record: Record
    tunnels: list[Tunnel]
    uninformed: set[str]
    """Gateways that have to acknowledge this ownership."""


class Owner:
    """Keeps the replicas that a client had. They still hold their lanes, so it needs to grant none."""

    def __init__(self, link: Link) -> None:
        self.served: dict[bytes, Served] = {}
        self._link = link
        self._tunnels: dict[tuple[Endpoint, int], Tunnel] = {}
        """By the client's endpoint and the inbound SPI."""
        self._due_s = 0.0

    def own(self, old: Record, epoch: Epoch, blocks: dict[int, range], redirect: Redirect) -> None:
        """Start to serve a client that has confirmed the redirect (section 12.6)."""
        spis, unused = old.ike_sa.spis, max(redirect.unused_message_id, redirect.expected)
        record = (
            self._succeed(old, old.owner, epoch)
            ._replace(
                replicas=[each for each in old.replicas if each != self._link.me],
                last_redirect=SentRequest(spis, redirect.confirmed),
                first_untaken=SentRequest(spis, redirect.expected) if redirect.expected < unused else None,
            )
            .with_ike_sa(local=self._link.local, message_id_initiator=unused)
            .with_ceilings({spi: block[-1] for spi, block in blocks.items()})
        )
        tunnels = [Tunnel(record, child, blocks[child.outbound_spi]) for child in record.state.children]
        self.served[record.client] = Served(record, tunnels, {old.owner})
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
        """Send every record again, with its current counters. This makes acknowledgements unnecessary."""
        link = self._link
        if link.now_s < self._due_s:
            return
        self._due_s = link.now_s + _RESEND_S
        for served in self.served.values():
            counters = [tunnel.counters for tunnel in served.tunnels]
            record = served.record = served.record._replace(
                counters=counters, sequence=served.record.sequence + 1
            )
            replicas = {each.gateway for each in record.replicas if link.live(each.gateway) == each}
            for name in replicas:
                link.send(name, Message.PUT_RECORDS, [[record]])
            # An announcement could make a replica drop its copy, and with it its lanes.
            for name in filter(link.live, served.uninformed - replicas):
                link.send(name, Message.ANNOUNCE_OWNERSHIP, [record.ownership])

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
                link.send(name, Message.ANNOUNCE_OWNERSHIP, [served.record.ownership])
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
            self._link.send(rival.owner, Message.ANSWER_OFFERS, [answer])
        self._link.report(record, f"yielded to {rival.owner}")
