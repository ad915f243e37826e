"""What bounds everything that a core holds, whatever others send."""

from gossipsa.core.conntrack.table import FLOWS_MAX
from gossipsa.core.failover.state.client_contexts import REMEMBERED_MAX
from gossipsa.core.inspection import history
from gossipsa.core.replication.drops import DROPS_MAX
from gossipsa.core.replication.lane_ledger import _RETIRED_KEYS_MAX
from gossipsa.core.replication.recovery_requester import RETURNED_MAX
from gossipsa.core.replication.store import PARTS_MAX
from gossipsa.core.swim.probe import OUTSTANDING_MAX
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.ipsec.security_association import CHILDREN_MAX
from gossipsa.wire import sessions
from tests.hostile.memory import containers_of
from tests.hostile.rig import Rig

MEMBERS = SwimSettings().members_max
GENERAL = 2 * MEMBERS
"""Of every container that the table does not name: members, and what there is one of for each of them."""

BOUNDS = {
    "PiggybackQueue.items": SwimSettings().queued_updates_max,
    "PiggybackQueue.by_age": 2 * SwimSettings().queued_updates_max,
    "Prober.outstanding": OUTSTANDING_MAX,
    "Prober.probes": SwimSettings().probes_max,
    "SeedRequests.requests": SwimSettings().seeds_max,
    "Conversation.queue": sessions._QUEUE_MESSAGES_MAX,
    "Conversation.sessions": sessions._CONFIRMED_SESSIONS_MAX + 4 * sessions._UNCONFIRMED_SESSIONS_MAX,
    "Eligibility.to_recheck": PARTS_MAX,
    "Eligibility.arrived": PARTS_MAX,
    "UncheckedCopies.arrived": PARTS_MAX,
    "UncheckedCopies.waiting": PARTS_MAX,
    "UncheckedCopies.overdue": PARTS_MAX,
    "RecordStore.records": PARTS_MAX,
    "RecordStore.of_owner[]": PARTS_MAX,
    "ClientIndex.clients": PARTS_MAX,
    "ClientIndex.clients[]": PARTS_MAX,
    # Takeovers are of records in the store.
    "ClientContexts.takeovers": PARTS_MAX,
    "ClientContexts.deferred": PARTS_MAX,
    "GroupGrants.grant_of": PARTS_MAX,
    "ClientContexts.contexts": PARTS_MAX + REMEMBERED_MAX,
    "ClientContexts.remembered": REMEMBERED_MAX,
    "Timers.deadlines": PARTS_MAX,
    "Timers.heap": 64 + 4 * PARTS_MAX,
    "LaneLedger.books": PARTS_MAX,
    "LaneLedger.retired": _RETIRED_KEYS_MAX,
    "Drops.versions[]": DROPS_MAX,
    "RecoveryRequester.records": RETURNED_MAX,
    "RecoveryRequester.keepers": RETURNED_MAX,
    "Adoption.unsettled": RETURNED_MAX,
    "Adoption.returned": RETURNED_MAX,
    "Adoption.unasked": RETURNED_MAX,
    "Adoption.present": RETURNED_MAX,
    "TakeoverAttempt.ranges": CHILDREN_MAX,
    "FlowTable.clients": PARTS_MAX,
    "FlowReplication.to_sweep": PARTS_MAX,
    "FlowInstalls.written": PARTS_MAX,
    "FlowInstalls.departed": FLOWS_MAX,
    "History.events": history.EVENTS_MAX,
    "History.clients": history.CLIENTS_MAX,
}
"""Longest that a container may get, by class and attribute. `PARTS_MAX` bounds all records together, in units
of memory (`ClientRecord.parts`). Owned clients are the IKE daemon's, and bounded by its adapter."""


def check_bounds(rig: Rig) -> None:
    """Every container of the core is within its bound."""
    found = containers_of(rig.core)
    too_long = {path: length for path, length in found.items() if length > BOUNDS.get(path, GENERAL)}
    assert too_long == {}, f"longer than their bounds: {too_long}"


def named_in_the_table_and_found_nowhere(rig: Rig) -> set[str]:
    return set(BOUNDS) - set(containers_of(rig.core))
