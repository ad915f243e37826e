"""Reads TOML tables strictly: unknown keys are refused, and every error names the file and the key."""

import dataclasses
import difflib
import ipaddress
import re
import tomllib
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any

import msgspec

from gossipsa.config_files.input_files import CONFIGURATION_BYTES_MAX, file_bytes
from gossipsa.config_files.setting_checks import SettingError, key_of_field
from gossipsa.config_files.spellings import host_address, network_or_address
from gossipsa.errors import CallerError, ConfigurationError
from gossipsa.identifiers import Endpoint, IpAddress, IpNetwork
from gossipsa.plain_text import saved_text, unix_lines

_LOOKALIKES = {
    "\N{NO-BREAK SPACE}": "a no-break space",
    "\N{ZERO WIDTH SPACE}": "a zero-width space",
    "\N{LEFT DOUBLE QUOTATION MARK}": "a curly quotation mark",
    "\N{RIGHT DOUBLE QUOTATION MARK}": "a curly quotation mark",
    "\N{DOUBLE LOW-9 QUOTATION MARK}": "a curly quotation mark",
    "```": "a Markdown code fence",
}
"""Characters that get into a file when it is pasted from a browser, a mail or a word processor."""


_NS_PER_MS = 1_000_000
_MS_PER_S = 1_000
_LARGEST = 10**15
"""30,000 years in milliseconds. Neither TOML nor Python bounds an integer."""
_REPEATED = ("notify",)
"""Arrays of tables. Their keys, such as `name`, are too common to mean that a key is misplaced."""
_SHORT_FORMS = frozenset({"ike", "kernel"})
"""Tables that may be written as one string, such as `ike = "none"`."""
_SHOWN_MAX = 80
"""Characters of a wrong value that an error quotes."""
_SIMILARITY_MIN = 0.75
_KEY_PARTS_MAX = 16
_STRING_OR_COMMENT = re.compile(
    r'"""(?:[^"\\]|\\.|"(?!""))*"*|"(?:[^"\\\n]|\\.)*"?|#[^\n]*'
    r"|'{3}(?:[^']|'(?!''))*'*|'[^'\n]*'?",
    re.DOTALL,
)
_DURATION = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) ?(ms|s|sec|m|min|h|d)")
_UNITS_MS = {"ms": 1, "s": 1_000, "sec": 1_000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}

type KnownKeys = Callable[[], Mapping[str, Collection[str]]]
"""Returns the keys of the file by table, with "" for the top level. Called only to explain an error."""


def read_toml(file: Path) -> dict[str, Any]:
    """Reads a TOML file as it was saved. Raises ConfigurationError, with line, cause and remedy."""
    try:
        data = file_bytes(file, CONFIGURATION_BYTES_MAX)
    except OSError as error:
        raise ConfigurationError(f"{file}: cannot be read: {error.strerror}") from None
    return toml_values(data, file=file)


def toml_values(data: bytes, *, file: Path) -> dict[str, Any]:
    """Like `read_toml`, for content that has been read already."""
    try:
        text = unix_lines(saved_text(data, "strict"))
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ConfigurationError(f"{file}: line {line}: is not valid UTF-8; save the file as UTF-8") from None
    _refuse_long_keys(file, text)
    try:
        return tomllib.loads(text)
    except RecursionError:
        raise ConfigurationError(f"{file}: lists or tables are nested too deeply") from None
    except ValueError as error:
        # Not only TOMLDecodeError: an integer with thousands of digits raises a plain ValueError.
        raise ConfigurationError(f"{file}: invalid TOML: {error}{_explain(text, str(error))}") from None


def _refuse_long_keys(file: Path, text: str) -> None:
    """The parser's time and memory grow with the square of the number of parts in a dotted key."""
    bare = _STRING_OR_COMMENT.sub(lambda found: "\n" * found[0].count("\n"), text)
    for number, line in enumerate(bare.split("\n"), 1):
        if "." in line and any(part.count(".") >= _KEY_PARTS_MAX for part in re.split("[=,]", line)):
            raise ConfigurationError(
                f"{file}: line {number}: a key has more than {_KEY_PARTS_MAX} dotted parts; check that it is "
                "the right file, and that addresses are in quotes"
            )


