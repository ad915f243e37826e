"""docs/reference/json.md: every field of the JSON outputs, of the log and of the admin socket."""

import re
import types
import typing
from collections.abc import Iterator
from enum import Enum
from typing import Any

import msgspec

from gossipsa import client_events, findings, status
from gossipsa.agent.report import ConnectionReport
from gossipsa.cli.inspect.found_client import FoundClient, PastEvent
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.admin.admin import REQUEST_BYTES_MAX
from gossipsa.daemon.admin.admin_operations import OPERATIONS
from gossipsa.daemon.admin.gateway_answers import Events, Found, TakeoversAnswer
from gossipsa.daemon.admin.mesh_questions import MeshAnswer
from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.admin.session_list import LoggedSession, SessionLeg, SessionList, SessionSearch
from gossipsa.daemon.admin.sessions import Disconnection, Session
from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.events.event_log import EventLine
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.daemon.features.stops.drain_progress import StopProgress
from gossipsa.daemon.health.conditions import Condition, Reason
from gossipsa.daemon.health.summary import Health
from gossipsa.status import AddressStatus
from tools.reference import json_outputs
from tools.reference.docstrings import UndocumentedError, class_text, field_text
from tools.reference.json_outputs import OUTPUTS, Output
from tools.reference.markdown import anchored, code_list, link_to, prose, table

_INTRODUCTION = """
This page describes every field that commands print with `--json`, the [log lines](#log-line) in JSON format,
and the requests and answers on the [admin socket](#admin-socket).

- Later versions may add fields. No field is removed or changes its meaning. A daemon of an older version
  leaves out the fields that it does not have.
- Fields that end in `_s` are in seconds, and fields that end in `_ms` are in milliseconds.
- Text output escapes control characters. JSON output keeps the exact values.
- The daemon validates the answers of other gateways. It leaves out an invalid answer, and lists the gateway
  in `silent`.
"""
_ADMIN_SOCKET = f"""
Commands talk to the daemon through a Unix stream socket, [`[admin] socket`](settings.md#admin-socket), which
only the daemon's user can open. Your own programs can use it too. Send one JSON object per line, of at most
{REQUEST_BYTES_MAX >> 10} KiB, and read one line in answer. A connection can carry several requests.

```sh
echo '{{"op": "summary"}}' | sudo socat -t 5 - UNIX-CONNECT:/run/gossipsa/admin.sock
```

A request that fails is answered with `{{"error": "..."}}`. The answer to `drain` or `undrain` also has a
`warning` if the new state could not be saved.
"""
OBJECTS: dict[type, str] = {
    Health: "Health",
    Reason: "Health reason",
    status.GatewayStatus: "Gateway status",
    status.IdentityStatus: "Mesh identity",
    status.TrackStatus: "Tracked check",
    status.RefusalStatus: "Refusal",
    status.DrillResult: "Drill result",
    status.DrillPacket: "Drill packet",
    status.Fault: "Fault",
    status.Verification: "Verification",
    Disconnection: "Disconnection",
    Session: "Session",
    status.DriftStatus: "Comparison of configurations",
    status.Difference: "Difference",
    status.RadiusStatus: "RADIUS sessions",
    status.SteeringStatus: "Public address",
    status.MemberStatus: "Member",
    json_outputs.MemberRow: "Member row",
    status.ClientStatus: "Client",
    FoundClient: "Explained client",
    status.CopyStatus: "Copy",
    status.AttachmentStatus: "Attachment",
    status.TrackedConnections: "Tracked connections",
    status.TakeoverWait: "Takeover wait",
    status.TrackedConnection: "Tracked connection",
    PastEvent: "History entry",
    SessionList: "Session list",
    LoggedSession: "Logged session",
    SessionLeg: "Leg of a session",
    AddressStatus: "Service address",
    status.Rehearsal: "Rehearsal",
    status.StopCost: "Cost of a stop",
    status.Failover: "Failover",
    status.PoolStatus: "Pool",
    status.TakeoverProgress: "Takeover progress",
    findings.Finding: "Finding",
    findings.NotChecked: "Skipped check",
    json_outputs.Sample: "Metric sample",
    json_outputs.RevokedName: "Revoked name",
    json_outputs.IssuedIdentity: "Issued identity",
    json_outputs.RecordedEnrolmentKey: "Enrolment key",
    ConnectionReport: "Agent connection",
    EventLine: "Log line",
}
"""The headings of objects that occur inside outputs. Links use them, so keep them when renaming a class."""
ADMIN_OBJECTS: dict[type, str] = {
    Request: "Request",
    ClientChoice: "Client choice",
    SessionSearch: "Session search",
    client_events.SnapshotHeader: "Snapshot line",
    client_events.Present: "Present line",
    client_events.Arrived: "Arrived line",
    client_events.Changed: "Changed line",
    client_events.Left: "Left line",
    client_events.Client: "Watched client",
    StopProgress: "Stop progress",
    FailoverHistory: "Failover history",
    MeshAnswer: "Mesh answer",
    Found: "Search result",
    status.ClientExplanation: "Client report",
    Events: "Event list",
    status.Happening: "Event",
    findings.Examination: "Examination",
    findings.GatewayDigest: "Gateway settings",
    findings.ConnectionDigest: "Connection settings",
    findings.RouteDigest: "Route",
    status.Unserved: "Unserved clients",
    status.UnservedClient: "Unserved client",
    TakeoversAnswer: "Takeover list",
    status.TakeoverAccount: "Takeover",
    status.TakeoverMoment: "Takeover event",
    status.ClientCourse: "Client timeline",
}
"""The same for objects that occur only on the admin socket."""
_TITLES = OBJECTS | ADMIN_OBJECTS
_PLAIN_TYPES: dict[object, str] = {
    str: "string",
    bytes: "string",
    int: "integer",
    float: "number",
    bool: "boolean",
    types.NoneType: "null",
    Any: "object",
}
_HEADINGS = ("Field", "Type", "Description")


