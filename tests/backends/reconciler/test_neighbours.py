"""Work on one client or CHILD_SA leaves the others alone, and no policy goes without its guard."""

import dataclasses
import errno
from ipaddress import ip_network

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import SetNumbers
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.backends.reconciler.live_sas import CreatorLimits
from gossipsa.backends.reconciler.orders import Changed
from gossipsa.backends.reconciler.packet_limits import CREATOR_LAST
from gossipsa.backends.reconciler.traffic import Traffic
from gossipsa.core.model.effects import RekeyChild
from gossipsa.core.model.inputs import ClientFailed, ClientInstalled
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.rekey_support import _MS_WINDOWS
from gossipsa.ipsec.lanes import CREATOR_REKEY
from tests.backends.reconciler.bench import outbound_blocks, restore_of, route_of, with_same_traffic
from tests.backends.reconciler.test_scopes import (
    ANY,
    BLUE,
    BRANCH,
    EACH_ITS_OWN,
    OFFICE,
    POLICY_BASED,
    RED,
    SUMMARY,
    Sites,
)
from tests.client_states import after_a_rekey
from tests.daemon.recorders import install_of, make_client, remove_of


def record_requests(bench):
    requests = []

    async def rekey_child(client, child):
        requests.append(("rekey", child))

    async def delete_child(client, child):
        requests.append(("delete", child))

    bench.ike.rekey_child, bench.ike.delete_child = rekey_child, delete_child
    return requests


def record_blocks(bench):
    blocks, block = [], bench.kernel.block_outbound

    async def recording(items):
        blocks.extend(items)
        return await block(items)

    bench.kernel.block_outbound = recording
    return blocks


def with_two_children():
    client, state = make_client(1)
    other = replace(after_a_rekey(state).children[0], name="other", inbound_spi=1000, outbound_spi=1001)
    return client, replace(state, children=(*state.children, other))


@pytest.mark.parametrize("is_own", [False, True])
async def test_own_networks_are_guarded_before_a_client_leaves_them(bench, autojump_clock, is_own):
    async def guard_own():
        bench.kernel.calls.append("guard_own")

    host, calls = bench.host, bench.kernel.calls
    host.safeguards = dataclasses.replace(host.safeguards, is_own=lambda _: is_own, guard_own=guard_own)
    await bench.do(remove_of(*await bench.taken_over()))
    assert ("guard_own" in calls[: calls.index("forget")]) == is_own
    assert not bench.sad.blocked_traffic()


async def test_refused_deletion_is_repeated_under_the_block(bench, autojump_clock):
    await bench.start(is_direct=True)
    client, state = await bench.taken_over()
    bench.sad.refuse_next(Operation.DELETE_SAS, errno.EINVAL, items=2)
    await bench.do(remove_of(client, state))
    assert not bench.has_traffic(state)
    await bench.wait(5)
    assert not bench.sad.sas()
    assert not bench.sad.blocked_traffic()


async def test_removal_keeps_the_policies_of_an_arriving_client(bench, autojump_clock):
    arriving = bench.client(1)
    await bench.do(install_of(*arriving))
    await bench.do(remove_of(*with_same_traffic(arriving[1])))
    assert "delete_policies" not in bench.kernel.calls


async def test_removal_never_blocks_or_deletes_the_policies_of_all_traffic(bench, autojump_clock):
    await bench.do(remove_of(*Sites(bench).add(1, ANY, ANY, POLICY_BASED)))
    assert {"block", "delete_policies"}.isdisjoint(bench.kernel.calls)


async def test_removal_deletes_sas_that_are_also_listed_under_another_client_id(bench, autojump_clock):
    _, state = await bench.taken_over()
    await bench.do(remove_of(bytes(16), state))
    assert not bench.sad.sas()


async def test_each_child_is_blocked_in_its_own_scope(bench, autojump_clock):
    sites, blocks = Sites(bench), record_blocks(bench)
    client, state = sites.add(1, OFFICE, BRANCH, RED)
    blue = replace(sites.add(2, OFFICE, "172.21.0.0/24", BLUE)[1].children[0], name="blue")
    sites.policies["site1", "blue"] = BLUE
    await bench.start()
    await bench.do(install_of(client, replace(state, children=(*state.children, blue))))
    assert {each.scope for each in blocks} == {RED.scope, BLUE.scope}


