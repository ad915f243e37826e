"""What a gateway reports while its charon is not ready, and what the others make of it."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gossipsa.core.model.inputs import FaultsFound, IkeDaemonStarted
from gossipsa.daemon.features.joining.task import JoiningTask
from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.health.faults import judged_stop, own_faults
from gossipsa.daemon.health.summary import assess
from gossipsa.findings import Check, problem
from tests.daemon.doctor.test_mesh_checks import ALIVE
from tests.daemon.health.test_faults import STOP
from tests.daemon.health.test_summary import AT_OTHER, OTHER, WELL

NO_PLUGIN = problem(Check.CHARON, "charon runs without its plugin `ha`", "restart", code=Code.NO_HA_PLUGIN)
SET_UP = "charon { plugins { ha { remote = 127.0.0.1 } } }"


class Third:
    """The third gateway of a mesh. Its charon starts without the ha plugin."""

    def __init__(self):
        self.findings, self.is_down = (NO_PLUGIN,), False
        self.task = JoiningTask(SimpleNamespace(findings=lambda: self.findings))
        self.task.follow(IkeDaemonStarted(resumed=False, obstacle="no-ha-plugin"))

    def status(self):
        own = replace(WELL, name=OTHER.name, members=(ALIVE, replace(ALIVE, name=WELL.name)))
        return self.task.add_status(replace(own, findings=self.findings, ike_daemon_down=self.is_down))

    def seen(self, standby=ALIVE, **changes):
        """Returns the first gateway's status."""
        published = self.task.add_faults(FaultsFound(ike_daemon_down=self.is_down))
        members = (standby, replace(OTHER, ike_daemon_down=published.ike_daemon_down))
        return replace(WELL, members=members, faults=own_faults(self.status()), **changes)

    def restart_charon(self):
        """Yields before the restart, during it, and before the next examination."""
        yield
        self.is_down = True
        yield
        self.is_down = False
        self.task.follow(IkeDaemonStarted(resumed=False))
        yield
        self.findings = ()


@pytest.fixture(autouse=True)
def settings(tmp_path, monkeypatch):
    file = tmp_path / "strongswan.conf"
    file.touch()
    monkeypatch.setenv("STRONGSWAN_CONF", str(file))
    return file


def test_a_join_only_degrades_a_protected_mesh_and_a_later_fault_is_critical():
    third = Third()
    for _ in third.restart_charon():
        assert assess(third.seen()).state == "degraded"
        assert assess(third.seen(), others=[third.status()]).state == "degraded"
        assert assess(third.seen(), findings=[replace(NO_PLUGIN, gateway=OTHER.name)]).state == "degraded"
        assert assess(third.status()).state == "critical"
        assert not judged_stop(replace(STOP, addresses={"192.0.2.9": OTHER.name}), third.seen()).safe
    assert assess(third.seen()).state == "healthy"
    third.is_down = True
    assert assess(third.seen()).state == "critical"


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"standby": replace(ALIVE, state="failed")}, id="the only standby"),
        pytest.param({"standby": replace(ALIVE, draining=True)}, id="the other is drained"),
        pytest.param({"addresses": (AT_OTHER,)}, id="it holds an address"),
    ],
)
def test_a_gateway_that_clients_may_rely_on_stays_critical(changes):
    third = Third()
    assert {assess(third.seen(**changes)).state for _ in third.restart_charon()} == {"critical"}


def test_a_gateway_that_was_set_up_before_its_start_is_not_joining(settings):
    settings.write_text(SET_UP)
    third = Third()
    assert {assess(third.seen()).state for _ in third.restart_charon()} == {"critical"}
