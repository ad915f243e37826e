"""Formats a gateway's whole status: the health summary first, then the details."""

from collections.abc import Iterator

from gossipsa.cli.common.advice import date
from gossipsa.cli.common.outcomes import describe_failover, describe_stop
from gossipsa.cli.common.text_table import heading, table
from gossipsa.cli.common.times import local_time
from gossipsa.cli.operate.verify import drill_table
from gossipsa.core.swim.outputs import MeshPath
from gossipsa.daemon.health.summary import Health, assess
from gossipsa.daemon.health.terminal_view import render_health
from gossipsa.plain_text import plain, plural
from gossipsa.status import ClientStatus, GatewayStatus, MemberStatus

CLIENTS_SHOWN = 50
_EMPTY = "-"
_REMARKS = {
    f"no {MeshPath.DATAGRAMS_OUT.value}": "UDP to it blocked",
    f"no {MeshPath.DATAGRAMS_IN.value}": "UDP from it blocked",
    f"no {MeshPath.STREAM.value}": "TCP blocked",
}


def render_status(status: GatewayStatus, *, all_clients: bool, health: Health | None = None) -> Iterator[str]:
    """The health summary, this gateway, the other gateways, service addresses, clients and event counts.

    Args:
        all_clients: list every client, not only the first CLIENTS_SHOWN.
        health: needed if `status` lists only some of the clients.
    """
    yield from render_health(health or assess(status))
    yield heading("This gateway")
    yield from (plain(f"{label + ':':<15}{value}") for label, value in gateway_rows(status).items())
    if status.drills:
        yield heading("Failover drills")
        yield from drill_table(status.drills, with_age=True)
    if status.tracked:
        yield heading("Tracked checks")
        checks = [(each.name, each.state, each.problem or _EMPTY) for each in status.tracked]
        yield from table(("CHECK", "STATE", "PROBLEM"), checks)
    if status.members:
        yield heading("Other gateways")
        yield from members_table(status)
    if status.addresses:
        yield heading("Service addresses")
        yield from _addresses(status)
    if status.clients:
        yield from _clients(status, all_clients=all_clients)
    if all_clients and any(client.refusals for client in status.clients):
        yield heading("Clients that a standby could not take over")
        yield from refusals_table(status.clients)
    unprotected = [client for client in status.clients if client.unprotected_because] if all_clients else []
    if unprotected:
        yield heading("Unprotected clients")
        rows = [
            (each.client[:12], each.identity or each.remote, each.unprotected_because) for each in unprotected
        ]
        yield from table(("ID", "CLIENT", "REASON"), rows)
    if status.counts:
        yield heading("Events since gossipsa started")
        yield from table(("EVENT", "COUNT"), sorted(status.counts.items()), right="COUNT")


def gateway_rows(status: GatewayStatus) -> dict[str, str]:
    """The facts about this gateway, by label."""
    identity = status.identity
    places = {"mesh": identity.mesh, "site": identity.site, "zone": identity.zone}
    where = ", ".join(f"{label} {name}" for label, name in places.items() if name)
    expires = "expires" if identity.ends_in_s > 0 else "expired"
    rows = {
        "Name": f"{status.name} ({where})",
        "Version": f"{status.version or 'not reported'}, instance {status.boot[:8]}",
        "Mesh identity": f"{expires} on {date(identity.ends_s)}; trust list version {identity.trust_version}",
        "Local clients": _local_clients(status),
        "Standby for": f"{plural(status.roles.get('replica', 0), 'client')} of other gateways",
    }
    if status.steering is not None:
        rows["Public IP"] = status.steering.text
    if status.armed:
        rows["Armed for"] = f"{plural(sum(status.armed.values()), 'client')} of other gateways"
    if status.asleep:
        rows["Asleep"] = f"{plural(status.asleep, 'client')} of a failed gateway, taken over on waking"
    if status.kernel_only:
        rows["Importing"] = f"{plural(status.kernel_only, 'client')} with traffic, but not in charon yet"
    if status.rehearsal is not None and status.rehearsal.carried:
        carried = status.rehearsal.carried.items()
        rows["On failure"] = ", ".join(f"{plural(count, 'client')} to {name}" for name, count in carried)
    if status.rehearsal is not None and status.rehearsal.stop is not None:
        rows["Stopping now"] = describe_stop(status.rehearsal.stop)
    for entry in filter(None, (status.last_failover, status.last_move)):
        label = "Last move" if entry.planned else "Last failover"
        rows[label] = f"{local_time(entry.time)}, {describe_failover(entry)}"
    if status.drift is not None:
        rows["In step"] = status.drift.summary
    return rows