async def test_block_precedes_its_own_policy_but_not_narrower_ones(bench, autojump_clock):
    sites, blocks = Sites(bench), record_blocks(bench)
    by_precedence = [
        sites.add(1, OFFICE, "10.99.0.1/32", POLICY_BASED),
        sites.add(2, OFFICE, "172.21.0.0/24", POLICY_BASED._replace(priority=50)),
        sites.add(3, OFFICE, BRANCH, POLICY_BASED),
        sites.add(4, OFFICE, SUMMARY, POLICY_BASED),
        sites.add(5, "10.0.0.0/8", SUMMARY, POLICY_BASED),
    ]
    await bench.start()
    for each in by_precedence:
        await bench.do(install_of(*each))
    priorities = [each.priority for each in blocks]
    assert priorities[:2] == [0, 49]
    assert priorities == sorted(set(priorities))


@pytest.mark.parametrize(("policy", "answer"), [(RED, ClientInstalled), (BLUE, ClientFailed)])
async def test_served_client_is_protected_in_its_reconfigured_scope(bench, autojump_clock, policy, answer):
    sites = Sites(bench)
    served, arriving = sites.add(1, OFFICE, BRANCH, RED), sites.add(2, OFFICE, BRANCH, policy)
    await bench.start()
    await bench.connect(*served)
    sites.add(1, OFFICE, BRANCH, BLUE)
    await bench.wait(3)
    assert [*map(type, await bench.do(install_of(*arriving)))] == [answer]


async def test_route_generation_never_falls(bench, autojump_clock):
    """A former owner's route would win again."""
    client, state = await bench.taken_over()
    other, before = with_same_traffic(state), bench.sad.route_generations()
    await bench.do(route_of(client, state))
    assert bench.sad.route_generations() == before
    await bench.connect(*other)
    await bench.do(remove_of(client, state))
    (inherited,) = await bench.do(route_of(*other))
    assert [inherited.generation] == [*before.values()]


@pytest.mark.parametrize("request_", ["rekey", "delete"])
async def test_only_the_named_child_is_replaced(bench, autojump_clock, request_):
    requests, (client, state) = record_requests(bench), with_two_children()
    bench.ike.heeds_expiry = by_deletion = request_ == "delete"
    await bench.connect(client, state)
    await bench.do(RekeyChild(client, state, state.children[0].outbound_spi, by_deletion=by_deletion))
    assert requests == [(request_, state.children[0])]


@pytest.mark.parametrize("is_windows", [False, True])
async def test_damaged_child_counts_as_repaired_only_with_a_successor(bench, autojump_clock, is_windows):
    requests, (client, state) = record_requests(bench), with_two_children()
    if is_windows:
        ike_sa = replace(state.ike_sa, extensions=_MS_WINDOWS, conditions=NatCondition.CLIENT_BEHIND_NAT)
        state = replace(state, ike_sas=(ike_sa,))
    await bench.connect(client, state)
    bench.sad.delete_sas(sa_pairs(state)[0])
    bench.reconciler.suspect(None)
    await bench.wait(1)
    assert requests == [("delete" if is_windows else "rekey", state.children[0])]
    await bench.do(Changed(client, state))
    assert not bench.events
    successor = after_a_rekey(replace(state, children=state.children[:1])).children
    await bench.do(Changed(client, replace(state, children=state.children + successor)))
    assert bench.events == ["host-repaired"]


async def test_sas_that_have_followed_a_roaming_client_need_no_repair(bench, autojump_clock):
    requests, (client, state) = record_requests(bench), make_client(1)
    former = replace(state.ike_sa.remote, address=state.ike_sa.remote.address + 1)
    await bench.ike.offer(client, state)
    await bench.do(route_of(client, replace(state, ike_sas=(replace(state.ike_sa, remote=former),))))
    bench.reconciler.suspect(None)
    await bench.wait(1)
    assert not requests


@pytest.mark.parametrize("needed_by", ["no client", "an earlier instance", "a restore"])
async def test_arriving_client_lifts_a_shared_block_only_if_it_is_not_needed(
    bench, autojump_clock, needed_by
):
    sites = Sites(bench)
    served, arriving = (sites.add(number, OFFICE, BRANCH, POLICY_BASED) for number in (1, 2))
    if needed_by == "an earlier instance":
        bench.sad.block_outbound(outbound_blocks(served[1]))
    await bench.start()
    bench.host.is_service_address = lambda _: True
    await bench.connect(*served)
    if needed_by == "a restore":
        bench.restart_ike()
        bench.sad.refuse_next(Operation.ADD_SAS, errno.EINVAL)
        await bench.do(restore_of(*served))
    assert [*map(type, await bench.do(install_of(*arriving)))] == [ClientInstalled]
    assert ("unblock" in bench.kernel.calls) == (needed_by == "no client")


