"""The guards of clients that may have moved unseen, on a real kernel."""

import errno
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.reconciler.client_parts import outbound_id
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause
from gossipsa.daemon.features.guards import unseen_moves
from gossipsa.daemon.features.guards.absent_clients import CLIENT_LINGER_S
from gossipsa.daemon.features.guards.unseen_moves import UnseenMoves, guard_unseen_moves
from gossipsa.errors import KernelError
from tests.backends.kernel.rigs import run
from tests.backends.kernel.samples import CLIENT, GATEWAY, INNER, selector
from tests.backends.kernel.xfrm.routing.test_real_guard_tables import POOL, having
from tests.backends.kernel.xfrm.routing.test_real_move_guards import L2TP_PORT, OFFICE, l2tp, sends
from tests.backends.kernel.xfrm.spd.test_real_policies import forwards
from tests.backends.strongswan.real_charon import eventually
from tests.daemon.features.guards.test_absent_clients import ONE, OTHER, client_state

SITE = client_state(OFFICE, selector(str(INNER)))


class Doubt:
    """No test adds charon's policies, so the kernel is as it is just after charon has dropped the client."""

    def __init__(self, rig, state):
        self.kernel, self.policies = rig.kernel, set()
        self.guards = UnseenMoves(rig.kernel, lambda it: setattr(self, "policies", it), {ONE: state})

    async def update(self, now_s=0.0):
        await self.guards.update(now_s=now_s)
        await self.kernel.absence_guards.replace({}, self.policies)

    def change(self, cause, state=None, client=ONE):
        after = state and SimpleNamespace(state=state)
        self.guards.client_changed(OwnedClientChanged(client, None, after, cause))


def add_sa(state, scope=""):
    spi = outbound_id(state, state.children[0]).spi
    run(f"ip xfrm state add src {GATEWAY} dst {CLIENT} proto esp spi {spi} {scope} enc aes 0x{'11' * 16}")


async def served(rig, state, scope=""):
    add_sa(state, scope)
    doubt = Doubt(rig, state)
    await doubt.update()
    return doubt


async def test_virtual_ip_outside_any_pool_is_guarded_until_the_doubt_ends(real_policy_rig):
    rules = run("ip rule")
    state = replace(SITE, ike_sas=(replace(SITE.ike_sa, virtual_addresses=(INNER,)),))
    await Doubt(real_policy_rig, state).update()
    assert (forwards(INNER), forwards(INNER + 1)) == (False, True)
    await UnseenMoves(real_policy_rig.kernel, lambda _: None, {}).update(now_s=0.0)
    assert run("ip rule") == rules


async def test_guards_begin_when_a_gateway_goes_missing_and_end_after_its_return(
    real_policy_rig, monkeypatch
):
    monkeypatch.setattr(unseen_moves, "_LOOK_S", 0.01)
    monkeypatch.setattr(unseen_moves, "CLIENT_LINGER_S", 0.5)
    state = replace(SITE, ike_sas=(replace(SITE.ike_sa, virtual_addresses=(INNER,)),))
    missing = ["has left"]
    daemon = SimpleNamespace(
        missing_gateways=lambda: missing,
        inspection=SimpleNamespace(has_left=lambda name: name == "has left"),
        owned=SimpleNamespace(
            records=lambda: [SimpleNamespace(client=ONE, state=state)], listening=nullcontext
        ),
        is_moving_clients=lambda: False,
        note_unrepaired=lambda kind, problem: None,
    )

    async def is_guarded():
        return not forwards(INNER)

    async def is_open():
        return forwards(INNER)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(guard_unseen_moves, daemon, real_policy_rig.kernel, lambda _: None)
        await trio.sleep(0.1)
        assert forwards(INNER)
        missing.append("is cut off")
        await eventually(is_guarded)
        await trio.sleep(0.7)
        assert not forwards(INNER)
        missing.clear()
        await eventually(is_open)
        nursery.cancel_scope.cancel()


async def test_site_is_guarded_once_it_has_its_sa(real_rig):
    doubt = Doubt(real_rig, SITE)
    await doubt.update()
    assert forwards(INNER)
    add_sa(SITE)
    await doubt.update()
    assert (forwards(INNER), forwards(INNER + 1)) == (False, True)


async def test_dropped_site_is_reached_only_by_a_specific_route(real_rig):
    doubt = await served(real_rig, SITE)
    doubt.change(OwnershipCause.DISCONNECTED)
    await doubt.update()
    assert not forwards(INNER)
    with having("route", f"{POOL} via {CLIENT}"):
        assert forwards(INNER)


async def test_refused_route_guard_keeps_the_policies_and_delays_no_other_client(real_rig, monkeypatch):
    async def refuse(routes, lasting):
        return (KernelError("refused", errno=errno.EPERM),) * len(routes)

    doubt = await served(real_rig, SITE)
    of_site = doubt.policies
    monkeypatch.setattr(real_rig.kernel.departure_routes, "guard", refuse)
    doubt.change(OwnershipCause.DISCONNECTED)
    doubt.change(OwnershipCause.CONNECTED, l2tp(), OTHER)
    with pytest.raises(KernelError):
        await doubt.update()
    assert doubt.policies > of_site


async def test_site_that_has_reauthenticated_gets_no_route_guard(real_rig):
    doubt = await served(real_rig, SITE)
    doubt.change(OwnershipCause.CONNECTED, SITE, OTHER)
    doubt.change(OwnershipCause.DISCONNECTED)
    await doubt.update()
    assert doubt.policies
    assert not real_rig.kernel.departure_routes.is_guarded(INNER)


async def test_dropped_host_loses_only_the_traffic_of_its_sas_and_only_for_a_while(real_rig):
    doubt = await served(real_rig, l2tp())
    assert (sends(), sends(port=L2TP_PORT + 1)) == (False, True)
    doubt.change(OwnershipCause.DISCONNECTED)
    await doubt.update()
    assert not sends()
    await doubt.update(CLIENT_LINGER_S)
    assert sends()


async def test_known_move_is_left_to_the_other_guards(real_rig):
    doubt = await served(real_rig, SITE)
    doubt.change(OwnershipCause.MOVED)
    await doubt.update()
    assert forwards(INNER)


@pytest.mark.parametrize("scope", ["mark 7", "if_id 7"])
async def test_tunnel_with_a_mark_or_an_interface_is_not_blocked(real_rig, scope):
    assert not (await served(real_rig, SITE, scope)).policies


async def test_selector_with_a_range_of_ports_is_not_widened(real_rig):
    (child,) = l2tp().children
    ports = replace(child.remote_selectors[0], to_port=L2TP_PORT + 1)
    await served(real_rig, replace(l2tp(), children=(replace(child, remote_selectors=(ports,)),)))
    assert sends(port=L2TP_PORT + 2)
