"""Checks of settings whose errors use the names and units of the configuration file.

In the code a duration is a field ending in `_ns` or `_s`. In the file it is a key ending in `_ms`.
"""

import re

from gossipsa.errors import ConfigurationError

_NS_PER_MS = 1_000_000
_MS_PER_S = 1_000


class SettingError(ConfigurationError):
    """One setting has a value that cannot be used.

    Attributes:
        key: the setting's name in the configuration file, without its table.
        complaint: what is wrong with the value, and what is allowed.
    """

    def __init__(self, key: str, complaint: str) -> None:
        super().__init__(key, complaint)
        self.key = key
        self.complaint = complaint

    def __str__(self) -> str:
        return f"{self.key}: {self.complaint}"


def key_of_field(name: str) -> str:
    """The key of a settings field in the configuration file."""
    for suffix in ("_ns", "_s"):
        if name.endswith(suffix):
            return name.removesuffix(suffix) + "_ms"
    return name


def as_typed(name: str, value: object) -> str:
    """The number, or tuple of numbers, in a settings field as it is written in the configuration file."""
    if isinstance(value, tuple):
        return f"[{', '.join(as_typed(name, each) for each in value)}]"
    if isinstance(value, int | float) and name.endswith(("_ns", "_s")):
        milliseconds = value / _NS_PER_MS if name.endswith("_ns") else value * _MS_PER_S
        return f"{milliseconds:.6f}".rstrip("0").removesuffix(".")
    return str(value)


def check_range(name: str, value: float, lowest: float, highest: float, *, or_zero: bool = False) -> None:
    """Raises SettingError unless the value of the field `name` is within the bounds."""
    if not lowest <= value <= highest and not (or_zero and value == 0):
        allowed = f"{'0, or ' if or_zero else ''}{as_typed(name, lowest)} to {as_typed(name, highest)}"
        raise SettingError(key_of_field(name), f"is {as_typed(name, value)}, but must be {allowed}")


def check_length(name: str, length: int, lowest: int, highest: int) -> None:
    """Raises SettingError unless the number of entries in the field `name` is within the bounds."""
    if not lowest <= length <= highest:
        allowed = f"{lowest} to {highest}" if lowest else f"at most {highest}"
        entries = "1 entry" if length == 1 else f"{length} entries"
        raise SettingError(key_of_field(name), f"has {entries}, but must have {allowed}")


def broken_rule(settings: object, rule: str) -> SettingError:
    """The error for a rule that `settings` break, with the value of every setting that the rule names.

    Args:
        rule: starts with a field name and "must", as in "stall_ns must not exceed suspicion_min_ns".
    """
    name, _, demand = rule.partition(" ")
    others: list[str] = []

    def with_value(word: re.Match[str]) -> str:
        if word[0] not in type(settings).__annotations__:
            return word[0]
        others.append(word[0])
        return f"{key_of_field(word[0])} ({as_typed(word[0], getattr(settings, word[0]))})"

    complaint = f"is {as_typed(name, getattr(settings, name))}, but {re.sub('[a-z_]+', with_value, demand)}"
    return SettingError(
        key_of_field(name), f"{complaint}; change one of these settings" if others else complaint
    )
