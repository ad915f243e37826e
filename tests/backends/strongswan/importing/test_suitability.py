"""Why a charon could not take a client, found out while the client lives."""

import dataclasses
from collections.abc import Callable
from ipaddress import IPv4Address, ip_address

import msgspec
import pytest

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.exporting.client_table import ClientTable, client_id_of
from gossipsa.backends.strongswan.importing.import_datagrams import import_datagrams, is_surely_short
from gossipsa.backends.strongswan.importing.suitability import CharonCapabilities, check_client
from gossipsa.backends.strongswan.vici.sa_listing import AddressRange, ListedChild, ListedConnection
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.backends.strongswan.capture import RELEASED
from tests.backends.strongswan.charon_messages import child_add, ike_add, ike_update, spis

OWN_ADDRESS = IPv4Address("203.0.113.5")
NETWORK = AddressRange(first=IPv4Address("192.168.7.0"), last=IPv4Address("192.168.7.255"))
CONDITION_PPK = 1 << 13


def selector(first: str, last: str) -> TrafficSelector:
    return TrafficSelector(
        protocol=0, from_port=0, to_port=0xFFFF, start=ip_address(first), end=ip_address(last)
    )


@pytest.fixture
def state() -> ClientState:
    table = ClientTable()
    for message in (ike_add(spis(1)), ike_update(spis(1)), child_add(spis(1), 0x11)):
        table.handle(message, now_ns=0)
    found = table.state(client_id_of(spis(1)))
    assert found is not None
    child = msgspec.structs.replace(
        found.children[0], local_selectors=(selector("192.168.7.0", "192.168.7.255"),)
    )
    sa = msgspec.structs.replace(found.ike_sa, local=Endpoint(address=OWN_ADDRESS, port=4500))
    return ClientState(ike_sas=(sa,), children=(child,))


def capabilities(child: ListedChild | None = None, *, ike_version: str = "IKEv2") -> CharonCapabilities:
    child = child or ListedChild(mode="TUNNEL", local=(NETWORK,), remote=(None,))
    return CharonCapabilities(
        connections={"rw": ListedConnection(ike_version=ike_version, children={"net": child})},
        algorithms=frozenset({"AES_CBC", "HMAC_SHA2_256_128", "PRF_HMAC_SHA2_256"}),
        formats=(RELEASED,),
        message_bytes_max=2048,
    )


def ike(**changes: object) -> Callable[[ClientState], ClientState]:
    def change(state: ClientState) -> ClientState:
        sa: IkeSa = msgspec.structs.replace(state.ike_sa, **changes)
        return msgspec.structs.replace(state, ike_sas=(sa,))

    return change


def child(**changes: object) -> Callable[[ClientState], ClientState]:
    def change(state: ClientState) -> ClientState:
        changed: ChildSa = msgspec.structs.replace(state.children[0], **changes)
        return msgspec.structs.replace(state, children=(changed,))

    return change


def test_a_peer_moves_although_one_of_its_networks_is_missing(state: ClientState) -> None:
    other = child(local_selectors=(selector("10.7.0.0", "10.7.0.255"),), inbound_spi=0x22)(state)
    check_client(msgspec.structs.replace(state, children=state.children + other.children), capabilities())


def test_a_client_that_fits_is_no_trouble(state: ClientState) -> None:
    check_client(state, capabilities())


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (ike(connection="sales"), "no-connection: charon has no connection named 'sales'"),
        (child(name="voice"), "no-child: connection 'rw' has no child named 'voice'"),
        (ike(conditions=CONDITION_PPK), "ppk: "),
        (ike(encryption=20, integrity=None), "other: charon has no plugin for AES_GCM_16"),
        (ike(prf=99), "other: gossipsa does not support the algorithms"),
        (child(ipcomp=2), "other: the CHILD_SA uses IPComp"),
        (child(mode=IpsecMode.BEET), "other: the CHILD_SA is in beet mode"),
        (child(local_selectors=(selector("10.0.0.0", "10.0.0.9"),)), "other: local_ts of child 'net'"),
        (
            child(local_selectors=(selector("192.168.7.0", "192.168.7.255"),) * 130),
            "too-long: the client needs an HA message of ",
        ),
    ],
)
def test_each_obstacle_has_a_reason(
    state: ClientState, change: Callable[[ClientState], ClientState], reason: str
) -> None:
    with pytest.raises(CharonRefusedError) as raised:
        check_client(change(state), capabilities())
    assert str(raised.value).startswith(reason)
    assert len(str(raised.value)) < 255


