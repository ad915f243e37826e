"""Every goal and phase that effects and failures can produce is settled, or has a next step."""

import errno
from collections import deque

from gossipsa.backends.reconciler import plan
from gossipsa.backends.reconciler.entry import (
    Absent,
    Active,
    Empty,
    Forwarding,
    KernelOnly,
    Passive,
    Serving,
    Staged,
)
from gossipsa.backends.reconciler.imports import REFUSED_MAX_S
from gossipsa.core.model.effects import AdoptClients, RouteClient
from gossipsa.errors import KernelError
from tests.backends.reconciler.bench import Bench, restore_of, route_of
from tests.backends.reconciler.test_arming import arm_of, forward_of
from tests.daemon.recorders import activate_of, install_of, make_client, remove_of

SETTLED = {
    (Absent, Empty),
    (Staged, KernelOnly),
    (Staged, Passive),
    (Forwarding, KernelOnly),
    (Serving, Active),
}
CLIENT, STATE = make_client(1)
EFFECTS = {
    "install": (install_of(CLIENT, STATE),),
    "forward": (arm_of(CLIENT, STATE), forward_of(CLIENT)),
    "activate": (activate_of(CLIENT, STATE),),
    "remove": (remove_of(CLIENT, STATE),),
    "connect": (route_of(CLIENT, STATE),),
    "disconnect": (RouteClient(client=CLIENT, state=STATE, present=False),),
    "restart charon": (restore_of(CLIENT, STATE),),
    "restart gossipsa": (AdoptClients(clients=((CLIENT, STATE),)),),
    "wait": (),
}
IKE_FAULTS = ("await_configured", "import", "activate", "forget")
KERNEL_FAULTS = ("block_outbound", "withdraw_sas", "replace_sas")


async def _refuse(items):
    return (KernelError("refused", errno=errno.EINVAL),) * len(items)


async def _act(bench, action, fault):
    """Carry out an action while one kind of call fails."""
    bench.ike.refuses = {fault}
    for call in KERNEL_FAULTS:
        vars(bench.kernel).pop(call, None)
    if fault in KERNEL_FAULTS:
        assert hasattr(bench.kernel, fault)
        setattr(bench.kernel, fault, _refuse)
    if action == "restart charon":
        bench.restart_ike()
    elif action == "restart gossipsa":
        await bench.start(arms=True)
    for effect in EFFECTS[action]:
        await bench.do(effect)
    await bench.wait(REFUSED_MAX_S + 5 if action == "wait" else 0.3)


def _kind(entry):
    return (Absent, Empty) if entry is None else (type(entry.goal), type(entry.phase))


async def test_every_reachable_state_is_settled_or_has_a_step(nursery, autojump_clock, monkeypatch):
    planned, steps_for = set(), plan.steps_for

    def checked_steps(entry, blocks):
        steps = list(steps_for(entry, blocks))
        planned.add(_kind(entry))
        assert _kind(entry) in SETTLED or steps, f"dead end after {path}"
        return steps

    monkeypatch.setattr(plan, "steps_for", checked_steps)
    moves = [(action, fault) for action in EFFECTS for fault in (None, *IKE_FAULTS, *KERNEL_FAULTS)]
    paths, reached = deque([()]), set()
    while paths:
        path, bench = paths.popleft(), Bench(nursery)
        await bench.start(arms=True)
        for move in path:
            await _act(bench, *move)
        if (kind := _kind(bench.host.table.entries.get(CLIENT))) not in reached:
            reached.add(kind)
            paths.extend((*path, move) for move in moves)
            await _act(bench, "wait", None)
            assert _kind(bench.host.table.entries.get(CLIENT)) in SETTLED, f"not settled after {path}"
        await bench.stop()
    assert planned == SETTLED | plan._TOWARDS_GOAL.keys()
