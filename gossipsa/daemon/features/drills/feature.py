"""Declares the failover drills to the daemon."""

from collections.abc import Iterable, Sequence

from gossipsa.daemon.declarations import EventKind, Family, Operation, labelled_gauge
from gossipsa.daemon.features.drills.health import drill_reasons
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.health.conditions import Reason
from gossipsa.findings import Check, Outcome, not_checked
from gossipsa.status import GatewayStatus, Verification
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.drills.pools import drill_pools, internet_gap
lazy from gossipsa.daemon.features.drills.task import DrillsTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "drill-passed",
        "info",
        "carried the test traffic of a drill",
        "A standby, or this gateway after a failure, carried a synthetic client of this gateway. A repeated "
        "result is not reported again.",
    ),
    EventKind(
        "drill-failed",
        "warning",
        "lost the test traffic of a drill",
        "A standby, or this gateway itself, did not carry a synthetic client of this gateway. Real clients "
        "there have no traffic.",
        action="Apply the fix in the detail, and run `gossipsa verify`.",
    ),
    EventKind(
        "drill-not-checked",
        "warning",
        "could not be tested with a drill",
        "A drill could not run, so it is unknown whether the standby would carry this gateway's clients.",
        action="Apply the fix in the detail, and run `gossipsa verify`.",
    ),
)
_OPERATIONS = {
    "verify": Operation(
        "Runs the failover drills of the gateway named in `about`, or of all gateways.",
        ("targets", "about"),
        Verification,
    ),
}


class DrillsFeature(Feature):
    title = "Failover drills"
    events = _EVENTS
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return DrillsTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        pools = drill_pools(charon.configuration, configuration.verify.addresses) if charon else []
        if gap := internet_gap(pools, (each.address for each in configuration.verify.targets)):
            yield not_checked(Check.FIREWALL, reason=gap, remedy="add one to `[verify] targets`")

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        for status in statuses:
            yield from drill_reasons(status)

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        return (
            labelled_gauge(
                "drill_passed",
                "For each standby, if [verify] has targets: 1 if all its latest drills passed and are "
                "recent.",
                "gateway",
                {each.standby: 1 for each in status.drills}
                | {each.standby: 0 for each in status.drills if each.outcome != "works"},
            ),
            labelled_gauge(
                "drill_age_seconds",
                "Time since the latest drill with each standby.",
                "gateway",
                {each.standby: each.age_s for each in status.drills if each.age_s is not None},
            ),
        )
