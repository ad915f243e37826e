"""Judges whether clients are served, and whether they would fail over."""

from collections import Counter
from collections.abc import Iterable, Iterator

from gossipsa.core.failover.state.states import IN_TAKEOVER, State
from gossipsa.core.inspection.outages import MOVING, SILENT
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.daemon.health.gateway_reasons import peers, reachable_peers
from gossipsa.findings import Check, named
from gossipsa.plain_text import form_for, plural
from gossipsa.status import GatewayStatus, Unserved

REPLICATION_S = 10.0
"""How long a client may wait for its replicas before that is reported. It normally takes one round trip."""

_NO_ANSWER = (
    "gossipsa keeps trying. A client that is offline, or behind a NAT that drops the redirect, "
    "has to reconnect"
)
_BEING_TAKEN_OVER = frozenset(state.value for state in IN_TAKEOVER - {State.HELD})


def count_protected(status: GatewayStatus) -> tuple[int, int]:
    """How many of a gateway's own clients are known to be protected, and how many are known not to be.

    The remainder have just connected or rekeyed, or could not be checked.
    """
    if not reachable_peers(status) or status.name_lost or status.identity.refusal:
        return 0, status.served
    unprotected = min(status.served, sum(_obstacles(status).values()) + _without_replica(status))
    own = [client for client in status.clients if client.role == "owner"]
    if own and len(own) == status.served:
        confirmed = sum(client.movable is True for client in own)
    else:
        confirmed = sum(status.rehearsal.carried.values()) if status.rehearsal is not None else 0
    return max(0, min(confirmed, status.served - unprotected)), unprotected


def protection_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """The clients of one gateway that would not fail over, or share a virtual IP."""

    def about(condition: Condition, cause: str, remedy: str) -> Reason:
        return reason(condition, Check.CLIENTS, status.name, cause, remedy)

    if obstacles := _obstacles(status):
        parts = [f"{count} {IneligibleReason.of(word).summary}" for word, count in obstacles.most_common()]
        cause = f"{plural(obstacles.total(), 'client is', 'clients are')} unprotected: {'; '.join(parts)}"
        remedy = (
            "`gossipsa clients --unprotected` there lists them; docs/troubleshooting.md explains each reason"
        )
        yield about(Condition.CLIENTS_UNPROTECTED, cause, remedy)
    standbys = reachable_peers(status)
    # Without any standby, the cause has been reported already.
    if standbys and (count := _without_replica(status)):
        yield about(
            Condition.CLIENTS_UNPROTECTED,
            f"{plural(count, 'client is', 'clients are')} unprotected: no standby has a usable copy",
            "`gossipsa explain CLIENT` shows the state of each replica; "
            "`replication.replicas` must be above 0",
        )
    available = sum(not member.draining for member in standbys)
    if any(status.copies_since_s.get(str(copies), 0) >= REPLICATION_S for copies in range(1, available)):
        yield about(
            Condition.FEW_REPLICAS,
            "some clients have fewer replicas than configured",
            "`gossipsa explain CLIENT` shows the state of each replica; other gateways may be full",
        )
    if status.address_clashes:
        yield reason(
            Condition.VIRTUAL_IP_CONFLICT,
            Check.POOLS,
            status.name,
            f"two clients have the same virtual IP ({named(status.address_clashes)}): only one gets traffic",
            "find them with `gossipsa explain ADDRESS`, and disconnect the newer one (`gossipsa disconnect "
            "CLIENT-ID`). `gossipsa doctor` shows whether the pools can lease an address twice",
        )
    if not status.settled:
        cause = "gossipsa has just started, and is still looking for clients that were connected before"
        yield about(Condition.NOT_CHECKED, cause, "try again in a few seconds; charon must be running")
    elif status.owned and status.rehearsal is None:
        cause = "has not reported which clients are protected"
        yield about(Condition.NOT_CHECKED, cause, "try again in a few seconds")


def stranded_reasons(statuses: Iterable[GatewayStatus]) -> Iterator[Reason]:
    """Gateways on which gossipsa was stopped while they had clients."""
    statuses = tuple(statuses)
    answering = {status.name for status in statuses}
    for name in sorted(
        {each.name for status in statuses for each in peers(status) if each.stranded} - answering
    ):
        yield reason(
            Condition.CLIENTS_UNPROTECTED,
            Check.CLIENTS,
            name,
            "gossipsa was stopped there without a drain, so the clients that stayed are unprotected "
            "once they rekey",
            "start gossipsa there. Before you retire a gateway, run `gossipsa drain --wait` on it",
        )


def takeover_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """The clients that one gateway could not take over, or is taking over from a dead gateway."""
    if count := max(status.unserved, status.roles.get(State.HELD.value, 0)):
        cause = f"could not take over {plural(count, 'client')}"
        remedy = f"`gossipsa events` shows why. {_NO_ANSWER}"
        yield reason(Condition.CLIENTS_NOT_SERVED, Check.CLIENTS, status.name, cause, remedy)
    if not any(member.state == "failed" for member in status.members):
        # A switchover passes through the same states, while the old owner still serves the client.
        return
    if count := sum(status.roles.get(state, 0) for state in _BEING_TAKEN_OVER):
        cause = f"a failover of {plural(count, 'client')} is in progress"
        yield reason(Condition.FAILOVER_IN_PROGRESS, Check.CLIENTS, status.name, cause, "")


def unserved_reasons(status: GatewayStatus, reports: Iterable[Unserved]) -> Iterator[Reason]:
    """The same as `takeover_reasons`, for the whole mesh, with each client counted once."""
    counts: dict[str, Counter[str]] = {}
    for report in reports:
        for gateway, by_cause in report.counts.items():
            counts.setdefault(gateway, Counter()).update(by_cause)
    is_any_down = any(member.state == "failed" for member in status.members)
    for gateway, causes in sorted(counts.items()):
        for why, count in causes.most_common():
            clients, condition = plural(count, "client"), Condition.CLIENTS_NOT_SERVED
            if why == MOVING:
                condition = Condition.FAILOVER_IN_PROGRESS
                cause, remedy = f"{clients} {form_for(count, 'is', 'are')} being taken over", ""
            elif why == SILENT:
                cause, remedy = f"{clients} did not answer the standby that tried to take over", _NO_ANSWER
            else:
                cause = f"no standby could take over {clients} {IneligibleReason.of(why).summary}"
                remedy = (
                    "these clients have to reconnect; docs/troubleshooting.md explains how to protect them"
                )
            if is_any_down:
                yield reason(condition, Check.CLIENTS, gateway, cause, remedy)


def _obstacles(status: GatewayStatus) -> Counter[str]:
    counts = Counter(dict(sorted(status.immovable.items())))
    # `immovable` is a few seconds old.
    if IneligibleReason.BEHIND_NAT not in counts:
        counts[IneligibleReason.BEHIND_NAT.value] = sum(
            client.unprotected_because.startswith(IneligibleReason.BEHIND_NAT) for client in status.clients
        )
    return +counts


def _without_replica(status: GatewayStatus) -> int:
    """Own clients that have no copy although they have had time to get one, and have no other obstacle."""
    since_s = status.copies_since_s.get("0")
    # There is no age if replication is switched off, or if every standby has refused the clients.
    if since_s is not None and since_s < REPLICATION_S:
        return 0
    count = status.copies.get("0", 0) - sum(status.immovable.values()) + status.ikev1
    return max(count, int(since_s is not None))