def _explain(text: str, complaint: str) -> str:
    """Names a look-alike character in the line that the TOML parser rejected."""
    found = re.search(r"at line (\d+)", complaint)
    lines = text.split("\n")
    line = lines[int(found[1]) - 1] if found and int(found[1]) <= len(lines) else ""
    names = [name for lookalike, name in _LOOKALIKES.items() if lookalike in line]
    return f"; the line contains {names[0]}: delete the line and type it again" if names else ""


class ConfigTable:
    """One table of a configuration file. Each `take_…` consumes a key, and `end` refuses those left over.

    Args:
        path: dotted path of the table, empty for the top of the file.
        known: the names that an error about an unknown key may suggest.
    """

    def __init__(
        self, values: Mapping[str, Any], *, file: Path, path: str = "", known: KnownKeys = dict
    ) -> None:
        self.known = known
        self.file = file
        self.path = path
        self._left = dict(values)

    def __contains__(self, key: object) -> bool:
        return key in self._left

    @property
    def is_finished(self) -> bool:
        """True if every key has been taken."""
        return not self._left

    def is_text(self, key: str) -> bool:
        return isinstance(self._left.get(key), str)

    def error(self, key: str, complaint: str) -> ConfigurationError:
        """The error to raise about a key."""
        where = ".".join(part for part in (self.path, key) if part)
        return ConfigurationError(f"{self.file}: {where}: {complaint}")

    def take[T](self, key: str, kind: type[T], default: T | None = None) -> T:
        """A value of a plain type. Without a default, the key is required."""
        if key not in self._left:
            if default is None:
                raise self._missing(key)
            return default
        value = self._left.pop(key)
        # bool is an int to Python, and never meant as one here.
        if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
            raise self.error(key, _wrong_type(value, _NAMES[kind]) + _respelling(key, value, kind))
        return value

    def take_number(self, key: str, default: int, *, lowest: int, highest: int) -> int:
        number = self.take(key, int, default)
        if not lowest <= number <= highest:
            raise self.error(key, f"is {_shown(number)}, but must be {lowest} to {highest}")
        return number

    def take_choice(self, key: str, choices: tuple[str, ...], default: str) -> str:
        choice = self.take(key, str, default)
        if choice not in choices:
            raise self.error(key, f"is {_shown(choice)}, but must be one of {', '.join(choices)}")
        return choice

    def take_path(self, key: str, default: Path | None = None) -> Path:
        """A path; a relative one starts at the directory of the configuration file."""
        if key not in self._left and default is not None:
            return default
        text = self.take(key, str)
        if "\0" in text:
            raise self.error(key, "contains a NUL character, which a path must not")
        return self.file.parent / text

    def take_endpoint(
        self, key: str, default: Endpoint | None = None, *, default_port: int | None = None
    ) -> Endpoint:
        if key not in self._left and default is not None:
            return default
        try:
            return parse_endpoint(self.take(key, str), default_port=default_port)
        except ValueError as error:
            raise self.error(key, str(error)) from None

    def take_texts(self, key: str) -> tuple[str, ...]:
        """A list of strings; none if the key is not there."""
        texts = self.take(key, list, [])
        if any(not isinstance(text, str) or "\0" in text for text in texts):
            raise self.error(key, "must be a list of strings without NUL characters")
        return tuple(texts)

    def take_addresses(self, key: str, default: tuple[IpAddress, ...]) -> tuple[IpAddress, ...]:
        if key not in self._left:
            return default
        return tuple(self._address(key, value) for value in self.take(key, list))

    def take_networks(self, key: str) -> tuple[IpNetwork, ...]:
        """Networks such as `10.1.0.0/16`; none if the key is not there."""
        return tuple(self._network(key, value) for value in self.take(key, list, []))

    def take_table(self, key: str) -> ConfigTable:
        """A table within this one; an empty one if it is not there."""
        values = self.take(key, dict, {})
        path = f"{self.path}.{key}" if self.path else key
        return ConfigTable(values, file=self.file, path=path, known=self.known)

    def take_tables(self, key: str) -> list[ConfigTable]:
        """An array of tables; none if the key is not there."""
        path = f"{self.path}.{key}" if self.path else key
        tables = self._left.pop(key, [])
        if not isinstance(tables, list) or not all(isinstance(each, dict) for each in tables):
            raise self.error(key, f"must be a list of tables; start each with [[{path}]], in double brackets")
        return [ConfigTable(each, file=self.file, path=path, known=self.known) for each in tables]

    def take_settings[Settings](
        self, base: Settings, *, exclude: frozenset[str] = frozenset(), **given: object
    ) -> Settings:
        """A copy of `base` with the values that this table sets.

        A field `…_ns` or `…_s` is the key `…_ms`. Ends the table.

        Args:
            base: a dataclass or struct; its own checks apply.
            exclude: fields that have no key in this table.
            given: further fields to replace.
        """
        kind: Any = type(base)
        kinds = _type_hints(kind)
        changes: dict[str, Any] = dict(given)
        for name in sorted(settings_fields(base) - exclude):
            key = key_of_field(name)
            if key in self._left:
                changes[name] = self._take_field(key, name, kinds[name])
        self.end()
        replace: Callable[..., Any] = (
            msgspec.structs.replace if isinstance(base, msgspec.Struct) else dataclasses.replace
        )
        with self.checking():
            result: Settings = replace(base, **changes)
        return result

    @contextmanager
    def checking(self) -> Iterator[None]:
        """Adds the file and this table to the errors that a settings class raises."""
        try:
            yield
        except SettingError as error:
            raise self.error(error.key, error.complaint) from None
        except CallerError as error:
            raise self.error("", str(error)) from None

    def end(self, *, keeping: Collection[str] = ()) -> None:
        """Raises ConfigurationError if any key that is not in `keeping` has not been taken."""
        for key, value in self._left.items():
            if key not in keeping:
                raise self.error(key, self._why_unknown(key, value))

    def _why_unknown(self, key: str, value: object) -> str:
        known = self.known()
        if self.path and isinstance(value, str) and key in _SHORT_FORMS:
            return (
                f"is not a setting of [{self.path}]; move `{key} = ...` above the first [table] of the file"
            )
        is_table = not self.path and isinstance(value, dict)
        unknown = f"is not a known {'table' if is_table else 'setting'}"
        homes = [
            f"[{table}]"
            for table, keys in known.items()
            if table not in ("", self.path, *_REPEATED) and key in keys
        ]
        if homes and not is_table and f"{key}s" not in known.get(self.path, ()):
            return f"is in the wrong place; move it into {' or '.join(homes)}"
        near = _nearest(key, known.get(self.path, ()))
        if near is None:
            return f"{unknown}; remove it, or look up the name in docs/reference/settings.md"
        is_other_unit = near.endswith("_ms") and not key.endswith("_ms")
        return f"{unknown} (did you mean `{near}`{', in milliseconds' if is_other_unit else ''}?)"

    def _missing(self, key: str) -> ConfigurationError:
        misspelt = _nearest(key, self._left)
        if misspelt is not None:
            return self.error(misspelt, f"is not a known setting (did you mean `{key}`?)")
        return self.error(key, f"is missing; add it to [{self.path}]" if self.path else "is missing; add it")

    def _address(self, key: str, value: object) -> IpAddress:
        try:
            return host_address(str(value))
        except ValueError as error:
            raise self.error(key, f"{_shown(value)} {error}") from None

    def _network(self, key: str, value: object) -> IpNetwork:
        try:
            return network_or_address(str(value))
        except ValueError as error:
            raise self.error(key, f"{_shown(value)} {error}") from None

    def _take_field(self, key: str, name: str, kind: Any) -> object:
        if typing.get_origin(kind) is tuple:
            values = self.take(key, list)
            return tuple(self._convert(f"{key}[{index}]", name, value) for index, value in enumerate(values))
        if kind in (bool, str):
            return self.take(key, kind)
        if kind is Path:
            return self.take_path(key)
        if kind is Endpoint:
            return self.take_endpoint(key)
        return self._convert(key, name, self._left.pop(key))

    def _convert(self, key: str, name: str, value: object) -> int | float:
        may_be_fraction = name.endswith(("_ns", "_s"))
        if isinstance(value, bool) or not isinstance(value, int | float if may_be_fraction else int):
            complaint = _wrong_type(value, "a number" if may_be_fraction else _NAMES[int])
            raise self.error(key, complaint + _respelling(key, value, int))
        if not abs(value) <= _LARGEST:
            shown = value if isinstance(value, float) else "too large"
            raise self.error(key, f"is {shown}, but must be a number of at most 15 digits")
        if name.endswith("_ns"):
            return round(value * _NS_PER_MS)
        return value / _MS_PER_S if name.endswith("_s") else value


