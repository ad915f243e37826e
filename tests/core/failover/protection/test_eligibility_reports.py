"""A connection that is renamed for many clients is one event, and so is its return."""

from gossipsa.core.failover.protection.eligibility_reports import EligibilityReports
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared
from tests.core.replication.test_refusals import JudgingMesh
from tests.core.replication.test_replicator import OWNER, B, C, D, client_id

MS = 10**6
CLIENTS = 300
MISSING = IneligibleReason.NO_CONNECTION.because("charon has no connection named 'net'")


class Watched(JudgingMesh):
    """An owner whose news are told as in the core: at the end of each run, and when they are due."""

    def __init__(self):
        super().__init__({})
        shared = make_shared(OWNER, peers=AllLive(), replicator=self.owner)
        self.outbox = shared.outbox
        self.movability = EligibilityReports(shared)

    def settle(self):
        for _ in range(60):
            self.now_ns += 100 * MS
            self.deliver()
            self.movability.finish(now_ns=self.now_ns)
        assert self.movability.next_deadline_ns() is None

    def take_reports(self):
        reports, self.outbox.effects = self.outbox.effects, []
        return reports


def test_many_clients_are_one_event():
    mesh = Watched()
    for number in range(CLIENTS):
        mesh.owner.create(client_id(number), make_client_state(mesh.random))
    mesh.settle()
    assert mesh.take_reports() == []
    mesh.refusals = dict.fromkeys((B, C, D), MISSING)
    mesh.settle()
    (report,) = mesh.take_reports()
    assert (report.event, report.count, report.client) == ("clients-immovable", CLIENTS, None)
    assert "; b, c, d: no-connection: charon has no connection named 'net'" in report.detail
    mesh.refusals = {}
    mesh.settle()
    (report,) = mesh.take_reports()
    assert (report.event, report.count) == ("clients-movable", CLIENTS)


def test_one_client_is_named():
    mesh = Watched()
    mesh.refusals = dict.fromkeys((B, C, D), MISSING)
    mesh.owner.create(client_id(1), make_client_state(mesh.random))
    mesh.settle()
    (report,) = mesh.take_reports()
    assert (report.client, report.count) == (client_id(1), 1)
