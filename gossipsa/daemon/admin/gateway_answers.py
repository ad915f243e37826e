"""Validates what other gateways answer to an operator's questions, before anything uses it.

The sender is authenticated, but may be faulty or compromised. An accepted answer has the types of its topic,
numbers that can be computed with, and names no gateway but the sender as its author. Its texts are unchanged:
`cli/common/asking.py` escapes them for the terminal.
"""

import re
from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from gossipsa.daemon.admin.sessions import FoundSessions
from gossipsa.errors import PeerError
from gossipsa.findings import Examination
from gossipsa.status import (
    ClientExplanation,
    DrillResult,
    GatewayStatus,
    Happening,
    Rehearsal,
    TakeoverAccount,
    Unserved,
)

EVENT_NUMBER_MAX = (1 << 63) - 1
"""An event's number is sent back to its gateway in the next question."""
_LIMITS: dict[type, float] = {int: 1 << 64, float: 1e12}
"""Every float is a date or a duration. Up to its limit it can be shown as a date."""
_EPOCH = re.compile(r"[0-9]{1,20}(\..*)?")


class InvalidAnswerError(PeerError):
    """Another gateway's answer cannot be used."""


class Found(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's answer to `explain`."""

    clients: tuple[ClientExplanation, ...]
    """The matching clients; at most 16."""


class Events(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's answer to `events`."""

    boot: str
    """The instance ID. Each instance numbers its events from 1."""
    events: tuple[Happening, ...]
    """The events, oldest first; at most 512."""


class TakeoversAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's answer to `takeovers`."""

    takeovers: tuple[TakeoverAccount, ...]
    """The recent takeovers in which this gateway took part."""


class _Agreement(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's answer to `give-back`."""

    ok: bool


_KINDS: dict[str, type[msgspec.Struct]] = {
    "status": GatewayStatus,
    "explain": Found,
    "doctor": Examination,
    "rehearse": Rehearsal,
    "events": Events,
    "unserved": Unserved,
    "takeovers": TakeoversAnswer,
    "sessions": FoundSessions,
    "give-back": _Agreement,
}


def checked_answer(topic: str, answer: object, *, sender: str) -> Any:
    """Returns decoded JSON as the struct of its topic, with the sender as the author of all its parts.

    Raises:
        InvalidAnswerError: with the reason, which quotes nothing of the answer.
    """
    try:
        typed = msgspec.convert(answer, _KINDS[topic])
    except msgspec.ValidationError, OverflowError:
        raise InvalidAnswerError("a field is missing, or has a wrong type or an unknown value") from None
    _check_numbers([typed])
    return _attributed(typed, sender)


def _check_numbers(values: Iterable[Any]) -> None:
    """A takeover's timeline has tens of thousands of values, so most of them take only a lookup."""
    for value in values:
        if limit := _LIMITS.get(kind := type(value)):
            if not abs(value) <= limit:
                raise InvalidAnswerError("a number is out of range")
        elif kind is tuple or kind is dict:
            _check_numbers(value.values() if kind is dict else value)
        elif kind is not str and value is not None and isinstance(value, msgspec.Struct):
            _check_numbers(astuple(value))


def _attributed(answer: msgspec.Struct, sender: str) -> msgspec.Struct:
    match answer:
        case GatewayStatus():
            rehearsal = answer.rehearsal and _attributed(answer.rehearsal, sender)
            answer = replace(answer, name=sender, rehearsal=rehearsal, drills=_drills(answer.drills, sender))
        case Rehearsal():
            # A gateway is only asked to rehearse its own failure.
            answer = replace(answer, gateway=sender, by=sender, drills=_drills(answer.drills, sender))
        case Events():
            answer = replace(answer, events=_events(answer.events, sender))
        case Found():
            answer = replace(answer, clients=tuple(_explanation(each, sender) for each in answer.clients))
        case TakeoversAnswer():
            answer = replace(answer, takeovers=tuple(replace(each, own=sender) for each in answer.takeovers))
    return answer


def _drills(drills: tuple[DrillResult, ...], sender: str) -> tuple[DrillResult, ...]:
    return tuple(replace(drill, owner=sender) for drill in drills)


def _events(events: tuple[Happening, ...], sender: str) -> tuple[Happening, ...]:
    if not all(0 <= event.number <= EVENT_NUMBER_MAX for event in events):
        raise InvalidAnswerError("an event's number is out of range")
    return tuple(replace(event, own=sender) for event in events)


def _explanation(explanation: ClientExplanation, sender: str) -> ClientExplanation:
    status = explanation.status
    if not explanation.names or (status is None and not explanation.history):
        raise InvalidAnswerError("a client has no name or no ID")
    if status is not None and not _EPOCH.fullmatch(status.epoch):
        raise InvalidAnswerError("a client's epoch is not a number")
    if status is not None and status.role == "owner" and status.owner != sender:
        raise InvalidAnswerError("the gateway answers as a client's owner under another gateway's name")
    return replace(explanation, own=sender, history=_events(explanation.history, sender))
