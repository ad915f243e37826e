"""Declares the pools' metrics and health to the daemon."""

from collections.abc import Iterable, Sequence

from gossipsa.daemon.declarations import Family, labelled_gauge
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.leases.task import open_task
lazy from gossipsa.daemon.features.task import OpenTask


class LeasesFeature(Feature):
    title = "Pools"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        return open_task

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        for status in statuses:
            for pool in status.pools:
                if pool.problem:
                    cause = f"pool {pool.name!r} can lease an address twice: {pool.problem}"
                    remedy = "see the manual's page on pools"
                    yield reason(Condition.CHECK_PROBLEM, Check.POOLS, status.name, cause, remedy)
                elif pool.gate_problem:
                    cause = f"as charon starts, a new client can get a used address ({pool.gate_problem})"
                    yield reason(Condition.CHECK_WARNING, Check.POOLS, status.name, cause, "install nftables")
                if pool.leases >= pool.size and not pool.has_alternative:
                    cause = f"pool {pool.name!r} has no address left, so new clients are refused"
                    remedy = "add a pool to the connection on all gateways: see docs/pools.md"
                    yield reason(Condition.POOL_EXHAUSTED, Check.POOLS, status.name, cause, remedy)
                elif pool.waiting_for:
                    names = ", ".join(pool.waiting_for)
                    cause = f"new clients wait for addresses of pool {pool.name!r}: {pool.shortage}"
                    remedy = f"start gossipsa on {names} or restore its mesh link; revoke it if it is gone"
                    yield reason(Condition.POOL_EXHAUSTED, Check.POOLS, status.name, cause, remedy)
                elif pool.leases < pool.size and pool.shortage:
                    cause = f"pool {pool.name!r} has room, but can refuse new clients: {pool.shortage}"
                    remedy = "check the disks and /run, then restart strongSwan on this gateway"
                    yield reason(Condition.POOL_EXHAUSTED, Check.POOLS, status.name, cause, remedy)

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        sizes = {each.name: each.size for each in status.pools}
        yield labelled_gauge("pool_size", "Virtual IPs in each of charon's pools.", "pool", sizes)
        leases = {each.name: each.leases for each in status.pools}
        yield labelled_gauge(
            "pool_leases", "Virtual IPs of the pool that clients use, on any gateway.", "pool", leases
        )
