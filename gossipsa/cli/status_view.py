"""The status of a gateway as lines for a terminal: first what is wrong, then what there is."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.cli.text_table import alarm, heading, table, warning
from gossipsa.plain_text import plain
from gossipsa.replication.obstacles import summarise
from gossipsa.status import ClientStatus, GatewayStatus, MemberStatus
from gossipsa.wire.levels import LEVEL

CLIENTS_SHOWN = 50
_DAYS_FEW = 30


def render_status(status: GatewayStatus, *, all_clients: bool) -> Iterator[str]:
    """Problems, members, copies, clients and events.

    Args:
        all_clients: not only the first CLIENTS_SHOWN.
    """
    identity = status.identity
    days = identity.ends_in_s // 86_400
    yield (
        f"gateway {plain(status.name)}  mesh {plain(identity.mesh)}  boot {status.boot[:8]}  "
        f"identity ends in {days} days  trust list {identity.trust_version}"
    )
    yield from _problems(status, all_clients=all_clients)
    yield heading(f"{len(status.members)} members")
    yield from members_table(status)
    yield heading("own clients by acknowledged copies")
    yield from _copies(status)
    if status.clients:
        yield from _clients(status, len(status.clients) if all_clients else CLIENTS_SHOWN)
    if all_clients and any(client.refusals for client in status.clients):
        yield heading("clients that some gateway could not take over")
        yield from refusals_table(status.clients)
    unprotected = [client for client in status.clients if client.unprotected_because] if all_clients else []
    if unprotected:
        yield heading("unprotected clients")
        rows = [
            (each.client[:12], each.identity or each.remote, each.unprotected_because) for each in unprotected
        ]
        yield from table(("client", "identity", "because"), rows)
    if status.counts:
        yield heading("events since the start")
        yield from table(("event", "count"), sorted(status.counts.items()), right="count")


def _problems(status: GatewayStatus, *, all_clients: bool) -> Iterator[str]:
    """What an operator has to know, or to do."""
    identity = status.identity
    days = identity.ends_in_s // 86_400
    if status.name_lost:
        yield alarm(
            "name lost: a newer host has this gateway's identity, and this one is out of the mesh until "
            "gossipsa is restarted here. If the other host is a clone, stop gossipsa there first"
        )
    if identity.refusal:
        yield alarm(
            f"this gateway's identity does not count any more ({identity.refusal}): the others have expelled "
            "it. Have the authority issue another one, and restart gossipsa with it"
        )
    elif days < _DAYS_FEW:
        yield alarm(
            f"the identity ends in {days} days: this gateway is then out of the mesh. Renew the whole mesh: "
            "`gossipsa authority renew` at the authority, then `gossipsa renew FILE` here, without a restart"
        )
    now_s = identity.ends_s - identity.ends_in_s
    soon = sorted(
        member.name
        for member in status.members
        if member.state != "left" and member.ends_s and member.ends_s - now_s < _DAYS_FEW * 86_400
    )
    if soon:
        yield warning(
            f"identities end within {_DAYS_FEW} days: {', '.join(soon)}: `gossipsa authority renew`"
        )
    if not status.members:
        yield warning(
            "no other gateway was found: nobody could take this one's clients over. Look at `mesh.seeds`, "
            "and whether UDP and TCP pass to the mesh port there and back"
        )
    elif not any(member.state in ("alive", "suspect") for member in status.members):
        yield warning("no other gateway answers: nobody could take this one's clients over")
    if status.draining:
        because = f" ({', '.join(status.draining_because)})" if status.draining_because else ""
        yield warning(f"draining: {status.owned} clients left, {status.moving} on the move{because}")
    if status.immovable:
        more = "" if all_clients else " (`gossipsa status --all` names them)"
        yield warning(summarise(status.immovable) + more)
    behind = sum(client.nat == "closed" and not client.unprotected_because for client in status.clients)
    if behind:
        which = "1 client is behind a NAT" if behind == 1 else f"{behind} clients are behind NATs"
        yield warning(f"{which} that may keep other gateways out: docs/behind-nat.md")
    yield from _found(status)


def _found(status: GatewayStatus) -> Iterator[str]:
    """What the gateway found wrong with itself."""
    for finding in status.findings:
        style = alarm if finding.severity == "problem" else warning
        yield style(plain(f"{finding.check}: {finding.cause}. {finding.remedy}"))


def members_table(status: GatewayStatus) -> Iterator[str]:
    """One line a gateway; this one has neither round-trip time nor silence."""
    rows = []
    for member in sorted(status.members, key=lambda member: member.name):
        is_self = member.name == status.name
        rows.append(
            (
                f"{member.name} (this one)" if is_self else member.name,
                member.address,
                ", ".join(state_of(member)),
                milliseconds(member.round_trip_ms),
                milliseconds(member.estimate_ms),
                "" if is_self else f"{member.heard_ms_ago / 1000:.1f} s ago",
                member.site,
                member.zone,
                member.boot[:8],
            )
        )
    headings = ("name", "address", "state", "round trip", "estimate", "heard", "site", "zone", "boot")
    yield from table(headings, rows, right="round trip,estimate,heard")


def state_of(member: MemberStatus) -> list[str]:
    """With what does not pass though the member is alive, and whether it is being emptied."""
    remarks = [member.state]
    if member.flapping:
        remarks.append("flapping")
    if member.draining:
        remarks.append("draining")
    if 0 < member.level < LEVEL:
        remarks.append("older release")
    remarks += [f"no {way}" for way in member.closed]
    return remarks


def milliseconds(duration_ms: float | None) -> str:
    """As people read it; nothing for None."""
    return "" if duration_ms is None else f"{duration_ms:.1f} ms"


def _copies(status: GatewayStatus) -> Iterator[str]:
    since_s = status.copies_since_s
    rows = [
        (f"{copies} copies", count, f"{since_s[copies]:.1f} s" if copies in since_s else "")
        for copies, count in sorted(status.copies.items())
    ]
    yield from table(("copies", "clients", "too few for"), rows or [("none", 0, "")], right="clients")


def _clients(status: GatewayStatus, shown: int) -> Iterator[str]:
    title = f"{len(status.clients)} clients"
    yield heading(f"{title}, the first {shown}" if len(status.clients) > shown else title)
    rows = [
        (
            client.client[:12],
            client.identity,
            client.role,
            client.owner,
            client.remote,
            ", ".join(client.virtual_addresses),
            client.children,
            ", ".join(client.replicas),
            client.acknowledged if client.role == "owner" else "",
        )
        for client in status.clients[:shown]
    ]
    yield from table(
        (
            "client",
            "identity",
            "role",
            "owner",
            "remote",
            "virtual addresses",
            "children",
            "replicas",
            "acked",
        ),
        rows,
        right="children,acked",
    )


def refusals_table(clients: tuple[ClientStatus, ...]) -> Iterator[str]:
    """One line for each gateway that could not take a client over."""
    rows = [
        (
            client.client[:12],
            client.identity or client.remote,
            client.connection,
            {True: "by others", False: "no", None: ""}[client.movable],
            gateway,
            reason,
        )
        for client in clients
        for gateway, reason in client.refusals.items()
    ]
    yield from table(("client", "identity", "connection", "can be moved", "not to", "because"), rows)
