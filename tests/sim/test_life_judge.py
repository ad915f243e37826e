"""Each rule that judges ordinary life finds a planted bug, and leaves alone what a plain gateway does too."""

import pytest

from gossipsa.core.model import effects, inputs
from gossipsa.core.model.effects import BlockClient, ExpireChild, TerminateClient
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import ScheduleError
from sim.install.ike_adapter import SimulatedIkeAdapter
from sim.install.kernel_adapter import SimulatedKernelAdapter
from sim.judge.play import play
from sim.world.driver import Driver

PAIR = "g2 c1; 0 service lan; 0 quirk c1 host; 0 quirk c1 no-dpd"
MOVED = f"{PAIR}; 0 lifetimes c1 rekey_time=20 over_time=5 rand_time=0; 10000 drain g1 +1000; 25000 end"


def ignoring(*kinds: type) -> type[Driver]:
    class Ignoring(Driver):
        def carry_out(self, effect):
            if not isinstance(effect, kinds):
                super().carry_out(effect)

    return Ignoring


def with_ike(**methods) -> type[Driver]:
    return type("Planted", (Driver,), {"ike_adapter_class": type("Ike", (SimulatedIkeAdapter,), methods)})


def with_kernel(**methods) -> type[Driver]:
    adapter = type("Kernel", (SimulatedKernelAdapter,), methods)
    return type("Planted", (Driver,), {"kernel_adapter_class": adapter})


async def pretend(_, items):
    return (None,) * len(items)


async def find_none(*_):
    return set()


async def terminate(adapter, client):
    adapter.terminate(client)


class NeverGivesUp(Driver):
    def __init__(self, host, *, boot):
        super().__init__(host, boot=boot)
        host.ike_daemon._waits_ns = (60 * SECOND_NS,) * 60


class DrainsItself(Driver):
    def __init__(self, host, *, boot):
        super().__init__(host, boot=boot)
        if host.name == "g1":
            host.clock.after(20 * SECOND_NS, lambda: self.process.feed(inputs.DrainRequested(draining=True)))


class DrainsStandby(Driver):
    """No client moves, so only the status of the gateways shows this."""

    def __init__(self, host, *, boot):
        super().__init__(host, boot=boot)
        if host.name == "g2":
            host.clock.after(20 * SECOND_NS, lambda: self.process.feed(inputs.DrainRequested(draining=True)))


class KeepsSas(Driver):
    def __init__(self, host, *, boot):
        super().__init__(host, boot=boot)
        host.kernel.delete_sas = lambda ids: (None,) * len(ids)


BUGS = {
    "deleted session": (MOVED, with_ike(rekey_ike_sa=terminate), "SessionsAreKept.*lost its session"),
    "no traffic": (
        f"{PAIR}; 0 lifetimes all; 0 firewall g1 g2 +70000",
        Driver,
        "SessionsAreKept.*no traffic",
    ),
    "vanished client stays": (
        f"{PAIR}; 0 lifetimes c1 child.rekey_time=10 child.life_time=900 child.rand_time=0; 0 vanish c1",
        NeverGivesUp,
        "SessionsEnd.*still there",
    ),
    "ended client has traffic": (
        f"{PAIR}; 0 lifetimes all; 0 disconnect c1 g1",
        ignoring(TerminateClient, effects.RemoveClient, effects.SendIke),
        "SessionsEnd.*has traffic",
    ),
    "old ESP key": (
        f"{PAIR}; 0 lifetimes c1 child.rekey_time=0 child.life_time=20; 10000 drain g1 +1000",
        ignoring(ExpireChild),
        "KeysExpire.*ESP key",
    ),
    "old IKE_SA": (MOVED, ignoring(effects.RekeyIkeSa), "KeysExpire.*IKE_SA"),
    "route left": (MOVED, with_kernel(delete_routes=pretend), "NothingIsLeft.*a route"),
    "block left": (MOVED, with_kernel(unblock_outbound=pretend), "NothingIsLeft.*a block"),
    "SA left": (f"{PAIR}; 0 lifetimes all", KeepsSas, "NothingIsLeft.*the SA"),
    "session left": (
        f"{PAIR}; 0 lifetimes all; 0 drain g1 +1000; 70000 end",
        with_ike(forget_clients=pretend),
        "NothingIsLeft.*2 sessions",
    ),
    "needless repair": (
        f"{PAIR}; 0 lifetimes c1 child.rekey_time=10 child.life_time=15; 0 vanish c1",
        with_ike(deleting_children=find_none),
        "AlarmsAreExplained.*repair-failed",
    ),
    "needless move": (
        f"{PAIR}; 0 lifetimes all; 10000 end",
        DrainsItself,
        "AlarmsAreExplained.*address-held",
    ),
    "needless status": ("g2 c1; 0 lifetimes all; 10000 end", DrainsStandby, "AlarmsAreExplained.*g. is "),
    "move for a mistake": (
        f"{PAIR}; 0 lifetimes all; 10000 noprobe g1 g2 +20000",
        DrainsItself,
        "AlarmsAreExplained.*address-held",
    ),
    "outage during a mistake": (
        f"{PAIR}; 0 lifetimes all; 50000 noprobe g1 g2 +9000; 50000 firewall g1 +5000",
        Driver,
        "SessionsAreKept.*no traffic for 1 s",
    ),
    "counter set back": (
        f"{PAIR}; 0 lifetimes all; 20000 sleep c1 +20000; 21000 corrupt c1 counter",
        ignoring(BlockClient),
        "NumbersAreUsedOnce.*set back",
    ),
}


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_found(bug):
    schedule, driver, expected = BUGS[bug]
    violation = play(schedule, make_driver=driver).violation
    assert violation is not None
    with pytest.raises(type(violation), match=expected):
        raise violation


@pytest.mark.parametrize(("asleep_ms", "reconnects"), [(60_000, False), (200_000, True)])
def test_sleeper_fares_like_its_twin(asleep_ms, reconnects):
    settings = "0 lifetimes c1 child.rekey_time=20 child.life_time=400 child.rand_time=10"
    outcome = play(f"{PAIR}; {settings}; 0 drain g1 +1000; 2000 sleep c1 +{asleep_ms}")
    assert not outcome.problem
    gave_up = [note for note in outcome.cluster.trace.notes if note.text.endswith("gave-up of c1")]
    assert {note.node for note in gave_up} == ({"g2", "twin"} if reconnects else set())
    assert not gave_up or gave_up[-1].at_ns - gave_up[0].at_ns < SECOND_NS


def test_life_repeats():
    assert len({play(MOVED, 3).cluster.trace.digest() for _ in range(2)}) == 1


@pytest.mark.parametrize("entries", ["0 lifetimes c1 rekey=5", "0 lifetimes all; 0 tickets 0"])
def test_wrong_entries_are_refused(entries):
    with pytest.raises(ScheduleError, match="lifetimes"):
        play(f"g2 c1; {entries}")