@pytest.mark.parametrize("policy", [RED, EACH_ITS_OWN])
async def test_restore_spares_policies_whose_mark_may_be_another_clients_now(bench, autojump_clock, policy):
    site = Sites(bench).add(1, OFFICE, BRANCH, policy)
    await bench.start()
    await bench.connect(*site)
    bench.restart_ike()
    await bench.do(restore_of(*site))
    assert ("delete_policies" in bench.kernel.calls) == (policy is RED)


async def test_creators_limit_is_not_given_to_an_sa_in_a_lane(bench, autojump_clock):
    moved, own = await bench.taken_over(), bench.client(2)
    await bench.connect(*own)
    bench.sad.set_numbers([SetNumbers(id=bench.outbound(own[1]).id, sent=CREATOR_REKEY)])
    limits, set_limits = [], bench.sad.set_packet_limits
    bench.sad.set_packet_limits = lambda items: limits.extend(items) or set_limits(items)
    await CreatorLimits(bench.host).limit_creators(dict([moved, own]), await bench.host.calls.sas())
    assert [each.hard for each in limits] == [CREATOR_LAST]
    assert not bench.events


async def test_client_that_cannot_be_blocked_is_not_imported_again(bench, autojump_clock):
    site = Sites(bench).add(1, ANY, ANY, POLICY_BASED)
    await bench.start()
    await bench.connect(*site)
    bench.restart_ike()
    await bench.do(restore_of(*site))
    assert {"block", "import", "unblock"}.isdisjoint(bench.kernel.calls)


async def test_restore_spares_the_policies_of_all_traffic_if_its_mark_is_unconfigured_meanwhile(
    bench, autojump_clock
):
    sites = Sites(bench)
    site = sites.add(1, ANY, ANY, RED)
    await bench.start()
    await bench.connect(*site)

    async def remove_mark():
        sites.add(1, ANY, ANY, POLICY_BASED)
        await bench.host.refresh_scopes()

    bench.before("block_inbound", remove_mark)
    bench.restart_ike()
    await bench.do(restore_of(*site))
    assert "delete_policies" not in bench.kernel.calls


HOST, FLOOR, DEPOT = "10.99.0.1/32", "10.0.1.0/24", "10.1.0.0/16"


def traffic_of(local, remote, policy):
    sources = prefix_of(ip_network(local)) if local else None
    return Traffic(prefix_of(ip_network(remote)), sources, (policy or POLICY_BASED).scope, policy)


@pytest.mark.parametrize(
    ("arriving", "served", "is_displaced"),
    [
        pytest.param((OFFICE, BRANCH, RED), (OFFICE, BRANCH, RED), True, id="same policy"),
        pytest.param((OFFICE, BRANCH, RED), (OFFICE, BRANCH, BLUE), False, id="other mark"),
        pytest.param((ANY, ANY, EACH_ITS_OWN), (ANY, ANY, EACH_ITS_OWN), False, id="unique marks"),
        pytest.param((OFFICE, SUMMARY, RED), (OFFICE, BRANCH, RED), False, id="wider network"),
        pytest.param((OFFICE, BRANCH, RED), (FLOOR, BRANCH, RED), False, id="network, wider sources"),
        pytest.param((OFFICE, HOST, RED), (FLOOR, HOST, RED), True, id="host, wider sources"),
        pytest.param((OFFICE, HOST, RED), (DEPOT, HOST, RED), False, id="host, other sources"),
        pytest.param((None, HOST, RED), (OFFICE, HOST, RED), True, id="arrives for any source"),
        pytest.param((OFFICE, HOST, RED), (None, HOST, RED), True, id="served for any source"),
        pytest.param((OFFICE, SUMMARY, None), (FLOOR, BRANCH, RED), True, id="unconfigured, wider"),
        pytest.param((OFFICE, BRANCH, None), (OFFICE, SUMMARY, RED), False, id="unconfigured, narrower"),
        pytest.param((OFFICE, BRANCH, None), (DEPOT, BRANCH, RED), False, id="unconfigured, other sources"),
    ],
)
def test_policy_is_displaced_only_by_traffic_that_would_take_its_place(arriving, served, is_displaced):
    assert traffic_of(*arriving).displaces(traffic_of(*served)) == is_displaced
