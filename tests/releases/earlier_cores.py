"""The cores of earlier releases behind the current interface, for mixed meshes in the simulator.

Inputs and effects are the same classes in both releases, but for fields and kinds that came later. So values
pass between them field by field; what the other side does not know is left out.
"""

from __future__ import annotations

import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterable
from difflib import SequenceMatcher
from enum import Enum
from functools import cache, partial
from pathlib import Path
from typing import Any, ClassVar

import msgspec

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import Input
from gossipsa.identifiers import Secret
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.keyring import Keyring
from tests.releases.earlier_release import (
    BEFORE,
    FIFTH,
    FIRST,
    FOURTH,
    LATEST,
    SIXTH,
    THIRD,
    Release,
    made_once,
)

_OURS = "gossipsa"
_IMPORT = re.compile(r"^(\s*(?:from|import) )gossipsa\b", re.MULTILINE)


class EarlierCore:
    """The `Gateway` of an earlier release, in place of the current one."""

    release: ClassVar[Release]
    package: ClassVar[str]
    """The name under which that release is imported."""

    def __init__(
        self, *, keyring: Keyring, random: Any, entropy: Callable[[int], bytes], **rest: Any
    ) -> None:
        _make_importable(self.release, self.package)
        theirs = importlib.import_module(f"{self.package}.wire.keyring").Keyring(
            keys=translated(keyring._keys, self.package),
            identity=translated(keyring.own, self.package),
            trust=translated(keyring.trust, self.package),
            unix_s=keyring.calendar.now_s,
        )
        gateway = _known(Gateway, self.package)
        known = inspect.signature(gateway).parameters
        settings = {name: translated(value, self.package) for name, value in rest.items() if name in known}
        self._core = gateway(keyring=theirs, random=random, entropy=entropy, **settings)

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]:
        if _counterpart(type(event), self.package) is None:
            # Its driver did not tell such things.
            return ()
        effects = self._core.handle(translated(event, self.package), now_ns=now_ns)
        # Today's driver limits the keys of their creator without being asked.
        effects = [effect for effect in effects if type(effect).__name__ != "FenceCreator"]
        return tuple(translated(effect, _OURS) for effect in effects if _counterpart(type(effect), _OURS))

    def handle_all(self, events: Iterable[Input], *, now_ns: int) -> tuple[Effect, ...]:
        return tuple(effect for event in events for effect in self.handle(event, now_ns=now_ns))

    def next_deadline_ns(self) -> int | None:
        due_ns: int | None = self._core.next_deadline_ns()
        return due_ns

    def status(self, *, now_ns: int) -> GatewayStatus:
        status: GatewayStatus = translated(self._core.status(now_ns=now_ns), _OURS)
        return status

    def client_statuses(self) -> tuple[ClientStatus, ...]:
        statuses: tuple[ClientStatus, ...] = translated(self._core.client_statuses(), _OURS)
        return statuses


class FirstCore(EarlierCore):
    """The core of the first release."""

    release, package = FIRST, "gossipsa_first"


class CoreBefore(EarlierCore):
    """The core of version 0.2.0."""

    release, package = BEFORE, "gossipsa_before"


class ThirdCore(EarlierCore):
    """The core of version 0.3.0."""

    release, package = THIRD, "gossipsa_third"


class FourthCore(EarlierCore):
    """The core of version 0.4.0."""

    release, package = FOURTH, "gossipsa_fourth"


class FifthCore(EarlierCore):
    """The core of version 0.5.0."""

    release, package = FIFTH, "gossipsa_fifth"


class SixthCore(EarlierCore):
    """The core of version 0.6.0."""

    release, package = SIXTH, "gossipsa_sixth"


class LatestCore(EarlierCore):
    """The core of the latest release."""

    release, package = LATEST, "gossipsa_latest"


def translated(value: Any, to: str) -> Any:
    """The same value, of the classes of the other package."""
    if isinstance(value, type):
        return _counterpart(value, to)
    if isinstance(value, msgspec.Struct):
        kind, fields = _fields(type(value), to)
        if to in (FirstCore.package, CoreBefore.package) and getattr(value, "return_interval_ns", None) == 0:
            # These releases always pace a failback, so they keep their own default.
            fields = tuple(name for name in fields if name != "return_interval_ns")
        return kind(**{name: translated(getattr(value, name), to) for name in fields})
    if isinstance(value, tuple | list | frozenset):
        return type(value)(translated(item, to) for item in value)
    if isinstance(value, dict):
        return {translated(key, to): translated(item, to) for key, item in value.items()}
    if isinstance(value, Enum):
        return _known(type(value), to)(value.value)
    return _known(type(value), to)(value) if type(value).__name__ == Secret.__name__ else value


@cache
def _fields(kind: type[msgspec.Struct], to: str) -> tuple[type, tuple[str, ...]]:
    other = _known(kind, to)
    return other, tuple(name for name in kind.__struct_fields__ if name in other.__struct_fields__)


def _known(kind: type, to: str) -> Any:
    other = _counterpart(kind, to)
    assert other is not None, f"{to} has no {kind.__name__}"
    return other


@cache
def _counterpart(kind: type, to: str) -> type | None:
    """The class of the same name in the other package. Among several, the one with the most similar path."""
    found = {
        other
        for name, module in list(sys.modules.items())
        if name.partition(".")[0] == to and isinstance(other := vars(module).get(kind.__name__), type)
    }
    return max(
        found, key=lambda it: SequenceMatcher(a=it.__module__, b=kind.__module__).ratio(), default=None
    )


@cache
def _make_importable(release: Release, package: str) -> None:
    """Raises NoHistoryError."""
    source = release.source() / "gossipsa"
    renamed = made_once(
        source.parent.with_name(f"{release.commit}-{package}"), partial(_rename, source, package)
    )
    # At the end: `gossipsa` stays ours.
    sys.path.append(str(renamed))


def _rename(source: Path, package: str, to: Path) -> None:
    for file in source.rglob("*.py"):
        renamed = to / package / file.relative_to(source)
        renamed.parent.mkdir(parents=True, exist_ok=True)
        # The release's import hook must not answer for the current package.
        text = file.read_text().replace('_PREFIX = "gossipsa."', f'_PREFIX = "{package}."')
        renamed.write_text(_IMPORT.sub(rf"\1{package}", text))
