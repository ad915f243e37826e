"""What a listing and the kernel's SAs change in a client's state."""

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.exporting.comparison import (
    OTHER_SELECTORS,
    UNKNOWN_KEYS,
    as_listed,
    moved,
    on_other_path,
)
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.importing.stand_ins import as_importable
from gossipsa.backends.strongswan.vici.sa_listing import ListedIkeSa, ike_sas_in
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState, IpsecMode
from tests.backends.strongswan.charon_messages import CLIENT, GATEWAY, child_add, ike_add, ike_update, spis

ELSEWHERE = Endpoint(ip_address("203.0.113.7"), 20_000)
BEHIND_NAT = 0b101
NAT_KEYS = {"nat-any": "yes", "nat-remote": "yes"}


def kernel_sas(state: ClientState, *, received: int = 0) -> dict[SaId, KernelSa]:
    ((outbound, inbound),), local, remote = sa_pairs(state), state.ike_sa.local, state.ike_sa.remote
    return {
        sa_id: KernelSa(
            id=sa_id,
            source=source.address,
            mode=IpsecMode.TUNNEL,
            esn=False,
            reqid=1,
            sent=0,
            received=received,
            window_bitmap=(),
            packets=0,
            packet_limit=0,
            udp_ports=(source.port, destination.port) if is_encapsulated(state.ike_sa) else (),
        )
        for sa_id, source, destination in ((outbound, local, remote), (inbound, remote, local))
    }


def listing(ike: dict[str, object], child: dict[str, object]) -> ListedIkeSa:
    child = {
        "spi-in": "1",
        "state": "INSTALLED",
        "local-ts": ["0.0.0.0/0"],
        "remote-ts": ["0.0.0.0/0"],
        **child,
    }
    section = {"initiator-spi": spis(2).initiator.hex(), "responder-spi": spis(2).responder.hex()}
    for end, endpoint in (("local", GATEWAY), ("remote", CLIENT)):
        section |= {f"{end}-host": str(endpoint.address), f"{end}-port": str(endpoint.port)}
    return next(ike_sas_in({"rw": {**section, **ike, "child-sas": {"net-1": child}}}))


@pytest.fixture
def table() -> ClientTable:
    """Has one client, whose CHILD_SA is older than its IKE_SA."""
    table, old, new = ClientTable(), spis(1), spis(2)
    for message in (
        ike_add(old),
        ike_update(old),
        child_add(old, 1),
        ike_add(new, replaces=old),
        ike_update(new),
    ):
        table.handle(message, now_ns=0)
    return table


@pytest.fixture
def state(table: ClientTable) -> ClientState:
    return table.state(*table.clients())


def test_roaming_changes_all_ike_sas_and_outlasts_a_resync(table: ClientTable) -> None:
    for nat in (BEHIND_NAT, 0):
        (event,) = table.endpoints_changed(spis(2), local=GATEWAY, remote=ELSEWHERE, nat=nat)
        assert [(sa.remote, sa.conditions) for sa in event.state.ike_sas] == [(ELSEWHERE, 0x4000 | nat)] * 2
        assert table.handle(ike_update(spis(2)), now_ns=0) == ()


def test_selector_of_the_outer_address_follows_it(state: ClientState) -> None:
    (child,) = state.children
    host = replace(child.remote_selectors[0], start=CLIENT.address, end=CLIENT.address)
    state = replace(state, children=(replace(child, remote_selectors=(host,)),))
    (after,) = moved(state, local=GATEWAY, remote=ELSEWHERE, nat=None).children
    assert after.remote_selectors == (replace(host, start=ELSEWHERE.address, end=ELSEWHERE.address),)
    assert after.local_selectors == child.local_selectors


def test_listing_repairs_path_and_virtual_ips(state: ClientState) -> None:
    listed = listing({**NAT_KEYS, "remote-port": "7", "remote-vips": ["10.99.0.9"]}, {"encap": "yes"})
    for sa in as_listed(state, listed).ike_sas:
        assert (is_encapsulated(sa), sa.remote.port, *map(str, sa.virtual_addresses)) == (
            True,
            7,
            "10.99.0.9",
        )


def test_nat_that_the_child_sas_do_not_use_is_ignored(state: ClientState) -> None:
    assert as_listed(state, listing(NAT_KEYS, {})) == state


def test_other_selectors_are_reported_while_they_differ(state: ClientState) -> None:
    differing = as_listed(state, listing({}, {"local-ts": ["10.0.0.0/8"]}))
    assert differing.discrepancy == OTHER_SELECTORS
    assert as_importable(differing, ConfiguredChildren()) == as_listed(differing, listing({}, {})) == state


@pytest.mark.parametrize(("phase", "discrepancy"), [("INSTALLED", UNKNOWN_KEYS), ("DELETED", "")])
def test_unknown_child_replaces_the_unlisted_one(state: ClientState, phase: str, discrepancy: str) -> None:
    after = as_listed(state, listing({}, {"spi-in": "2", "state": phase}))
    assert (after.is_bare, after.discrepancy) == (True, discrepancy)


@pytest.mark.parametrize(
    ("remote", "nat"), [(CLIENT, 0), (replace(CLIENT, port=1), BEHIND_NAT), (ELSEWHERE, BEHIND_NAT)]
)
def test_other_path_in_the_kernel_is_found(state: ClientState, remote: Endpoint, nat: int) -> None:
    state = moved(state, local=GATEWAY, remote=CLIENT, nat=BEHIND_NAT)
    assert list(on_other_path(state, kernel_sas(state))) == list(on_other_path(state, {})) == []
    assert list(on_other_path(state, kernel_sas(moved(state, local=GATEWAY, remote=remote, nat=nat)))) == [1]
