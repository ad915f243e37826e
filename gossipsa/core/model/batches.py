"""Joins the messages that a run has made for single clients, so that a large move needs few frames."""

from gossipsa.core.model.failover_messages import AnnounceOwnership
from gossipsa.core.model.outbox import StateMessage
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, ReleaseRecords
from gossipsa.identifiers import GatewayName

_WORTHWHILE_FROM = 16


def batched(messages: list[tuple[GatewayName, StateMessage]]) -> list[tuple[GatewayName, StateMessage]]:
    """Join only neighbours, so that each recipient gets the same statements in the same order."""
    if len(messages) < _WORTHWHILE_FROM:
        return messages
    result: list[tuple[GatewayName, StateMessage]] = []
    last: dict[GatewayName, int] = {}
    for to, message in messages:
        if to in last and (both := _joined(result[last[to]][1], message)) is not None:
            result[last[to]] = (to, both)
        else:
            last[to] = len(result)
            result.append((to, message))
    return result


def _joined(first: StateMessage, second: StateMessage) -> StateMessage | None:
    match first, second:
        case ReleaseRecords(some), ReleaseRecords(more) if len(some) + len(more) <= CLIENTS_A_MESSAGE_MAX:
            return ReleaseRecords(some + more)
        case AnnounceOwnership(told), AnnounceOwnership(new) if len(told) + len(new) <= CLIENTS_A_MESSAGE_MAX:
            return AnnounceOwnership(told + new)
    return None
