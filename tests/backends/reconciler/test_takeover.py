"""Installing, activating, routing and removing clients."""

import errno
import ipaddress

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.kernel.backend import (
    SetNumbers,
)
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import outbound_id
from gossipsa.backends.reconciler.orders import Changed
from gossipsa.core.model.effects import (
    AdoptClients,
    RouteClient,
    UnblockClient,
)
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientFailed,
    ClientInstalled,
    ClientRemoved,
    RouteInherited,
)
from gossipsa.identifiers import CLIENT_ID_BYTES, ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.backends.reconciler.bench import Bench, outbound_blocks, route_of, with_same_traffic
from tests.client_states import after_a_rekey
from tests.daemon.recorders import (
    EPOCH,
    FIRST,
    LAST,
    activate_of,
    install_of,
    make_client,
    remove_of,
)


async def test_installed_client_is_fenced_and_silent(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)

    answers = await bench.do(install_of(client, state))

    assert answers == (ClientInstalled(client=client, epoch=EPOCH),)
    assert bench.kernel.calls == ["block", "import", "add_sas", "replace_sas"]
    assert bench.escaped(state) == []
    assert bench.outbound(state).sent == FIRST - 1
    assert bench.outbound(state).packet_limit == LAST
    assert bench.inbound(state).received == 500


