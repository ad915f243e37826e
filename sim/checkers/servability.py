"""Decides which gateways could serve a client. An outage that none could fix is no violation."""

from gossipsa.status import ClientStatus
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.habits import REFUSING_REKEYS
from sim.world.host import Host


def able_gateways(cluster: Cluster, client: Client, records: dict[str, ClientStatus]) -> list[str]:
    """Return the gateways that could serve the client. If its own has the SAs, no other counts.

    Args:
        records: the client's record at each running gateway.
    """
    if client.is_terminated:
        return []
    own = cluster.gateway_of(client)
    if cluster.serves(own, client) and not own.is_paused:
        has_ike_sa = _share_ike_sa(own, client)
        is_known = has_ike_sa or any(_is_in_step(client, record) for record in records.values())
        can_rekey = has_ike_sa and own.ike_daemon is not None and own.ike_daemon.serves(client.name)
        if client.session.quirks & REFUSING_REKEYS:
            # Only a lane helps this client, and lanes end with the last record of its CHILD_SAs.
            can_rekey = can_rekey and any(record.inbound_spis for record in records.values())
        is_able = is_known and _share_sas(own, client) and (can_rekey or is_heard(own, client))
        return (
            [own.name] if is_able and cluster.reaches(own, client) and cluster.can_be_at(client, own) else []
        )
    if own.name in records and records[own.name].role == "owner" and client.session.is_stuck:
        # An owner without sequence numbers needs a rekey. The client refuses that until it has retransmitted
        # its own unanswered request, and charon backs off exponentially.
        return []
    return [
        name
        for name, record in records.items()
        if _is_in_step(client, record)
        # If it roamed and the replicas were not told, only a gateway that it sends a request to finds it.
        and (record.remote == str(client.endpoint) or (name == own.name and _will_be_found(client, record)))
        and cluster.can_be_at(client, cluster.hosts[name])
        and (record.role == "owner" or not _has_stale_session(cluster.hosts[name], client))
        and cluster.reaches(cluster.hosts[name], client)
    ]


def is_owned(cluster: Cluster, client: Client) -> bool:
    """Return whether gossipsa at the client's gateway owns the client.

    A gossipsa that restarted when no copy was left needs a rekey first: see `can_be_owned`.
    """
    known = cluster.records()[client.name].get(cluster.gateway_of(client).name)
    return known is not None and known.role == "owner"


def can_be_owned(cluster: Cluster, client: Client, records: dict[str, ClientStatus]) -> bool:
    """Return whether a record of the client is left, or its gateway's IKE daemon has its IKE_SA.

    If the IKE daemon, gossipsa and all replicas died, the kernel forwards for a while, but the client has to
    reconnect. A stale session at a former gateway does not help, because the client ignores that gateway.
    RecordsSurvive checks that no record was lost needlessly.

    Rebuilding a record takes a rekey, which the client refuses while a request of its own is unanswered.
    Some clients always refuse it.
    """
    ike_daemon = cluster.gateway_of(client).ike_daemon
    return bool(records) or (
        ike_daemon is not None
        and not client.session.is_stuck
        and not client.session.quirks & REFUSING_REKEYS
        and ike_daemon.find_by_ike_sas(client.session.state) is not None
    )


def is_ignored(own: Host, client: Client) -> bool:
    """Return whether the IKE daemon still expects a request that a former gateway answered late.

    That request may have been a rekey of the IKE_SA. gossipsa normally corrects the expected message ID, but
    cannot if it restarted and recovered no record. The client then times out, so moving it is better.
    """
    state = client.session.state
    known = own.ike_daemon.find_by_ike_sas(state) if own.ike_daemon is not None else None
    if known is None:
        return False
    if known.state.ike_sa.spis != state.ike_sa.spis:
        return has_another_ike_sa(own, client)
    # The client's last request may be in flight.
    return known.state.ike_sa.message_id_responder < state.ike_sa.message_id_initiator - 1


def has_another_ike_sa(own: Host, client: Client) -> bool:
    """Return whether the client has an IKE_SA unknown here, from a rekey that a stalled gateway answered."""
    state = client.session.state
    known = own.ike_daemon.find_by_ike_sas(state) if own.ike_daemon is not None else None
    return known is not None and not known.session.knows(state.ike_sa.spis)


def _will_be_found(client: Client, record: ClientStatus) -> bool:
    """Return whether the client will send a request, or ESP from another port of its recorded address."""
    has_rebound = record.remote.rsplit(":", 1)[0] == str(client.endpoint.address)
    return ((client.asks or has_rebound) and not client.lulls) or client.session.sendings_since(0) > 0


def _share_sas(own: Host, client: Client) -> bool:
    """True if each side has the inbound SA for what the other sends."""
    downwards = own.kernel.outbound_sas(client.endpoint.address)[-1].id
    upwards = [sa.id for sa in client.kernel.sas() if sa.id.destination == client.gateway][-1:]
    gateway_sas = {sa.id for sa in own.kernel.sas()}
    return downwards in {sa.id for sa in client.kernel.sas()} and gateway_sas.issuperset(upwards)


def is_heard(own: Host, client: Client) -> bool:
    """Return whether the client would accept the gateway's next packet.

    Until the next rekey, it drops the packets as replays if another gateway has used higher numbers.
    """
    downwards = own.kernel.outbound_sas(client.endpoint.address)[-1]
    return all(downwards.sent >= sa.received for sa in client.kernel.sas() if sa.id == downwards.id)


def _share_ike_sa(own: Host, client: Client) -> bool:
    """Return whether both sides have the same IKE_SA, which a CHILD_SA rekey needs.

    They do not if the IKE daemon died, or if a stalled former gateway answered an IKE_SA rekey late.
    """
    state = client.session.state
    known = own.ike_daemon.find_by_ike_sas(state) if own.ike_daemon is not None else None
    return known is not None and known.state.ike_sa.spis == state.ike_sa.spis


def _is_in_step(client: Client, record: ClientStatus) -> bool:
    """True if client and record agree on the IKE_SA, and know each other's newest CHILD_SA.

    They do not if the gateway died before it told its replicas of a rekey, or before its answer to one
    reached the client.
    """
    state = client.session.state
    known = [f"{child.outbound_spi:08x}" for child in state.children]
    return (
        record.ike_spis == str(state.ike_sa.spis)
        and bool(record.inbound_spis)
        and record.inbound_spis[-1] in known
        and known[-1] in record.inbound_spis
    )


def _has_stale_session(host: Host, client: Client) -> bool:
    """Return whether the gateway's IKE daemon is down, or has a stale active session of the client.

    A session is stale if gossipsa restarted before it learned that the client had moved. The IKE daemon
    notices that by itself, later.
    """
    return host.ike_daemon is None or any(
        known.name == client.name and not known.session.is_passive for known in host.ike_daemon
    )
