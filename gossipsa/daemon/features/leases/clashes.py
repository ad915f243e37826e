"""Chooses which of two clients with one virtual IP must reconnect. No IO."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from gossipsa.core.failover.virtual_ips.address_book import lessee_of
from gossipsa.core.model.attachments import OWN_PREFIX
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.peer_index import hash_of_identities
from gossipsa.daemon.features.leases.share import Tenant
from gossipsa.identifiers import ClientId

ATTACHMENT = f"{OWN_PREFIX}leased"
"""When the client connected, in Unix milliseconds as 8 bytes in network order. It is set only if its address
may be in use elsewhere, so a client without it is the older one."""


def tenant_of(record: ClientRecord, offset: int) -> Tenant:
    rank = (record.attachment(ATTACHMENT) or bytes(8)) + bytes([not record.former_owners]) + record.client
    return Tenant(offset, hash_of_identities(lessee_of(record.state)).digest(), rank)


def of_pool(records: Iterable[ClientRecord], connections: Collection[str]) -> list[ClientRecord]:
    """Leave out the clients of other connections. A user's fixed address may lie inside the pool."""
    return [each for each in records if not connections or each.state.ike_sa.connection in connections]


def losers(
    sharing: Sequence[ClientRecord], elsewhere: Iterable[Tenant] = (), *, stranded: Collection[ClientId] = ()
) -> Iterator[ClientRecord]:
    """Yield the clients that must give up an address: all but the oldest. All gateways agree.

    One user's two sessions are a reconnection, which the core resolves.

    Args:
        sharing: the records with the address.
        elsewhere: the clients that other gateways report for it.
        stranded: the clients that this gateway is taking over. They come first, because nothing can tell them
            to reconnect until the address is theirs.
    """
    tenants = [(each.client not in stranded, tenant_of(each, 0), each) for each in sharing]
    ranked = [(is_served, each.rank, each.lessee) for is_served, each, _ in tenants]
    ranked += [(True, each.rank, each.lessee) for each in elsewhere]
    return (record for _, tenant, record in tenants if tenant.lessee != min(ranked)[2])
