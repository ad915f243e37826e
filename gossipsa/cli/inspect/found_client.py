"""Merges the gateways' answers about a client into one description. The owner's answer has priority."""

import msgspec

from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.times import now_s
from gossipsa.status import (
    AttachmentStatus,
    ClientExplanation,
    ClientStatus,
    CopyStatus,
    Happening,
    TakeoverWait,
    TrackedConnections,
)

_OWNER, _REPLICA = "owner", "replica"


class PastEvent(msgspec.Struct, frozen=True, kw_only=True):
    """An event in a client's history."""

    time: float
    """When the event happened, in Unix seconds by the clock of the host that ran the command."""
    own: str
    """The gateway that reported the event."""
    event: str
    """The event's name."""
    gateway: str
    """The other gateway that the event is about; may be empty."""
    detail: str
    """More information for people. Its wording may change between versions."""
    takeover: str
    """The ID of the takeover to which the event belongs; may be empty."""


class FoundClient(msgspec.Struct, frozen=True, kw_only=True):
    """One client, combined from the answers of all gateways."""

    client: str
    """The client ID, in hexadecimal."""
    names: tuple[str, ...]
    """The client's identity, virtual IPs and outer address."""
    owner: str
    """The gateway that serves the client; empty if the client has disconnected."""
    owner_answers: bool
    """False if the owner did not answer, and is known only from copies."""
    since: float | None
    """When the owner began to serve the client, in Unix seconds; None if unknown."""
    movable: bool | None
    """Whether the client is protected, that is, would fail over now; None if unknown."""
    taker: str
    """The standby that would take the client over; empty if there is none."""
    copies: tuple[CopyStatus, ...]
    """The copies as the owner knows them, in the order in which their gateways would take over."""
    roles: dict[str, str]
    """By gateway, its `role` for this client: `owner`, `replica`, or the step of a takeover."""
    status: ClientStatus | None
    """The client's state, from its owner or else from a copy; None if it has disconnected."""
    history: tuple[PastEvent, ...]
    """The client's recent events on all gateways, oldest first."""
    attachments: tuple[AttachmentStatus, ...] = ()
    """The client's attachments, from its owner or else from a copy."""
    without_attachments: tuple[str, ...] = ()
    """The gateways whose copy has none of these attachments."""
    connections: dict[str, TrackedConnections] = {}
    """The client's connection tracking entries, by each gateway that replicates them."""
    waits: dict[str, TakeoverWait] = {}
    """By standby, what keeps it from taking the client over now."""


def put_together(answers: MeshAnswers) -> tuple[FoundClient, ...]:
    """One entry for each client in the answers. Disconnected clients come last."""
    by_client: dict[str, list[ClientExplanation]] = {}
    for answer in answers.answers.values():
        for each in msgspec.convert(answer["clients"], tuple[ClientExplanation, ...]):
            by_client.setdefault(_id_of(each), []).append(each)
    found = [_join(client, described) for client, described in by_client.items()]
    return tuple(sorted(found, key=lambda client: (not client.owner, client.names)))


def _id_of(explanation: ClientExplanation) -> str:
    if explanation.status is not None:
        return explanation.status.client
    return explanation.history[-1].client


def _join(client: str, described: list[ClientExplanation]) -> FoundClient:
    known = [(each, each.status) for each in described if each.status is not None]
    # The highest epoch names the current owner. Within an epoch, prefer the owner's own answer.
    best = max(
        known, key=lambda pair: (_epoch(pair[1]), pair[1].role == _OWNER, pair[1].sequence), default=None
    )
    explanation, status = best or (described[0], None)
    is_owner = status is not None and status.role == _OWNER
    now = now_s()
    return FoundClient(
        client=client,
        names=explanation.names,
        owner=status.owner if status is not None else "",
        owner_answers=is_owner,
        since=None if explanation.since_s is None else round(now - explanation.since_s, 3),
        movable=status.movable if status is not None else None,
        taker=explanation.taker,
        copies=explanation.copies,
        roles={each.own: status.role for each, status in known},
        status=status,
        attachments=explanation.attachments,
        without_attachments=tuple(
            each.own for each, _ in known if explanation.attachments and not each.attachments
        ),
        connections={each.own: each.connections for each, _ in known if each.connections is not None},
        waits={each.own: each.wait for each, _ in known if each.wait is not None},
        history=tuple(
            sorted(
                (_past(event, now) for each in described for event in each.history),
                key=lambda event: event.time,
            )
        ),
    )


def _epoch(status: ClientStatus) -> int:
    return int(status.epoch.partition(".")[0])


def _past(event: Happening, now: float) -> PastEvent:
    return PastEvent(
        time=round(now - event.ago_s, 3),
        own=event.own,
        event=event.event,
        gateway=event.gateway,
        detail=event.detail,
        takeover=event.takeover,
    )
