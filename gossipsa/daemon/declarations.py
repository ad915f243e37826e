"""The types in which the daemon and its features declare their events, metrics and admin requests."""

from collections.abc import Mapping
from typing import Literal, NamedTuple


class EventKind(NamedTuple):
    """One entry of the event catalogue."""

    name: str
    level: Literal["debug", "info", "warning", "error"]
    phrase: str
    """A few words that follow the name of the client or of the reporting gateway. `{gateway}` is replaced by
    the gateway that the event is about."""
    meaning: str
    action: str = ""
    """What the operator should do. Required for warnings and errors."""
    is_repeated: bool = False
    """True if other hosts can cause it at any rate. The log then has one line per minute, with a count."""


class Operation(NamedTuple):
    """One value of an admin request's `op`."""

    text: str
    arguments: tuple[str, ...] = ()
    """The fields of `Request` that it accepts."""
    answer: type | None = None
    """None: `{"ok": true}`, unless the text says otherwise."""
    asks_mesh: bool = False
    """True if the answer is a `MeshAnswer`, with one `answer` for each gateway."""


class Family(NamedTuple):
    """One metric: a value, or values that differ in one label."""

    name: str
    kind: str
    """gauge or counter."""
    text: str
    values: Mapping[str, float]
    label: str = ""
    """Empty for a metric without a label. Its only value then has the key ""."""


def gauge(name: str, text: str, value: float) -> Family:
    return Family(name, "gauge", text, {"": value})


def labelled_gauge(name: str, text: str, label: str, values: Mapping[str, float]) -> Family:
    return Family(name, "gauge", text, values, label)
