"""The guard of a site that another gateway serves, on a real kernel (ESP is not needed)."""

from types import SimpleNamespace

import pytest
import trio

from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.daemon.features.guards.site_guards import SiteGuards
from tests.backends.kernel.samples import INNER, selector
from tests.backends.kernel.xfrm.routing.test_real_move_guards import OFFICE, OWNER
from tests.backends.kernel.xfrm.spd.test_real_policies import forwards
from tests.daemon.features.guards.test_absent_clients import ONE, client_state

SITE = client_state(OFFICE, selector(str(INNER)))
HERE = [SimpleNamespace(state=SITE)]


@pytest.mark.parametrize(
    ("is_own", "served", "is_guarded"),
    [(True, [[], []], True), (False, [[], []], False), (True, [HERE], False), (True, [[], HERE], False)],
    ids=["away", "of another gateway", "with a second tunnel here", "connects meanwhile"],
)
async def test_only_an_own_site_without_a_tunnel_here_is_guarded(real_policy_rig, is_own, served, is_guarded):
    finished = trio.Event()
    daemon = SimpleNamespace(
        inspection=SimpleNamespace(name="home"),
        owned=SimpleNamespace(records=iter(served).__next__),
        note_unrepaired=lambda kind, problem: finished.set(),
    )
    guards = SiteGuards(daemon, SimpleNamespace(guards_own=lambda state: is_own))
    guards.note(NoteClientNetworks(home=OWNER.gateway, owner=OWNER, state=SITE, client=ONE))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(guards.run, real_policy_rig.kernel)
        await finished.wait()
        nursery.cancel_scope.cancel()
    assert forwards(INNER) != is_guarded
