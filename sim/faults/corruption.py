"""Makes one client's state wrong on its gateway, as an unknown race or another program could."""

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import SaId, SetNumbers
from gossipsa.ikev2.nat_detection import NatCondition, is_encapsulated
from sim.engine.observations import CounterSetBack, FaultInjected
from sim.world.cluster import Cluster
from sim.world.host import Host
from sim.world.ike_daemon import DaemonSession

_IDS_AHEAD = 100
"""Within the 128 message IDs that an owner searches."""
_NUMBERS_BACK = 200


def _inbound(known: DaemonSession) -> SaId:
    return SaId(known.state.children[-1].inbound_spi, known.state.ike_sa.local.address)


def _flip_encapsulation(host: Host, known: DaemonSession) -> None:
    conditions = 0 if is_encapsulated(known.state.ike_sa) else NatCondition.CLIENT_BEHIND_NAT.value
    ike_sas = tuple(replace(each, conditions=conditions) for each in known.state.ike_sas)
    known.session.state = replace(known.state, ike_sas=ike_sas)
    host.client_changed(known)


def _advance_window(host: Host, known: DaemonSession) -> None:
    for sa in (each for each in host.kernel.sas() if each.id == _inbound(known)):
        host.kernel.set_numbers([SetNumbers(id=sa.id, received=sa.received + 100_000)])


def _delete_inbound_sa(host: Host, known: DaemonSession) -> None:
    host.kernel.delete_sas([_inbound(known)])


def _lose_child_sa(host: Host, known: DaemonSession) -> None:
    known.session._remove_child(known.state.children[-1].outbound_spi)
    host.client_changed(known)


def _ignore_requests(_: Host, known: DaemonSession) -> None:
    known.session.ignores_requests = True


def _raise_own_id(_: Host, known: DaemonSession) -> None:
    if not known.session.is_asking:
        known.session.activate(known.state.ike_sa.message_id_initiator + _IDS_AHEAD)
        known.session.check_peer()


def _set_counter_back(cluster: Cluster, host: Host, known: DaemonSession) -> None:
    for sa in host.kernel.outbound_sas(known.state.ike_sa.remote.address)[-1:]:
        cluster.observe(CounterSetBack(key=host.kernel.key_name(sa.id)))
        host.kernel.set_back(sa.id, _NUMBERS_BACK)


_COUNTER = "counter"
"""This kind reuses sequence numbers whatever gossipsa does, so no campaign draws it."""
CORRUPTIONS: Mapping[str, Callable[[Host, DaemonSession], None]] = {
    "encapsulation": _flip_encapsulation,
    "window": _advance_window,
    "inbound": _delete_inbound_sa,
    "child": _lose_child_sa,
    "deaf": _ignore_requests,
    "id": _raise_own_id,
}


def corrupt(cluster: Cluster, name: str, kind: str) -> None:
    """Does nothing unless a gateway serves the client. Raises ValueError for an unknown kind."""
    if kind not in (*CORRUPTIONS, _COUNTER):
        raise ValueError(f"it takes a client and one of {', '.join(CORRUPTIONS)}, {_COUNTER}")
    client = cluster.clients.get(name)
    known = cluster.gateway_side(client) if client else None
    if client and known and known.state.children and not known.session.is_passive:
        host = cluster.gateway_of(client)
        host.note(f"corrupted {kind} of {name} client={known.client.hex()[:8]}")
        cluster.disturbed_ns = cluster.clock.now_ns
        cluster.observe(FaultInjected(fault="corrupted", node=host.name))
        CORRUPTIONS.get(kind, partial(_set_counter_back, cluster))(host, known)
