"""The client agent's state, as it appears in the journal and in `gossipsa client status`."""

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gossipsa.agent.pinhole_keeper import StandbyList
from gossipsa.agent.ticket_keeper import TicketStatus
from gossipsa.config_files.input_files import file_bytes
from gossipsa.errors import ConfigurationError

LOOK_INTERVAL_S = 20.0
"""How often the agent lists the connections and writes a report, if strongSwan signals no change."""
NO_STRONGSWAN = (
    "Cannot connect to strongSwan: {error}. Start strongSwan; the client agent then connects automatically."
)
NO_CONNECTION = "No VPN connection is up."


class ConnectionReport(msgspec.Struct, frozen=True, kw_only=True):
    """One VPN connection."""

    name: str
    """The connection's name in strongSwan."""
    gateway: str
    """The address of the gateway that serves the connection now."""
    others: tuple[str, ...]
    """The addresses of the standbys to which the agent keeps a NAT pinhole open."""
    answer: StandbyList
    """Whether the gateway has listed its standbys: `given` if it has, `awaited` while the agent waits, and
    `none` if it did not answer."""
    ticket: TicketStatus = TicketStatus.NONE
    """`kept` if the agent holds a ticket, with which a gateway that has no copy can take the connection over.
    `brought` once the agent has presented the ticket to another gateway."""
    taker: str = ""
    """The address of the gateway to which the ticket was presented; empty before that."""
    reason: str = ""
    """Why the agent has no ticket; otherwise empty."""


class ClientReport(msgspec.Struct, frozen=True, kw_only=True):
    """The client agent's state. `gossipsa client status --json` prints it without `written_s`."""

    connections: tuple[ConnectionReport, ...] = ()
    """The VPN connections that are up."""
    error: str = ""
    """Why strongSwan cannot be queried; empty if it can."""
    written_s: float = 0.0
    """When the report was written, by the monotonic clock, which stops while the computer sleeps."""


def read_report(file: Path, *, now_s: float) -> ClientReport | None:
    """The running agent's report; None if no agent is running. Raises ConfigurationError."""
    try:
        report = msgspec.json.decode(file_bytes(file), type=ClientReport)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ConfigurationError(f"{file}: cannot be read: {error}") from None
    return report if now_s < report.written_s + 3 * LOOK_INTERVAL_S else None


def sentences(report: ClientReport) -> Iterator[str]:
    """The report as lines of text for people."""
    if report.error:
        yield NO_STRONGSWAN.format(error=report.error)
    elif not report.connections:
        yield NO_CONNECTION
    for connection in report.connections:
        if connection.ticket is TicketStatus.BROUGHT:
            yield (
                f"{connection.name}: {connection.gateway} does not answer. {connection.taker} has the ticket "
                "for this connection, and is taking over."
            )
            continue
        yield f"{connection.name}: connected to {connection.gateway}. {_outlook(connection)}"
        if connection.reason:
            yield f"{connection.name}: no failover ticket is available: {connection.reason}."


def _outlook(connection: ConnectionReport) -> str:
    if connection.others:
        count = len(connection.others)
        # Standbys do not answer pinhole keepalives, so the agent cannot tell whether one is dead.
        whom = "another gateway" if count == 1 else f"{count} other gateways"
        pinholes, subject = ("A NAT pinhole is", "it is") if count == 1 else ("NAT pinholes are", "they are")
        ticket = (
            " The client agent holds a failover ticket." if connection.ticket is TicketStatus.KEPT else ""
        )
        return (
            f"{pinholes} kept open to {whom}: {', '.join(connection.others)} "
            f"(not checked whether {subject} up).{ticket}"
        )
    if connection.answer is StandbyList.AWAITED:
        return "Waiting for the gateway to list its standbys."
    if connection.answer is StandbyList.GIVEN:
        return "The gateway lists no standby that needs a NAT pinhole."
    return (
        'The gateway did not list its standbys. If you know them, set gateways = ["vpn2.example.net"] in '
        "/etc/gossipsa/client.toml"
    )