def test_transport_mode_goes_only_where_its_address_goes(state: ClientState) -> None:
    transport = capabilities(ListedChild(mode="TRANSPORT", local=(None,), remote=(None,)))
    own, other = (str(address) for address in (OWN_ADDRESS, OWN_ADDRESS + 1))
    check_client(child(mode=IpsecMode.TRANSPORT, local_selectors=(selector(own, own),))(state), transport)
    elsewhere = child(mode=IpsecMode.TRANSPORT, local_selectors=(selector(other, other),))(state)
    with pytest.raises(CharonRefusedError) as raised:
        check_client(elsewhere, transport)
    assert IneligibleReason.of(str(raised.value)) is IneligibleReason.TRANSPORT_MODE


def test_a_rekeyed_ike_sa_with_a_ppk_is_carried(state: ClientState) -> None:
    check_client(ike(conditions=CONDITION_PPK, old_sk_d=Secret(bytes(32)))(state), capabilities())


def test_a_connection_for_ikev1_serves_no_client(state: ClientState) -> None:
    with pytest.raises(CharonRefusedError, match="IKEv1"):
        check_client(state, capabilities(ike_version="IKEv1"))


@pytest.mark.parametrize(("address", "is_taken"), [(str(OWN_ADDRESS), True), ("192.0.2.1", False)])
def test_selectors_that_follow_the_gateway_name_its_own_address(
    state: ClientState, address: str, *, is_taken: bool
) -> None:
    follows = capabilities(ListedChild(mode="TUNNEL", local=(None,), remote=(None,)))
    changed = child(local_selectors=(selector(address, address),))(state)
    if is_taken:
        check_client(changed, follows)
    else:
        with pytest.raises(CharonRefusedError, match="selector is the owner's address"):
            check_client(changed, follows)


@pytest.mark.parametrize("selectors", [1, 40, 90, 130])
def test_the_estimate_never_falls_short(state: ClientState, selectors: int) -> None:
    wide = child(local_selectors=(selector("2001:db8::", "2001:db8::1"),) * selectors)(state)
    datagrams = import_datagrams(wide, (RELEASED,), bytes_max=65_507)
    longest = max(len(data) for stage in datagrams.stages for data in stage)
    assert not is_surely_short(wide, bytes_max=longest - 1)
    assert is_surely_short(wide, bytes_max=longest + 200)


def test_the_reason_of_a_long_message_is_counted_as_such(state: ClientState) -> None:
    wide = child(local_selectors=(selector("192.168.7.0", "192.168.7.255"),) * 130)(state)
    with pytest.raises(CharonRefusedError) as raised:
        check_client(wide, capabilities())
    assert IneligibleReason.of(str(raised.value)) is IneligibleReason.TOO_LONG


@pytest.mark.parametrize(
    ("plugins", "word"),
    [
        ({"vici"}, IneligibleReason.NO_HA_PLUGIN),
        ({"vici", "ha", "kernel-libipsec"}, IneligibleReason.LIBIPSEC),
    ],
)
def test_plugins_that_rule_out_every_takeover(
    state: ClientState, plugins: set[str], word: IneligibleReason
) -> None:
    check_client(state, dataclasses.replace(capabilities(), plugins=frozenset({"vici", "ha"})))
    with pytest.raises(CharonRefusedError, match=f"^{word}: "):
        check_client(state, dataclasses.replace(capabilities(), plugins=frozenset(plugins)))


@pytest.mark.parametrize(
    "algorithm",
    [{"encryption": 3}, {"encryption": 23}, {"integrity": 1}, {"prf": 1}],
    ids=["3DES", "Camellia", "MD5", "PRF-MD5"],
)
def test_unsupported_ike_algorithms_are_named(state: ClientState, algorithm: dict[str, int]) -> None:
    with pytest.raises(CharonRefusedError, match=r"algorithms of the IKE_SA: .*; use AES or ChaCha20"):
        check_client(ike(**algorithm)(state), capabilities())