@cache
def _type_hints(kind: type) -> dict[str, Any]:
    return typing.get_type_hints(kind)


def settings_fields(settings: object) -> frozenset[str]:
    """Names of the fields of a dataclass or struct."""
    if isinstance(settings, msgspec.Struct):
        return frozenset(settings.__struct_fields__)
    assert dataclasses.is_dataclass(settings)
    return frozenset(field.name for field in dataclasses.fields(settings))


def parse_endpoint(text: str, *, default_port: int | None = None) -> Endpoint:
    """Reads `192.0.2.1:7946` or `[2001:db8::1]:7946`, or an address alone if there is a default port.

    Raises:
        ValueError: anything else; names are not looked up.
    """
    host, colon, port = text.rpartition(":")
    # An IPv6 address that seems to end in a port needs its brackets.
    if default_port is not None and not _looks_like_port(host, port):
        with suppress(ValueError):
            return Endpoint(host_address(text.removeprefix("[").removesuffix("]")), default_port)
    is_bracketed = host.startswith("[") and host.endswith("]")
    if not colon or not host or not port.isascii() or not port.isdigit() or not 0 <= int(port) <= 65_535:
        raise ValueError(
            f'"{text}" is not address:port; write it as in "192.0.2.10:{default_port or "PORT"}"'
        )
    try:
        address = ipaddress.ip_address(host[1:-1] if is_bracketed else host)
    except ValueError:
        raise ValueError(
            f'"{text}" does not begin with an IP address; host names are not allowed here'
        ) from None
    if (address.version == 6) != is_bracketed:
        raise ValueError(f'"{text}" must be written as "{Endpoint(address, int(port))}"')
    return Endpoint(address, int(port))


