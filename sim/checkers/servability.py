"""Who could serve a client. What no gateway can mend is no broken promise."""

from __future__ import annotations

from gossipsa.status import ClientStatus
from sim.client import Client
from sim.cluster import Cluster
from sim.host import Host


def able_gateways(cluster: Cluster, client: Client, holders: dict[str, ClientStatus]) -> list[str]:
    """Gateways that could serve the client: its own alone, if that has its SAs.

    Args:
        holders: what running gateways hold of the client.
    """
    own = cluster.gateway_of(client)
    if cluster.serves(own, client) and not own.is_paused:
        has_ike_sa = _share_ike_sa(own, client)
        is_known = has_ike_sa or any(_is_in_step(client, record) for record in holders.values())
        can_rekey = has_ike_sa and own.ike_daemon is not None and own.ike_daemon.serves(client.name)
        is_able = is_known and _share_sas(own, client) and (can_rekey or _is_heard(own, client))
        return (
            [own.name] if is_able and cluster.reaches(own, client) and cluster.can_be_at(client, own) else []
        )
    if own.name in holders and holders[own.name].role == "owner" and client.session.is_stuck:
        # A gateway without numbers for it needs a rekey, which the client puts off until its own request,
        # that the dead gateway did not answer, comes again: charon waits ever longer.
        return []
    return [
        name
        for name, record in holders.items()
        if _is_in_step(client, record)
        # It roamed, and its gateway died before it told the replicas: only whom it asks something finds it.
        and (record.remote == str(client.endpoint) or (name == own.name and _will_ask(client)))
        and cluster.can_be_at(client, cluster.hosts[name])
        and (record.role == "owner" or not _has_stale_session(cluster.hosts[name], client))
        and cluster.reaches(cluster.hosts[name], client)
    ]


def is_owned(cluster: Cluster, client: Client) -> bool:
    """True if gossipsa at the client's gateway owns it, and can do something about it.

    One that began anew when no copy was left learns of the client by a rekey: see `can_be_owned`.
    """
    known = cluster.holders()[client.name].get(cluster.gateway_of(client).name)
    return known is not None and known.role == "owner"


def can_be_owned(cluster: Cluster, client: Client, holders: dict[str, ClientStatus]) -> bool:
    """True if there is a record of the client left, or its gateway's IKE daemon has its IKE_SA.

    If its gateway's IKE daemon and gossipsa died, and all replicas, the kernel carries its traffic for a
    while yet; but only the client can begin anew. A former gateway's IKE daemon may believe that it still has
    the client, which does not listen to it. RecordsSurvive checks that none was lost without need.

    A client is made known again by a rekey, which it refuses while it waits for an answer itself.
    """
    ike_daemon = cluster.gateway_of(client).ike_daemon
    return bool(holders) or (
        ike_daemon is not None
        and not client.session.is_stuck
        and ike_daemon.find_by_ike_sas(client.session.state) is not None
    )


def is_ignored(own: Host, client: Client) -> bool:
    """True if a gateway's IKE daemon waits for a request that a former gateway has answered, late;
    perhaps the rekey of the IKE_SA.

    gossipsa tells it what to expect. One that began anew, and was returned no record of the client, cannot:
    the client gives the gateway up in the end, and is better off elsewhere.
    """
    state = client.session.state
    known = own.ike_daemon.find_by_ike_sas(state) if own.ike_daemon is not None else None
    if known is None:
        return False
    if known.state.ike_sa.spis != state.ike_sa.spis:
        return has_another_ike_sa(own, client)
    # Its last request may be on its way.
    return known.state.ike_sa.message_id_responder < state.ike_sa.message_id_initiator - 1


def has_another_ike_sa(own: Host, client: Client) -> bool:
    """True if a client has one that its gateway never had: another one, which stood still, has answered a
    rekey late."""
    state = client.session.state
    known = own.ike_daemon.find_by_ike_sas(state) if own.ike_daemon is not None else None
    return known is not None and not known.session.knows(state.ike_sa.spis)


def _will_ask(client: Client) -> bool:
    return client.asks or client.session.sendings_since(0) > 0


def _share_sas(own: Host, client: Client) -> bool:
    """True if each side has the inbound SA for what the other sends."""
    downwards = own.kernel.outbound_sas(client.endpoint.address)[-1].id
    upwards = [sa.id for sa in client.kernel.sas() if sa.id.destination == client.gateway][-1:]
    gateway_sas = {sa.id for sa in own.kernel.sas()}
    return downwards in {sa.id for sa in client.kernel.sas()} and gateway_sas.issuperset(upwards)


def _is_heard(own: Host, client: Client) -> bool:
    """True if the client does not take what the gateway sends next for replays.

    It does if it was at another taker before, that has higher numbers, until the next rekey.
    """
    downwards = own.kernel.outbound_sas(client.endpoint.address)[-1]
    inbound = next(sa for sa in client.kernel.sas() if sa.id == downwards.id)
    return downwards.sent >= inbound.received


def _share_ike_sa(own: Host, client: Client) -> bool:
    """False if a former gateway that stood still has answered a rekey of the IKE_SA late, or if the gateway's
    IKE daemon died: a new CHILD_SA cannot be made."""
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
    """True if the gateway's IKE daemon is down, or still believes that it serves the client.

    That happens to a gateway whose gossipsa was restarted before it could hear that the client moved; its IKE
    daemon finds out by itself, later.
    """
    return host.ike_daemon is None or any(
        known.name == client.name and not known.session.is_passive for known in host.ike_daemon
    )
