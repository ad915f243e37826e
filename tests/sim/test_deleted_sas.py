"""A client whose SAs another program deletes gets new ones, and no sequence number is used twice."""

import pytest

from gossipsa.backends.reconciler.reconciler import Reconciler
from gossipsa.core.failover.repair.repairs import Repairs
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.scenarios.scenario import Outcome, with_fates

pytestmark = pytest.mark.usefixtures("standby")


def _run(faults: str) -> Outcome:
    return with_fates(run_schedule(parse_schedule(f"g2 c1; {faults}"), 1))


@pytest.mark.parametrize(
    "faults",
    [
        "500 flush g1 in",
        "500 flush g1 out",
        "450 rekey c1 esp; 500 flush g1 all",
        "500 flush g1 all; 600 roam c1",
        "500 flush g1 all; 600 drain g1 +3000",
        "450 charon g1 +1500; 500 flush g1 all",
        "450 kill g1 +1500; 500 flush g1 all",
        "0 drain g1 +9000; 300 flush g2 all",
        "0 crash g1 +9000; 2500 flush g2 all",
    ],
)
def test_client_is_served_again(faults: str) -> None:
    outcome = _run(faults)
    assert (outcome.violation, outcome.fates) == (None, {"c1": Fate.SERVED})


def test_a_gateway_that_trusts_its_memory_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Reconciler, "suspect", lambda *_: None)
    monkeypatch.setattr(Repairs, "start", lambda *_, **__: "")
    outcome = _run("500 flush g1 all")
    assert outcome.violation is not None or outcome.fates == {"c1": Fate.NO_TRAFFIC}
