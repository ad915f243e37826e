"""Routes other gateways' messages about clients and service addresses to the parts of the core."""

from gossipsa.core.clients.parts import Parts
from gossipsa.core.failover.recovery.adoption import clients_named_in
from gossipsa.core.model import address_messages as addresses
from gossipsa.core.model import failover_messages as takeover
from gossipsa.core.model import flows
from gossipsa.core.model import replication_messages as replication
from gossipsa.core.model import ticket_messages as tickets
from gossipsa.core.model.dates import TellClocks
from gossipsa.core.model.ends import DelegateDelete, EndSessions
from gossipsa.core.model.final_states import AskForReleases, TellFinalStates
from gossipsa.core.model.outbox import StateMessage
from gossipsa.identifiers import ClientId, GatewayInstance


def _taken_for_live(message: StateMessage) -> tuple[ClientId, ...]:
    """The clients that the sender of a message serves, or would take over."""
    match message:
        case replication.ReturnRecords(records=records):
            return tuple(record.client for record in records)
        case replication.ReleaseRecords(versions=versions) | takeover.AskImports(versions=versions):
            return tuple(version.client for version in versions)
        case takeover.EntrustRecord(record=record):
            return (record.client,)
        case _:
            return clients_named_in(message)


def route_message(
    parts: Parts, sender: GatewayInstance, message: StateMessage, *, is_draining: bool, now_ns: int
) -> None:
    """Pass one message to the parts that it concerns. A draining gateway declines offered clients."""
    if parts.adoption.is_settling:
        parts.adoption.settle(clients_named_in(message), now_ns=now_ns)
    parts.redirected_owners.hear(sender, now_ns=now_ns)
    if parts.ended_sessions.has_any:
        parts.ended_sessions.mentioned(sender.gateway, _taken_for_live(message))
    match message:
        case EndSessions():
            parts.ended_sessions.hear(message, now_ns=now_ns)
        case DelegateDelete():
            parts.ended_sessions.hear_delegated_delete(message, now_ns=now_ns)
        case TellFinalStates():
            parts.final_states.hear(sender, message, now_ns=now_ns)
        case TellClocks():
            parts.ages.clocks.hear(message, now_ns=now_ns)
        case AskForReleases(clients=clients):
            for client in clients:
                parts.release_if_address_left(client, now_ns)
        case replication.PutRecords():
            # mark: copies-stored
            parts.stored_copies.hear_put(sender, message, now_ns=now_ns)
            parts.eligibility.copies_stored(copy.record.client for copy in message.copies)
        case replication.AmendRecords():
            parts.stored_copies.hear_amendments(sender, message)
        case replication.AcknowledgeRecords():
            for client in parts.replicator.hear_acknowledgement(sender, message, now_ns=now_ns):
                parts.contexts.note_copied(client)
                parts.lane_sharing.copied(client, sender, now_ns=now_ns)
            parts.departures.hear_acknowledgement(sender, message)
            parts.flows.records_acknowledged(sender, (version.client for version in message.versions))
        case flows.UpdateFlows() | flows.AcknowledgeFlows():
            parts.flows.hear(sender, message)
        case replication.AcknowledgeDrops(versions=versions):
            parts.replicator.hear_drops_acknowledged(sender.gateway, versions, now_ns=now_ns)
        case replication.UpdateCounters():
            parts.stored_copies.hear_counters(sender, message)
        case replication.AcknowledgeCounters(number=number):
            parts.replicator.hear_counters_acknowledged(sender, number, now_ns=now_ns)
        case replication.TellVerdicts(number=number):
            parts.replicator.hear_verdicts(sender, message)
            for verdict in message.verdicts:
                parts.protection.hear_verdict(parts.replicator.get(verdict.client), sender, verdict)
            parts.outbox.send(sender.gateway, replication.AcknowledgeVerdicts(number=number))
        case replication.AcknowledgeVerdicts(number=number):
            parts.eligibility.hear_acknowledgement(sender, number, now_ns=now_ns)
        case replication.ShareLanes():
            parts.lane_sharing.hear(sender, message, now_ns=now_ns)
        case replication.DropRecords():
            parts.stored_copies.hear_drop(sender, message, now_ns=now_ns)
        case (
            replication.AuditShards()
            | replication.ShardDifference()
            | replication.AskCells()
            | replication.AskVersions()
            | replication.TellVersions()
        ):
            parts.anti_entropy.hear(sender, message)
        case takeover.Claim():
            parts.own_clients.hear_claim(sender, message, now_ns=now_ns)
            parts.coordinator.hear_claim(sender, message, now_ns=now_ns)
        case takeover.AnswerClaims():
            parts.coordinator.claims.hear_answers(sender, message, now_ns=now_ns)
        case takeover.ClaimGroup():
            parts.coordinator.hear_group_claim(sender, message, now_ns=now_ns)
        case takeover.AnswerGroupClaim():
            parts.groups.hear_answer(sender, message, now_ns=now_ns)
        case takeover.EndClaims():
            parts.coordinator.hear_end_of_claims(sender, message, now_ns=now_ns)
        case takeover.OfferClients():
            parts.coordinator.hear_offers(sender, message, willing=not is_draining, now_ns=now_ns)
        case takeover.AnswerOffers():
            parts.switchovers.hear_answers(sender, parts.adoption.by_present_ids(message), now_ns=now_ns)
        case takeover.ReportRedirects():
            parts.adoption.hear_of_redirects(sender)
            # mark: ticketed-clients-reclaimed
            parts.reclaim.hear_of_ticket_redirects(
                sender, parts.tickets.clients_with_tickets(), now_ns=now_ns
            )
        case takeover.RelayRequest():
            parts.relays.hear(message, now_ns=now_ns)
        case takeover.AskImports():
            parts.imports.hear_question(sender, message)
        case takeover.TellImports():
            parts.departures.hear_answer(sender, message, now_ns=now_ns)
        case takeover.HoldAddresses():
            parts.address_book.hear(sender.gateway, message)
        case takeover.CloseWindows():
            parts.reclaim.former_owner_stopped(sender, message, now_ns=now_ns)
            parts.ceilings.hear_last_numbers(message, now_ns=now_ns, sender=sender.gateway)
            parts.own_clients.hear_close_windows(sender, message)
        case takeover.AnnounceOwnership():
            parts.stored_copies.hear_announcement(sender, message, now_ns=now_ns)
        case takeover.CorrectPresumption():
            parts.stored_copies.stale_copies.hear(sender, message, now_ns=now_ns)
        case takeover.EntrustRecord(record=record):
            if not record.is_sound:
                return
            stale = parts.stored_copies.stale_copies
            is_stale = stale.refuse(sender.gateway, record.client, record.epoch, record.as_source())
            if not is_stale and not parts.connections.end_twin(record, now_ns=now_ns):
                parts.custody.hear(sender, message, now_ns=now_ns)
                parts.relays.entrusted(record.state.ike_sa.spis, now_ns=now_ns)
                parts.eligibility.copies_stored(filter(parts.custody.has, (record.client,)))
        case takeover.AcknowledgeOwnership():
            parts.announcer.hear_acknowledgement(sender.gateway, message, now_ns=now_ns)
            parts.ended_sessions.hear_acknowledgement(sender.gateway, message)
            parts.reclaim.hear_acknowledgement(sender, message, now_ns=now_ns)
        case replication.RequestRecords(shard=shard):
            parts.recovery_source.hear_request(sender, shard)
            # Switchovers to a gateway that is still recovering its records would time out.
            parts.planned_moves.gateway_alive(sender.gateway, now_ns=now_ns)
        case replication.ReturnRecords():
            parts.adoption.hear_return(sender, message, now_ns=now_ns)
        case replication.ReleaseRecords(versions=versions):
            parts.coordinator.hear_release(sender, versions, now_ns=now_ns)
        case (
            addresses.TellAddresses()
            | addresses.AskForAddress()
            | addresses.AnswerForAddress()
            | addresses.GiveUpAddress()
            | addresses.PassAddress()
            | addresses.ReportProbes()
        ):
            parts.service_addresses.hear(sender, message, now_ns=now_ns)
            if isinstance(message, addresses.PassAddress):
                for address in parts.service_addresses.members(message.address, named_by=sender.gateway):
                    parts.coordinator.address_passed(sender, address, now_ns=now_ns)
        case tickets.AskForTicketKey() | tickets.GiveTicketKey():
            parts.tickets.hear(sender, message, now_ns=now_ns)
        case tickets.ReportAdopted() | tickets.AcknowledgeAdopted():
            parts.newcomers.hear(sender, message, now_ns=now_ns)