def json_page() -> Iterator[str]:
    """The blocks of the page."""
    yield "# JSON output"
    yield _INTRODUCTION
    yield "## Commands"
    yield ", ".join(f"[`{command}`](#{_anchor(command)})" for command in OUTPUTS)
    for command, output in OUTPUTS.items():
        yield f'### <a id="{_anchor(command)}"></a>`{command} --json`'
        yield from _output(output)
    yield "## Objects"
    for shape in OBJECTS:
        yield from _object(shape)
    yield "## Values"
    yield from _values()
    yield "## Admin socket"
    yield _ADMIN_SOCKET
    yield table(
        ("`op`", "Other fields", "Description", "Answer"),
        (
            (anchored(name, f"op-{name}"), code_list(each.arguments), prose(each.text), _answer(name, each))
            for name, each in OPERATIONS.items()
        ),
    )
    for shape in ADMIN_OBJECTS:
        yield from _object(shape)


def _anchor(command: str) -> str:
    return "-".join(command.replace("--", "").split())


def _output(output: Output) -> Iterator[str]:
    extra = _rows(output.extra) if output.extra else []
    if typing.get_origin(output.shape) is list:
        yield f"{output.text} Each entry is a {_type(typing.get_args(output.shape)[0])}."
    elif output.shape in OBJECTS:
        yield f"{output.text} It is a {_type(output.shape)}."
    elif (base := output.shape.__base__) in OBJECTS:
        yield f"{output.text} It has the fields of a {_type(base)}, and also:"
        yield table(_HEADINGS, _rows(output.shape, without=base.__struct_fields__))
    else:
        yield output.text
        yield table(_HEADINGS, extra + _rows(output.shape, without=output.without))


def _object(shape: Any) -> Iterator[str]:
    yield f"### {_TITLES[shape]}"
    is_list = shape.__struct_config__.array_like
    yield _text(class_text(shape)) + (" It is a list of these values, in this order." if is_list else "")
    yield table(_HEADINGS, _rows(shape))


def _values() -> Iterator[str]:
    yield "### Health conditions"
    yield "The values of `condition` in a [health reason](#health-reason), and in the metrics."
    yield table(
        ("Condition", "Severity", "Meaning"),
        (
            (f"`{each.value}`", each.severity.value, _text(field_text(Condition, each.name)))
            for each in Condition
        ),
    )
    yield "### Reasons"
    yield (
        "Why clients are unprotected. These words start a `REASON: details` text, and are the keys of "
        "`immovable` and `left`, and the values of the metric label `reason`. "
        "[Troubleshooting](../troubleshooting.md#unprotected-clients) has the remedies."
    )
    rows = [(f"`{each.value}`", prose(f"Clients {each.summary}.")) for each in IneligibleReason]
    rows.append(("`no-copy`", "Clients of which no live standby has a usable copy. Only in a rehearsal."))
    yield table(("Reason", "Applies to"), rows)
    yield "### Checks"
    yield (
        f"The checks of `gossipsa doctor` are {code_list(each.value for each in findings.Check)}. "
        "[Checks](../internals/checks.md) says what each one covers."
    )


def _answer(name: str, operation: Operation) -> str:
    if operation.answer is None:
        return "See the description" if name in ("metrics", "restart") else '`{"ok": true}`'
    answer = _type(operation.answer)
    return f"{_type(MeshAnswer)}, with one {answer} per gateway" if operation.asks_mesh else answer


def _rows(shape: Any, *, without: tuple[str, ...] = ()) -> list[tuple[str, str, str]]:
    return [
        (f"`{field.encode_name}`", _type(field.type), _text(field_text(shape, field.name)))
        for field in msgspec.structs.fields(shape)
        if field.name not in without
    ]


def _text(docstring: str) -> str:
    """A docstring in the words of JSON."""
    return prose(re.sub(r"\bNone\b", "`null`", docstring))


def _type(hint: Any) -> str:
    """A type in the words of JSON, with links to the objects in it."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Annotated:
        return _type(arguments[0])
    if origin in (typing.Union, types.UnionType):
        return " or ".join(map(_type, arguments))
    if origin in (list, tuple):
        return f"list of {_type(arguments[0])}"
    if origin is dict:
        return f"map of {_type(arguments[1])}"
    if hint in _PLAIN_TYPES:
        return _PLAIN_TYPES[hint]
    if issubclass(hint, Enum):
        links = {Condition: "[condition](#health-conditions)", findings.Check: "[check](#checks)"}
        return links.get(hint) or f"one of {code_list(each.value for each in hint)}"
    if hint not in _TITLES:
        raise UndocumentedError(f"{hint.__name__} occurs in JSON, so it needs a heading in OBJECTS")
    return link_to(_TITLES[hint].lower())