async def test_kernel_that_answers_late_loses_no_client(
    bench: Bench, autojump_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    look = bench.kernel.sas_of

    async def look_late(ids):
        await trio.sleep(5)
        return await look(ids)

    monkeypatch.setattr(bench.kernel, "sas_of", look_late)
    client, state = bench.client(1)

    assert await bench.do(install_of(client, state)) == (ClientInstalled(client=client, epoch=EPOCH),)


async def test_activated_client_goes_on_with_the_first_number_of_its_own(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.kernel.calls.clear()

    answers = await bench.do(activate_of(client, state))

    assert answers == (ClientActivated(client=client, epoch=EPOCH),)
    assert bench.kernel.calls == ["add_routes", "unblock", "activate"]
    assert bench.escaped(state)[0] == FIRST
    assert bench.sad.routes() == state.ike_sa.virtual_addresses
    assert client in bench.ike.active


async def test_traffic_flows_although_the_ike_daemon_refuses_to_activate(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.ike.refuses.add("activate")

    answers = await bench.do(activate_of(client, state))

    assert answers == (ClientFailed(client=client, epoch=EPOCH, reason="told to refuse activate"),)
    assert bench.escaped(state)[0] == FIRST
    assert bench.sad.routes() == state.ike_sa.virtual_addresses


async def test_refused_route_is_reported_and_stops_nothing(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.sad.refuse_next(Operation.ADD_ROUTES, errno.ENETUNREACH)

    answers = await bench.do(activate_of(client, state))

    assert answers == (ClientActivated(client=client, epoch=EPOCH),)
    assert bench.events == ["route-refused"]
    await bench.wait(1)
    assert bench.sad.routes() == state.ike_sa.virtual_addresses


@pytest.mark.parametrize("failures", [2, 3])
async def test_unblock_is_retried_twice_if_the_kernel_is_short_of_memory(
    bench: Bench, autojump_clock, failures: int
) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.sad.refuse_next(Operation.UNBLOCK_OUTBOUND, errno.ENOMEM, items=failures)

    (answer,) = await bench.do(activate_of(client, state))
    bench.kernel.send_traffic()

    assert isinstance(answer, ClientActivated) == bool(bench.escaped(state)) == (failures == 2)
    await bench.wait(1)
    assert bench.has_traffic(state)


REFUSED_STEPS = {
    "block": lambda bench: bench.sad.refuse_next(Operation.BLOCK_OUTBOUND, errno.ENOMEM),
    "import": lambda bench: bench.ike.refuses.add("import"),
    "outbound SA": lambda bench: bench.sad.refuse_next(Operation.ADD_SAS, errno.EEXIST),
    "keys": lambda bench: bench.sad.refuse_next(Operation.REPLACE_SAS, errno.EINVAL),
}


@pytest.mark.parametrize("step", REFUSED_STEPS)
async def test_whatever_is_refused_leaves_nothing_behind(bench: Bench, autojump_clock, step: str) -> None:
    client, state = bench.client(1)
    other, other_state = bench.client(2)
    REFUSED_STEPS[step](bench)

    failed, *rest = await bench.do(install_of(client, state))

    assert isinstance(failed, ClientFailed)
    assert failed.reason
    assert rest == []
    assert bench.escaped(state) == []
    assert bench.sad.sas() == ()
    assert bench.ike.holds == {}
    assert not bench.sad.blocked_traffic()

    # And the address is not blocked any more: another client may have it.
    bench.ike.refuses.clear()
    await bench.do(install_of(other, other_state))
    await bench.do(activate_of(other, other_state))
    assert bench.escaped(other_state)[0] == FIRST


async def test_one_failing_client_does_not_hold_up_the_rest_of_its_batch(
    bench: Bench, autojump_clock
) -> None:
    clients = [bench.client(seed) for seed in range(1, 5)]
    bench.sad.refuse_next(Operation.REPLACE_SAS, errno.ENOENT)

    answers = await bench.do(*[install_of(*client) for client in clients])

    assert [type(answer) for answer in answers] == [*[ClientInstalled] * 3, ClientFailed]
    assert len(bench.sad.sas()) == 2 * 3
    assert set(bench.ike.holds) == {client for client, _ in clients[1:]}


async def test_child_without_numbers_of_its_own_is_never_installed(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    effect = replace(install_of(client, state), numbers=())

    (answer,) = await bench.do(effect)

    assert isinstance(answer, ClientFailed)
    assert bench.kernel.calls == []


@pytest.mark.parametrize(
    ("before_removal", "pause_s", "expected"), [(700, 0, 700), (500, 0, 500), (700, 601, 700)]
)
async def test_reinstalled_sa_starts_with_the_window_of_the_deleted_one(
    bench: Bench, autojump_clock, before_removal, pause_s, expected
) -> None:
    (client, state), other = bench.client(1), bench.client(2)
    await bench.do(install_of(client, state), install_of(*other))
    await bench.kernel.set_numbers([SetNumbers(id=bench.inbound(state).id, received=before_removal)])
    await bench.do(remove_of(client, state))
    await trio.sleep(pause_s)
    await bench.do(remove_of(*other))

    await bench.do(install_of(client, state), install_of(*other))

    assert bench.inbound(state).received == expected
    assert bench.inbound(other[1]).received == 500


async def test_removed_client_loses_its_sas_before_anything_else(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    await bench.do(activate_of(client, state))
    bench.kernel.calls.clear()
    sent = len(bench.escaped(state))

    (answer,) = await bench.do(remove_of(client, state))

    assert isinstance(answer, ClientRemoved)
    assert (answer.client, answer.epoch) == (client, EPOCH)
    # The last numbers are what closes the replay windows of a gateway that the client was moved to.
    assert [counters.outbound_spi for counters in answer.counters] == [
        child.outbound_spi for child in state.children
    ]
    assert bench.kernel.calls[:4] == ["block", "delete_sas", "guard_departing", "forget"]
    # One packet tries just before the block comes.
    assert len(bench.escaped(state)) == sent + 1
    assert bench.sad.sas() == ()
    assert bench.sad.routes() == ()
    assert not bench.sad.blocked_traffic()


async def test_client_that_is_not_there_counts_as_removed(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)

    answers = await bench.do(remove_of(client, state))

    assert answers == (ClientRemoved(client=client, epoch=EPOCH),)


async def test_sas_are_gone_even_if_the_ike_daemon_is_not_there(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.ike.refuses.add("forget")

    (answer,) = await bench.do(remove_of(client, state))

    assert isinstance(answer, ClientFailed)
    assert bench.sad.sas() == ()


async def test_client_of_a_dead_ike_daemon_is_removed_with_the_policies_that_are_left(
    bench: Bench, autojump_clock
) -> None:
    """Left in the kernel, they would swallow what this gateway forwards to the client's next one."""
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    await bench.do(activate_of(client, state))
    bench.ike.is_dead = True
    bench.kernel.calls.clear()

    (answer,) = await bench.do(remove_of(client, state))

    assert isinstance(answer, ClientRemoved)
    assert len(answer.counters) == len(state.children)
    calls = bench.kernel.calls
    assert calls.index("delete_sas") < calls.index("delete_policies") < calls.index("unblock")
    # Others may still send here for it.
    assert (
        calls.index("delete_policies")
        < calls.index("delete_ike_routes")
        < calls.index("guard_departed")
        < calls.index("unblock")
    )


async def test_policies_stay_if_another_client_has_the_address_now(bench: Bench, autojump_clock) -> None:
    """It connected anew, to an IKE daemon that was started again."""
    former, state = bench.client(1)
    bench.ike.is_dead = True
    await bench.do(RouteClient(client=ClientId(bytes(CLIENT_ID_BYTES)), state=state, present=True))
    bench.kernel.calls.clear()

    await bench.do(remove_of(former, state))

    assert "delete_policies" not in bench.kernel.calls


async def test_clients_behind_one_address_share_its_block(bench: Bench, autojump_clock) -> None:
    first, first_state = bench.client(1)
    second, second_state = bench.client(2)
    shared = first_state.ike_sa.virtual_addresses
    second_state = _with_remote(second_state, first_state.children[0].remote_selectors)
    await bench.do(install_of(first, first_state), install_of(second, second_state))

    await bench.do(remove_of(first, first_state))
    bench.kernel.send_traffic()

    assert shared
    assert bench.kernel.escaped == {}


async def _move(bench: Bench, client: ClientId, state: ClientState) -> None:
    """Take a client over, and have it answer."""
    await bench.do(install_of(client, state))
    await bench.do(activate_of(client, state))


async def test_activation_of_a_client_that_is_served_as_ever_is_for_the_ike_daemon_alone(
    bench: Bench,
    autojump_clock,
) -> None:
    client, state = make_client(1)
    await bench.connect(client, state)
    bench.kernel.calls.clear()

    assert await bench.do(activate_of(client, state)) == (ClientActivated(client=client, epoch=EPOCH),)
    assert bench.kernel.calls == ["activate"]


async def test_clients_that_connected_here_are_not_touched(bench: Bench, autojump_clock) -> None:
    client, state = make_client(1)
    # Charon tells of the client first, and of its virtual address later.
    unaddressed = _with_addresses(state, ())
    await bench.do(route_of(client, unaddressed))
    await bench.do(RouteClient(client=client, state=state, present=True))
    assert bench.kernel.calls == []
    assert bench.sad.routes() == ()


async def test_operator_can_have_the_routes_of_all_clients_announced(bench: Bench, autojump_clock) -> None:
    await bench.start(announces_own=True)
    client, state = make_client(1)
    await bench.do(route_of(client, state))
    assert bench.sad.routes() == state.ike_sa.virtual_addresses


async def test_route_stays_while_another_client_has_the_address(bench: Bench, autojump_clock) -> None:
    gone, state = make_client(1)
    here, _ = make_client(2)
    await _move(bench, gone, state)
    await bench.do(route_of(here, state))

    await bench.do(route_of(gone, state, present=False))
    assert bench.sad.routes() == state.ike_sa.virtual_addresses

    await bench.do(route_of(here, state, present=False))
    assert bench.sad.routes() == ()

    # The address is leased to somebody who connects here.
    await bench.do(route_of(here, state))
    assert bench.sad.routes() == ()


async def test_routes_of_an_earlier_boot_are_made_anew(bench: Bench, autojump_clock) -> None:
    """It may have been of a release that led them past the interface of a route-based gateway."""
    client, state = make_client(1)
    await _move(bench, client, state)
    bench.kernel.calls.clear()

    await bench.start()
    await bench.do(RouteClient(client=client, state=state, present=True))
    assert bench.kernel.calls == ["add_routes"]
    await bench.do(route_of(client, state, present=False))
    assert bench.sad.routes() == ()


async def test_route_keeps_its_generation_if_the_record_was_lost_in_a_restart(
    bench: Bench, autojump_clock
) -> None:
    client, state = make_client(1)
    await _move(bench, client, state)
    (generation,) = bench.sad.route_generations().values()
    assert generation == EPOCH.counter > 1

    await bench.start()
    answers = await bench.do(route_of(client, state))
    assert answers == (RouteInherited(client=client, generation=generation),)
    assert list(bench.sad.route_generations().values()) == [generation]


@pytest.mark.parametrize("has_sas", [True, False])
async def test_refused_route_is_reported_only_while_its_sas_exist(
    bench: Bench, autojump_clock, *, has_sas: bool
) -> None:
    client, state = make_client(1)
    await _move(bench, client, state)
    if not has_sas:
        await bench.kernel.delete_sas([bench.outbound(state).id])
    bench.sad.refuse_next(Operation.ADD_ROUTES, errno.ENODEV)

    await bench.do(route_of(client, state))

    assert bench.events == ["route-refused"] * has_sas


async def test_client_without_its_interface_is_refused_before_it_is_called(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    bench.kernel.without_interface.add(outbound_id(state, state.children[0]))

    (answer,) = await bench.do(install_of(client, state))

    assert isinstance(answer, ClientFailed)
    assert (answer.client, answer.epoch, answer.reason) == (client, EPOCH, "no-interface: for the test")
    assert not answer.has_spent_numbers
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()
    assert bench.escaped(state) == []


async def test_client_whose_interface_vanishes_stays_blocked(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.kernel.without_interface.add(outbound_id(state, state.children[0]))
    bench.sad.refuse_next(Operation.ADD_ROUTES, errno.ENODEV)

    await bench.do(activate_of(client, state))
    bench.kernel.send_traffic()

    assert bench.escaped(state) == []


SITE = ("10.50.1.0", "10.50.1.255")


async def test_networks_behind_a_site_are_routed(bench: Bench, autojump_clock) -> None:
    client, state = make_client(1)
    # What is everywhere, and the way to the site itself, are not behind it.
    outer = state.ike_sa.remote.address
    selectors = [_range(*SITE), _range("0.0.0.0", "255.255.255.255"), _range(str(outer), str(outer))]
    state = _with_addresses(_with_remote(state, tuple(selectors)), ())

    await _move(bench, client, state)
    assert bench.sad.routes() == (ipaddress.ip_network("10.50.1.0/24"),)

    await bench.do(remove_of(client, state))
    assert bench.sad.routes() == ()


async def test_nothing_of_a_live_connection_is_touched_for_an_old_record(
    bench: Bench, autojump_clock
) -> None:
    """A site has no virtual address: only its selectors tell that it is back."""
    old, of_old = make_client(1)
    live, of_live = make_client(2)
    of_live = _with_addresses(_with_remote(of_live, (_range(*SITE),)), ())
    of_old = _with_addresses(_with_remote(of_old, (_range("10.50.0.0", "10.50.255.255"),)), ())
    bench.ike.is_dead = True
    await bench.do(route_of(live, of_live))

    (refused,) = await bench.do(install_of(old, of_old))
    assert isinstance(refused, ClientFailed)
    assert refused.reason == "in-use: another connection on this gateway uses 10.50.0.0/16"
    assert bench.kernel.calls == []

    await bench.do(remove_of(old, of_old))
    assert "block" not in bench.kernel.calls
    assert "delete_policies" not in bench.kernel.calls


def test_wide_selectors_are_blocked_with_their_sources_only() -> None:
    _, state = make_client(1)
    everywhere = _range("0.0.0.0", "255.255.255.255")
    blocks = outbound_blocks(_with_remote(state, (everywhere,)))

    assert [(len(block.sources), block.destinations[0].end) for block in blocks] == [(1, everywhere.end)]


async def test_client_that_cannot_be_blocked_is_not_installed(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    everywhere = _range("0.0.0.0", "255.255.255.255")
    (child,) = state.children
    child = replace(child, local_selectors=(everywhere,), remote_selectors=(everywhere,))
    state = replace(state, children=(child,))

    (answer,) = await bench.do(install_of(client, state))

    assert isinstance(answer, ClientFailed)
    assert bench.kernel.calls == []


def _with_remote(state: ClientState, selectors: tuple[TrafficSelector, ...]) -> ClientState:
    (child,) = state.children
    return replace(state, children=(replace(child, remote_selectors=selectors),))


def _with_addresses(state: ClientState, addresses: tuple[IpAddress, ...]) -> ClientState:
    ike_sa = replace(state.ike_sa, virtual_addresses=addresses)
    return replace(state, ike_sas=(ike_sa,))


def _range(first: str, last: str) -> TrafficSelector:
    return TrafficSelector(
        protocol=0,
        from_port=0,
        to_port=65535,
        start=ipaddress.ip_address(first),
        end=ipaddress.ip_address(last),
    )


async def test_client_without_numbers_is_sent_nothing_before_it_is_let_through(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    install = install_of(client, state)
    none_left = tuple(replace(entry, sent=entry.packet_limit) for entry in install.numbers)
    await bench.do(replace(install, numbers=none_left))
    await bench.do(replace(activate_of(client, state), stays_blocked=True))
    bench.kernel.send_traffic()
    assert bench.escaped(state) == []
    assert bench.outbound(state).sent == LAST

    await bench.do(UnblockClient(client=client, state=state))
    assert not bench.sad.blocked_traffic()
    bench.kernel.send_traffic()
    assert bench.escaped(state) == []


async def test_block_that_an_earlier_boot_left_ends_when_its_client_connects(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))

    await bench.start()
    bench.kernel.send_traffic()
    assert bench.escaped(state) == []
    await bench.do(AdoptClients(clients=()), route_of(client, state), UnblockClient(client, state))
    bench.kernel.send_traffic()
    assert bench.escaped(state)[0] == FIRST


async def test_sa_that_cannot_be_deleted_stays_blocked_until_a_retry_deletes_it(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    bench.ike.refuses.add("forget")
    bench.sad.refuse_next(Operation.REPLACE_SAS, errno.EINVAL)
    bench.sad.refuse_next(Operation.DELETE_SAS, errno.EPERM, items=2)

    await bench.do(install_of(client, state))
    assert bench.sad.blocked_traffic()
    assert set(bench.events) == {"undo-incomplete"}

    bench.ike.refuses.clear()
    await bench.wait(5)
    assert bench.escaped(state) == []
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()


async def test_client_is_routed_again_only_when_its_sas_are_replaced(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    await bench.do(Changed(client, state))
    assert bench.kernel.calls == []
    await bench.do(*[Changed(client, after_a_rekey(state))] * 2)
    assert bench.kernel.calls == ["add_routes"]


async def test_client_that_reconnects_is_not_held_back_by_its_old_record(
    bench: Bench, autojump_clock
) -> None:
    old, state = bench.client(1)
    live = with_same_traffic(state)
    await bench.do(install_of(old, state))

    await bench.connect(*live)
    await bench.do(UnblockClient(*live))

    assert bench.has_traffic(live[1])


async def test_slow_unblock_does_not_remove_the_next_clients_block(bench: Bench, autojump_clock) -> None:
    leaving, state = bench.client(1)
    await bench.do(install_of(leaving, state))
    bench.meanwhile("unblock_outbound", install_of(*with_same_traffic(state)))

    answers = await bench.do(remove_of(leaving, state))

    assert set(map(type, answers)) == {ClientRemoved, ClientInstalled}
    assert bench.sad.blocked_traffic()
    assert bench.escaped(state) == []


async def test_nothing_is_imported_if_the_peer_reconnects_during_the_block(
    bench: Bench, autojump_clock
) -> None:
    old, state = bench.client(1)
    bench.meanwhile("block_outbound", route_of(*with_same_traffic(state)))

    (outcome,) = await bench.do(install_of(old, state))

    assert outcome.reason.startswith("in-use")
    assert "import" not in bench.kernel.calls
    assert not bench.sad.blocked_traffic()