def _local_clients(status: GatewayStatus) -> str:
    parts = [
        f"{count} with {copies} {'replica' if copies == '1' else 'replicas'}"
        for copies, count in sorted(status.copies.items(), reverse=True)
    ]
    if status.ikev1:
        parts.append(f"{status.ikev1} using IKEv1")
    return ", ".join(parts) or "none"


def _addresses(status: GatewayStatus) -> Iterator[str]:
    rows = [
        (each.address, each.holder or _EMPTY, each.home or _EMPTY, ", ".join(each.takers) or _EMPTY)
        for each in status.addresses
    ]
    yield from table(("ADDRESS", "HELD BY", "HOME", "STANDBYS"), rows)


def members_table(status: GatewayStatus) -> Iterator[str]:
    """One line for each other gateway."""
    rows = [
        (
            member.name,
            member.address or _EMPTY,
            ", ".join([member.state, *remarks_of(member)]),
            milliseconds(member.round_trip_ms) or _EMPTY,
            milliseconds(member.estimate_ms) or _EMPTY,
            f"{member.heard_ms_ago / 1000:.1f} s ago" if member.boot else _EMPTY,
            member.site or _EMPTY,
            member.zone or _EMPTY,
            member.boot[:8] or _EMPTY,
        )
        for member in sorted(status.members, key=lambda member: member.name)
    ]
    headings = ("NAME", "ADDRESS", "STATE", "RTT", "EST. RTT", "LAST HEARD", "SITE", "ZONE", "INSTANCE")
    yield from table(headings, rows, right="RTT,EST. RTT,LAST HEARD")


def remarks_of(member: MemberStatus) -> list[str]:
    """The remarks of `state_of`, worded for people."""
    return [_REMARKS.get(remark, remark) for remark in state_of(member)[1:]]


def state_of(member: MemberStatus) -> list[str]:
    """A gateway's state, followed by remarks. These words are values in JSON output."""
    remarks = [member.state]
    if member.flapping:
        remarks.append("flapping")
    if member.draining:
        remarks.append("draining")
    if member.ike_daemon_down:
        remarks.append("charon down")
    if member.failed_checks:
        remarks.append("failed check")
    if member.is_older:
        remarks.append("older release")
    remarks += [f"no {path}" for path in member.closed]
    return remarks


def milliseconds(duration_ms: float | None) -> str:
    """A duration with its unit; empty for None."""
    return "" if duration_ms is None else f"{duration_ms:.1f} ms"


def _clients(status: GatewayStatus, *, all_clients: bool) -> Iterator[str]:
    shown = len(status.clients) if all_clients else min(len(status.clients), CLIENTS_SHOWN)
    total = shown if all_clients else max(len(status.clients), sum(status.roles.values()))
    more = f" (the first {shown} of {total}; --all lists every client)" if total > shown else ""
    yield heading(f"Clients served or replicated here{more}")
    rows = [
        (
            client.client[:12],
            client.identity or _EMPTY,
            ", ".join(client.virtual_addresses) or _EMPTY,
            client.remote,
            client.owner,
            ", ".join(client.replicas) or _EMPTY,
            client.role,
            client.children,
            "only if it follows a redirect"
            if client.redirect_unproven
            else {True: "yes", False: "no", None: _EMPTY}[client.nat != "closed" and client.movable],
        )
        for client in status.clients[:shown]
    ]
    headings = ("ID", "CLIENT", "VIRTUAL IP", "REMOTE ADDRESS", "OWNER", "REPLICAS", "ROLE HERE", "CHILD SAS")
    yield from table((*headings, "PROTECTED"), rows, right="CHILD SAS")


def refusals_table(clients: tuple[ClientStatus, ...]) -> Iterator[str]:
    """One line for each standby that could not take a client over."""
    rows = [
        (
            client.client[:12],
            client.identity or client.remote,
            client.connection or _EMPTY,
            {True: "by another standby", False: "no", None: _EMPTY}[client.movable],
            gateway,
            reason,
        )
        for client in clients
        for gateway, reason in client.refusals.items()
    ]
    yield from table(("ID", "CLIENT", "CONNECTION", "PROTECTED", "STANDBY", "REASON"), rows)
