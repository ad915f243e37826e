"""Dispatches audit messages, with which an owner and its replicas find and repair differing copies."""

from gossipsa.core.model.outbox import Outbox, StateMessage
from gossipsa.core.model.replication_messages import (
    AskCells,
    AskVersions,
    AuditShards,
    ShardDifference,
    TellVersions,
)
from gossipsa.core.replication.audit import Audited, Auditor
from gossipsa.identifiers import GatewayInstance

type AuditMessage = AuditShards | ShardDifference | AskCells | AskVersions | TellVersions


class RecordAntiEntropy:
    """Both roles in an audit: owner of this gateway's records, and replica of other gateways' records."""

    def __init__(self, *, auditor: Auditor, audited: Audited, outbox: Outbox) -> None:
        self._auditor = auditor
        self._audited = audited
        self._outbox = outbox

    def tick(self, *, now_ns: int) -> None:
        """Send the audit requests that are due."""
        for to, question in self._auditor.tick(now_ns=now_ns):
            self._outbox.send(to, question)

    def gateway_alive(self, replica: GatewayInstance, *, now_ns: int) -> None:
        """Schedule an audit of a gateway that is alive again and may still hold copies."""
        self._auditor.compare_soon(replica, now_ns=now_ns)

    def next_deadline_ns(self) -> int | None:
        return self._auditor.next_deadline_ns()

    def hear(self, sender: GatewayInstance, message: AuditMessage) -> None:
        """Handle an audit message and send the reply, if there is one."""
        match message:
            case AuditShards():
                self._answer(sender, self._audited.hear_audit(sender.gateway, message))
            case AskCells():
                self._answer(sender, self._audited.hear_ask_cells(sender.gateway, message))
            case AskVersions():
                for answer in self._audited.hear_ask_versions(sender.gateway, message):
                    self._answer(sender, answer)
            case ShardDifference():
                self._answer(sender, self._auditor.hear_difference(sender, message))
                self._report_differing(sender)
            case TellVersions():
                self._answer(sender, self._auditor.hear_versions(sender, message))
                self._report_differing(sender)

    def _answer(self, sender: GatewayInstance, answer: StateMessage | None) -> None:
        if answer is not None:
            self._outbox.send(sender.gateway, answer)

    def _report_differing(self, sender: GatewayInstance) -> None:
        found = self._auditor.take_differing()
        if found:
            self._outbox.report("copies-differ", gateway=sender.gateway, count=found)
