"""Checks the mesh and the clients, by the status that the running daemons report. No IO."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence

from gossipsa.daemon.health.conditions import Condition, Severity
from gossipsa.daemon.health.summary import status_reasons
from gossipsa.findings import Check, Finding, named, problem, warning
from gossipsa.plain_text import plural
from gossipsa.status import GatewayStatus, Happening


def check_mesh(status: GatewayStatus) -> Iterator[Finding]:
    """Check this gateway's view of the mesh, and its own clients."""
    yield from check_statuses([status])
    yield from check_refusals(status)


def check_statuses(statuses: Sequence[GatewayStatus], *, explained: Container[str] = ()) -> Iterator[Finding]:
    """The reasons of the health summary, as findings. The first status is this gateway's."""
    for reason in status_reasons(statuses, explained=explained):
        if reason.condition is not Condition.NOT_CHECKED:
            found = warning if reason.severity is Severity.WARNING else problem
            for name in reason.gateways:
                gateway = "" if name == statuses[0].name else name
                yield found(reason.check, reason.cause, reason.remedy, gateway=gateway)


def check_key_exchange(status: GatewayStatus) -> Iterator[Finding]:
    """Report the live gateways whose mesh sessions depend on X25519 alone."""
    if names := [
        each.name for each in status.members if each.state == "alive" and each.post_quantum is False
    ]:
        yield warning(
            Check.IDENTITY,
            f"mesh sessions with {named(names)} are not post-quantum: a recording would give a future "
            "quantum computer the clients' keys, even those from ML-KEM or a PPK",
            "upgrade gossipsa and its `cryptography` library at both ends; see docs/security.md",
        )


def check_paths(events: Iterable[Happening]) -> Iterator[Finding]:
    """Report paths between gateways on which large packets were lost, by the events of the last hour."""
    stuck = {(event.own, event.gateway) for event in events if event.event == "stream-stuck"}
    for own, gateway in sorted(stuck):
        yield warning(
            Check.MTU,
            f"the path to {gateway} drops large packets (path MTU discovery fails), which delays replication",
            "allow ICMP `fragmentation needed` and `packet too big`, or lower the MTU at both ends",
            gateway=own,
        )


def check_refusals(status: GatewayStatus) -> Iterator[Finding]:
    """Report the standbys that could not take over some of this gateway's clients."""
    own = [client for client in status.clients if client.role == "owner"]
    reasons = Counter(refusal for client in own for refusal in client.refusals.items())
    for (gateway, reason), count in sorted(reasons.items()):
        word, _, particulars = reason.partition(": ")
        yield warning(
            Check.CLIENTS,
            f"cannot take over {plural(count, 'client')} of {status.name}: {particulars or word}",
            f"see `{word}` in docs/troubleshooting.md",
            gateway=gateway,
        )
