"""The core of the latest release behind the current interface, for mixed meshes in the simulator.

Inputs and effects pass between the two packages field by field, and what the other side lacks is left out. A
class is found by its name, in whichever module defines it. After renaming a class or a field that crosses the
core's interface, add it to RENAMED: test_mixed_cores.py fails until then.
"""

import importlib
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable
from difflib import SequenceMatcher
from enum import Enum
from functools import cache, partial
from pathlib import Path
from typing import Any

import msgspec

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import Deletion, Input, RekeyTimesListed
from gossipsa.identifiers import Secret
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.keyring import Keyring
from sim.timers.lifetimes import Lifetimes
from tests.releases.earlier_release import LATEST, made_once

RENAMED: dict[str, str] = {
    "ClientRecord.found_ike_sa": "adopted_ike_sa",
    "DatedEnd.is_closed": "is_unexplained",
    "Ownership.obeyed": "last_confirmed",
    "PinholeKeepaliveReceived.knock": "keepalive",
}
"""The release's name of a class or field, and today's: `"Old": "New"`, or `"Old.field": "new_field"`.

A parameter of `Gateway` counts as its field. Empty the table after a release."""
_DELETIONS = dict.fromkeys(Deletion, "closed") | {
    Deletion.TERMINATED: "forced",
    Deletion.SHUTDOWN: "forced",
    Deletion.TIMEOUT: "timeout",
}
"""What the release's driver reported for each cause."""
OURS, THEIRS = "gossipsa", "gossipsa_latest"

_IMPORT = re.compile(r"^(\s*(?:from|import) )gossipsa\b", re.MULTILINE)
_CLASS = re.compile(r"^class (\w+)", re.MULTILINE)
_RETIRED_FOLDERS = {"_released", "_compat"}


class LatestCore:
    """The `Gateway` of the latest release, in place of the current one. Raises NoHistoryError."""

    def __init__(
        self, *, keyring: Keyring, random: Any, entropy: Callable[[int], bytes], **rest: Any
    ) -> None:
        theirs = _known(Keyring, THEIRS)(
            keys=translated(keyring._keys, THEIRS),
            identity=translated(keyring.own, THEIRS),
            trust=translated(keyring.trust, THEIRS),
            unix_s=keyring.calendar.now_s,
        )
        effects = importlib.import_module(f"{THEIRS}.core.model.effects")
        arguments = {
            _field_name("Gateway", name, THEIRS): translated(value, THEIRS) for name, value in rest.items()
        }
        (gateway,) = classes_named("Gateway", THEIRS, below="core")
        self._core = gateway(
            keyring=theirs,
            random=random,
            entropy=entropy,
            optional_effects=effects.OPTIONAL_EFFECTS,
            **arguments,
        )

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]:
        if counterpart(type(event), THEIRS) is None:
            # The release's driver did not report such things.
            return ()
        if isinstance(event, RekeyTimesListed):
            # It also listed the children's times.
            seconds = {(name, ""): each for name, each in event.seconds.items()}
            seconds |= {(name, "net"): Lifetimes().child.rekey_time for name in event.seconds}
            event = RekeyTimesListed(seconds)
        return translated(self._core.handle(translated(event, THEIRS), now_ns=now_ns), OURS)

    def handle_all(self, events: Iterable[Input], *, now_ns: int) -> tuple[Effect, ...]:
        return tuple(effect for event in events for effect in self.handle(event, now_ns=now_ns))

    def next_deadline_ns(self) -> int | None:
        return self._core.next_deadline_ns()

    def status(self, *, now_ns: int) -> GatewayStatus:
        return translated(self._core.status(now_ns=now_ns), OURS)

    def client_statuses(self) -> tuple[ClientStatus, ...]:
        return translated(self._core.client_statuses(), OURS)


