"""Returns to a restarted gateway the records of all clients that it may still be serving."""

from collections.abc import Iterable, Iterator

import msgspec

from gossipsa.core.failover.state.part import FailoverComponent
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import ReturnRecords, in_parts
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.recovery_requester import RETURNED_UNASKED_MIN
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName

_RETURN_RECORDS_MAX = 64
_RETURNED_AT_ONCE = 256
"""Records per response: about 8 ms of work, and 150 kB on the TCP connection."""
_SCAN_BATCH = 8_192
_COST_OF_DEFERRED = 32
"""Looking at a client of a group creates its context, which takes as long as looking at this many others."""


class RecoverySource(FailoverComponent):
    """The replica's side of the recovery in adoption.py."""

    def gateway_started(self, name: GatewayName, *, live: int) -> None:
        """Send a new or restarted gateway its first batch of records unasked. It requests the rest itself.

        Args:
            live: the number of live gateways. In a small mesh, the restarted gateway asks everyone instead.
        """
        owner = self._peers.instance(name)
        if owner is None or live < RETURNED_UNASKED_MIN or not (len(self._store) or len(self._replicator)):
            return
        records: list[ClientRecord] = []
        shard = 0
        while not records and shard < SHARD_COUNT:
            # Most gateways have none of its records, and send nothing.
            records, shard = self._part_for(owner, shard)
        if records:
            self._return(name, records, following=shard)

    def hear_request(self, sender: GatewayInstance, shard: int) -> None:
        """Answer a restarted owner's request for its records, starting at `shard`."""
        records, following = self._part_for(sender, shard)
        self._return(sender.gateway, records, following=following)

    def _part_for(self, owner: GatewayInstance, shard: int) -> tuple[list[ClientRecord], int]:
        """Collect a batch of records of a gateway's current and former clients, starting at `shard`.

        Returns:
            About `_RETURNED_AT_ONCE` records at most, and the next shard, or SHARD_COUNT after the last.
        """
        records: list[ClientRecord] = []
        looked_at = 0
        dead = [name for name in self._store.owners() if self._is_dead(name) and name != owner.gateway]
        stored = (each for name in (owner.gateway, *dead) for each in self._store.shards_of(name))
        for each in sorted({*stored, *self._replicator.shards()}):
            if each < shard:
                continue
            if len(records) >= _RETURNED_AT_ONCE or looked_at >= _SCAN_BATCH:
                return records, each
            copied = self._store.clients_of_shard(owner.gateway, each)
            owned = self._replicator.owned_in(each)
            looked_at += len(copied) + len(owned)
            looked_at += _COST_OF_DEFERRED * sum(client in self._contexts.deferred for client in copied)
            records += self._copies_for(owner, copied)
            records += self._taken_from(owner.gateway, owned)
            orphans = [client for name in dead for client in self._store.clients_of_shard(name, each)]
            looked_at += _COST_OF_DEFERRED * len(orphans)
            for record in self._orphans_from(owner.gateway, orphans):
                # mark: orphan-returned-to-former-owner
                records.append(self._as_served_by(owner.gateway, record))
        return records, SHARD_COUNT

    def _return(self, name: GatewayName, records: list[ClientRecord], *, following: int = 0) -> None:
        parts = tuple(in_parts(records, _RETURN_RECORDS_MAX)) or ((),)
        for part in parts:
            self._outbox.send(name, ReturnRecords(records=part, last=part is parts[-1], following=following))

    def _copies_for(self, owner: GatewayInstance, clients: Iterable[ClientId]) -> Iterator[ClientRecord]:
        """Our copies of the records of the owner's earlier instances.

        That includes the clients that we are taking over. The owner may still serve them, and would replace
        our copies with records that lack the keys of the CHILD_SAs.
        """
        for client in clients:
            copy = self._store.peek(client)
            self._contexts.detach(client)
            if copy is not None and copy.epoch.boot != owner.boot:
                yield copy.unpack()

    def _taken_from(self, name: GatewayName, clients: Iterable[OwnedRecord]) -> Iterator[ClientRecord]:
        """Records of our clients that once belonged to this gateway.

        Its kernel and IKE daemon may still have them, and no other gateway would tell it. It adopts or
        releases each client. If it adopts one, our epoch or the client's answer resolves the conflict.
        """
        for owned in clients:
            context = self._contexts.ours(owned.record.client) if name in owned.record.former_owners else None
            if context is not None:
                yield self._as_served_by(name, context.evidence.taken or context.record)

    def _is_dead(self, name: GatewayName) -> bool:
        return name != self._me.gateway and not self._peers.is_live(name)

    def _orphans_from(self, name: GatewayName, clients: Iterable[ClientId]) -> Iterator[ClientRecord]:
        """Our copies of dead owners' clients that once belonged to this gateway, at a service address.

        Without a record, the gateway would at once rekey what its IKE daemon still has, with a message ID
        that the dead owner has used. charon deletes the IKE_SA when it gets the client's cached response.
        """
        for copy in filter(None, map(self._store.peek, clients)):
            is_at_address = self._advertised_addresses.is_service_address(copy.address)
            if is_at_address and name in (record := copy.unpack()).former_owners:
                yield record

    def _as_served_by(self, name: GatewayName, record: ClientRecord) -> ClientRecord:
        """The record as a former owner may still be serving it.

        It gets the lowest epoch. If the former owner adopted the client above the record's real epoch, it
        could win an idle client back through a tie of the epoch counters.
        """
        known = record.state.ike_sa.local
        own = (each for each in self._peers.ike_addresses(name) if each.version == known.address.version)
        local = Endpoint(next(own, known.address), known.port)
        return msgspec.structs.replace(
            record,
            owner=name,
            epoch=Epoch(0, record.epoch.boot),
            state=with_endpoints(record.state, local=local, remote=record.state.ike_sa.remote),
            last_redirect=None,
        )
