"""Declares the comparison of the gateways' configurations to the daemon."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature, MeshFacts
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check, Outcome, not_checked
from gossipsa.status import DriftStatus, GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.drift.task import DriftTask
lazy from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {"compare": Operation("Compares the gateways' strongSwan configurations now.", (), DriftStatus)}
_REMEDY = "give the gateways the same files and {}. If this is intended, add it to `[drift] ignore`"


class DriftFeature(Feature):
    title = "Differences between gateways"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return DriftTask

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        covered: set[str] = set()
        for status in statuses:
            # A gateway compares the others with each other too. Their own results may be older.
            if status.drift is None or status.name in covered:
                continue
            covered.update(status.drift.compared)
            for each in status.drift.differences:
                # A plain reload unloads no authority.
                is_trust = each.check is Check.CERTIFICATES
                remedy = _REMEDY.format(
                    "run `swanctl --load-creds --clear`" if is_trust else "reload strongSwan"
                )
                for name in each.gateways:
                    cause = f"{each.item} {each.detail}"
                    yield reason(Condition.GATEWAYS_DIFFER, each.check, name, cause, remedy)

    def check_mesh(self, mesh: MeshFacts) -> Iterable[Outcome]:
        drift = mesh.status.drift if mesh.status else None
        checks = (Check.CONNECTIONS, Check.POOLS, Check.CERTIFICATES, Check.SECRETS)
        if drift is not None:
            yield from (replace(it, reason=f"not compared: {it.reason}") for it in drift.not_compared)
            if drift.count > len(drift.differences):
                why = f"only the first {len(drift.differences)} of {drift.count} differences are shown"
                yield not_checked(*checks, reason=why, remedy="correct them, and run `gossipsa doctor` again")
        elif len(mesh.digests) > 1 and mesh.digests[mesh.own].charon_version:
            why = "not compared: the running daemon is too old to compare configurations"
            yield not_checked(*checks, reason=why, remedy="run `gossipsa restart`")