def _looks_like_port(host: str, port: str) -> bool:
    return "::" in host and port.isdigit()


_NAMES = {
    bool: "true or false",
    int: "an integer",
    float: "a number",
    str: "a string in quotes",
    list: "a list in square brackets",
    dict: "a table",
}


def _wrong_type(value: object, wanted: str) -> str:
    return f"is {_shown(value)}, but must be {wanted}"


def _respelling(key: str, value: object, kind: type) -> str:
    """Says how to write a string whose meaning is clear but whose type is wrong; otherwise empty."""
    if not isinstance(value, str):
        return ""
    if kind is list and re.fullmatch(r"[\w.:/-]{1,80}", value):
        return f'; write ["{value}"]'
    if (kind is int and value.isdecimal()) or (kind is bool and value in ("true", "false")):
        return "; remove the quotes"
    if kind is int and "_ms" in key and (found := _DURATION.fullmatch(value)):
        return f"; write {round(float(found[1]) * _UNITS_MS[found[2]])}, in milliseconds"
    return ""


def _shown(value: object) -> str:
    """A value roughly as the operator wrote it, shortened if it is long."""
    if isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "a table"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int) and abs(value) > _LARGEST:
        return "a very large number"
    text = str(value)
    text = text if len(text) <= _SHOWN_MAX else f"{text[:_SHOWN_MAX]}..."
    return f'"{text}"' if isinstance(value, str) else text


def _nearest(key: str, names: Iterable[str]) -> str | None:
    """The name that `key` most likely misspells."""
    matches = difflib.get_close_matches(key.lower()[:_SHOWN_MAX], list(names), n=1, cutoff=_SIMILARITY_MIN)
    return matches[0] if matches else None