def latest_on(*names: str) -> Callable[..., Any]:
    """Return a `make_core` that runs the latest release on these gateways, and today's core on the others."""
    (current,) = classes_named("Gateway", OURS, below="core")
    return lambda **arguments: (LatestCore if arguments["keyring"].name in names else current)(**arguments)


def translated(value: Any, to: str) -> Any:
    """The same value, of the classes of the other package."""
    if isinstance(value, type):
        return _known(value, to)
    if isinstance(value, msgspec.Struct):
        kind = _known(type(value), to)
        fields = shared_fields(type(value), to)
        return kind(**{other: translated(getattr(value, name), to) for name, other in fields.items()})
    if isinstance(value, tuple | list | frozenset):
        return type(value)(translated(item, to) for item in value)
    if isinstance(value, dict):
        return {translated(key, to): translated(item, to) for key, item in value.items()}
    if isinstance(value, Enum):
        return _known(type(value), to)(_DELETIONS.get(value, value.value))
    return _known(type(value), to)(value) if type(value).__name__ == Secret.__name__ else value


@cache
def shared_fields(kind: type[msgspec.Struct], to: str) -> dict[str, str]:
    """The fields that a struct shares with its counterpart, each with its name there."""
    other = _known(kind, to)
    released = (other if to == THEIRS else kind).__name__
    names = {name: _field_name(released, name, to) for name in kind.__struct_fields__}
    return {name: there for name, there in names.items() if there in other.__struct_fields__}


@cache
def counterpart(kind: type, to: str) -> type | None:
    """The same class in the other package. Among namesakes, the one with the most similar fields and path."""
    names = RENAMED if to == OURS else {new: old for old, new in RENAMED.items() if "." not in old}

    def likeness(other: type) -> tuple[float, ...]:
        return tuple(
            SequenceMatcher(a=getattr(kind, each, ()), b=getattr(other, each, ())).ratio()
            for each in ("__struct_fields__", "_member_names_", "__module__")
        )

    return max(classes_named(names.get(kind.__name__, kind.__name__), to), key=likeness, default=None)


def classes_named(name: str, package: str, *, below: str = "") -> list[type]:
    """Import and return all classes of this name."""
    modules = (each for each in _definitions(package).get(name, ()) if each.startswith(f"{package}.{below}"))
    return [getattr(importlib.import_module(module), name) for module in modules]


def _field_name(released_class: str, name: str, to: str) -> str:
    for old, new in RENAMED.items():
        kind, _, field = old.partition(".")
        if kind == released_class and field and name == (field if to == OURS else new):
            return new if to == OURS else field
    return name


def _known(kind: type, to: str) -> Any:
    other = counterpart(kind, to)
    assert other is not None, f"{to} has no {kind.__name__}: see RENAMED"
    return other


@cache
def _definitions(package: str) -> dict[str, list[str]]:
    """The modules that define each class name."""
    root = Path(__file__).parents[2] if package == OURS else _importable_release()
    found = defaultdict(list)
    for file in sorted((root / package).rglob("*.py")):
        parts = file.relative_to(root).with_suffix("").parts
        for name in _CLASS.findall(file.read_text()) if _RETIRED_FOLDERS.isdisjoint(parts) else ():
            found[name].append(".".join(parts).removesuffix(".__init__"))
    return dict(found)


def _importable_release() -> Path:
    source = LATEST.source() / OURS
    renamed = made_once(source.parent.with_name(f"{LATEST.commit}-{THEIRS}"), partial(_rename, source))
    sys.path.append(str(renamed))
    return renamed


def _rename(source: Path, to: Path) -> None:
    for file in source.rglob("*.py"):
        renamed = to / THEIRS / file.relative_to(source)
        renamed.parent.mkdir(parents=True, exist_ok=True)
        # The release's import hook must not answer for the current package.
        text = file.read_text().replace('_PREFIX = "gossipsa."', f'_PREFIX = "{THEIRS}."')
        renamed.write_text(_IMPORT.sub(rf"\1{THEIRS}", text))
