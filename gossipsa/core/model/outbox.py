"""Collects the effects and messages of one run, until `Gateway` passes them to the driver."""

import msgspec

from gossipsa.core.model import address_messages as addresses
from gossipsa.core.model import failover_messages as takeover
from gossipsa.core.model import flows
from gossipsa.core.model import replication_messages as replication
from gossipsa.core.model import ticket_messages as tickets
from gossipsa.core.model.dates import TellClocks
from gossipsa.core.model.effects import Effect, Report
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import DelegateDelete, EndSessions
from gossipsa.core.model.final_states import AskForReleases, TellFinalStates
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.identifiers import ClientId, GatewayName

_DUPLICATE = "a duplicate record; the session continues under its earlier ID"

StateMessage = (
    replication.PutRecords
    | replication.AmendRecords
    | replication.AcknowledgeRecords
    | replication.DropRecords
    | replication.AcknowledgeDrops
    | replication.UpdateCounters
    | replication.AcknowledgeCounters
    | replication.TellVerdicts
    | replication.AcknowledgeVerdicts
    | replication.ShareLanes
    | replication.RequestRecords
    | replication.ReturnRecords
    | replication.ReleaseRecords
    | replication.AuditShards
    | replication.ShardDifference
    | replication.AskCells
    | replication.AskVersions
    | replication.TellVersions
    | takeover.Claim
    | takeover.AnswerClaims
    | takeover.ClaimGroup
    | takeover.AnswerGroupClaim
    | takeover.EndClaims
    | takeover.AnnounceOwnership
    | takeover.AcknowledgeOwnership
    | takeover.CorrectPresumption
    | takeover.EntrustRecord
    | takeover.OfferClients
    | takeover.AnswerOffers
    | takeover.CloseWindows
    | takeover.HoldAddresses
    | takeover.ReportRedirects
    | takeover.RelayRequest
    | takeover.AskImports
    | takeover.TellImports
    | EndSessions
    | DelegateDelete
    | TellFinalStates
    | AskForReleases
    | TellClocks
    | addresses.TellAddresses
    | addresses.AskForAddress
    | addresses.AnswerForAddress
    | addresses.GiveUpAddress
    | addresses.PassAddress
    | addresses.ReportProbes
    | tickets.AskForTicketKey
    | tickets.GiveTicketKey
    | tickets.ReportAdopted
    | tickets.AcknowledgeAdopted
    | flows.UpdateFlows
    | flows.AcknowledgeFlows
)
"""The messages about clients and service addresses. They are sent over TCP."""


class Outbox(msgspec.Struct):
    """Effects for the driver, and messages for other gateways, each in order."""

    effects: list[Effect] = msgspec.field(default_factory=list)
    messages: list[tuple[GatewayName, StateMessage]] = msgspec.field(default_factory=list)

    def do(self, effect: Effect) -> None:
        self.effects.append(effect)

    def send(self, to: GatewayName, message: StateMessage) -> None:
        self.messages.append((to, message))

    def report(
        self,
        event: str,
        *,
        gateway: GatewayName | None = None,
        client: ClientId | None = None,
        detail: str = "",
        count: int = 1,
        reason: EndReason | None = None,
    ) -> None:
        """Emit an event for the operator. `event` is its fixed name."""
        self.do(
            Report(event=event, gateway=gateway, client=client, detail=detail, count=count, reason=reason)
        )

    def report_connected(self, record: ClientRecord) -> None:
        self.do(Report(event="client-connected", client=record.client, session=SessionFacts.of(record)))

    def report_gone(self, record: ClientRecord, reason: EndReason | None) -> None:
        """Emit the event for the end of an owned client's session, or of a duplicate record of it."""
        detail, facts = _DUPLICATE if reason is None else reason.text, SessionFacts.of(record)
        self.do(
            Report(event="client-gone", client=record.client, detail=detail, reason=reason, session=facts)
        )
