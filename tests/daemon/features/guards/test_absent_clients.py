"""Which clients' traffic is guarded, from when, and until when."""

from msgspec.structs import replace

from gossipsa.backends.guards.traffic import traffic_of
from gossipsa.backends.kernel.prefix import host_prefix
from gossipsa.daemon.features.guards.absent_clients import ADDRESS_LINGER_S, CLIENT_LINGER_S, AbsentClients
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import ClientState
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.backends.kernel.samples import CLIENT, GATEWAY, selector
from tests.daemon.recorders import make_client

ONE, _STATE = make_client(1)
OTHER, _ = make_client(2)


def client_state(
    local: TrafficSelector, remote: TrafficSelector, *, gateway: IpAddress = GATEWAY, peer: IpAddress = CLIENT
) -> ClientState:
    """Return a client without a virtual IP."""
    ike_sa = replace(
        _STATE.ike_sa, local=Endpoint(gateway, 500), remote=Endpoint(peer, 500), virtual_addresses=()
    )
    child = replace(_STATE.children[0], local_selectors=(local,), remote_selectors=(remote,))
    return replace(_STATE, ike_sas=(ike_sa,), children=(child,))


ADDRESS = host_prefix(GATEWAY)
OFFICE = selector("192.168.7.0", "192.168.7.255")
SITE = traffic_of(client_state(OFFICE, selector("10.50.0.0", "10.50.0.255")))
HOST = traffic_of(client_state(OFFICE, selector(str(CLIENT))))


def guarded(clients: AbsentClients) -> set[str]:
    inner, outer = clients.exposed()
    return {str(match.destination) for match in (*inner, *outer)}


def test_forwarded_traffic_is_guarded_only_while_the_address_attracts_it() -> None:
    clients = AbsentClients(lambda _: False)
    clients.note(ONE, SITE, is_served=False)
    clients.note(OTHER, HOST, is_served=False)
    assert not guarded(clients)
    clients.address_arrives(ADDRESS)
    clients.address_left(ADDRESS, now_s=0)
    clients.expire([ONE, OTHER], now_s=ADDRESS_LINGER_S - 1)
    assert guarded(clients) == {"10.50.0.0/24", f"{CLIENT}/32"}
    clients.expire([ONE, OTHER], now_s=ADDRESS_LINGER_S)
    assert not guarded(clients)


def test_held_client_is_guarded_until_after_its_copy_is_dropped() -> None:
    clients = AbsentClients(lambda _: False)
    clients.address_arrives(ADDRESS)
    assert clients.note(ONE, SITE, is_served=False)
    for step, copies in enumerate([(ONE,), (ONE,), ()]):
        clients.expire(copies, now_s=step * CLIENT_LINGER_S)
        assert guarded(clients)
    clients.expire((), now_s=3 * CLIENT_LINGER_S)
    assert len(clients) == 0


def test_guard_is_lifted_while_another_connection_serves_the_traffic() -> None:
    for traffic in (SITE, HOST):
        owned: set[ClientId] = {OTHER}
        clients = AbsentClients(owned.__contains__)
        clients.address_arrives(ADDRESS)
        clients.note(ONE, traffic, is_served=False)
        assert clients.note(OTHER, traffic, is_served=True)
        assert not guarded(clients)
        owned.clear()
        assert guarded(clients)


def test_redirected_host_is_guarded_for_a_while() -> None:
    clients = AbsentClients(lambda _: False)
    clients.departs(ONE, HOST, now_s=0)
    assert guarded(clients) == {f"{CLIENT}/32"}
    clients.expire([ONE], now_s=CLIENT_LINGER_S)
    assert not guarded(clients)


def test_virtual_ip_is_guarded_against_any_source() -> None:
    (match,) = traffic_of(_STATE).inner
    assert (match.source.length, match.destination) == (0, host_prefix(*_STATE.ike_sa.virtual_addresses))


def test_tunnel_to_everywhere_does_not_cut_off_the_gateway() -> None:
    traffic = traffic_of(client_state(OFFICE, selector("0.0.0.0", "255.255.255.255")))
    assert traffic.inner == traffic.outer == ()
