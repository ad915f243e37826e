"""Which settings differ between two configurations, by the names that they have in the file."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from operator import attrgetter, itemgetter

from gossipsa.config_files.config_table import settings_fields
from gossipsa.config_files.setting_checks import key_of_field
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.settings.declaration import Key, Table, declared

_NAMED_MAX = 4
"""How many changed keys of one table are named. A changed profile changes many."""


def changed_settings(before: Configuration, after: Configuration) -> tuple[str, ...]:
    """Dotted keys whose values differ, or the name of a table if many in it do."""
    tables: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for attribute, setting in sorted(declared(Configuration), key=itemgetter(0)):
        value_in = attrgetter(attribute)
        if isinstance(setting, Table) and setting.repeated:
            if value_in(before) != value_in(after):
                tables[setting.table][f"[[{setting.table}]]"] = None
            continue
        for key in _differences(setting, value_in(before), value_in(after)):
            tables[setting.table][f"{setting.table}.{key}"] = None
    return tuple(
        name
        for table, keys in tables.items()
        for name in (keys if len(keys) <= _NAMED_MAX else (f"[{table}]",))
    )


def _differences(setting: Key | Table, before: object, after: object) -> Iterator[str]:
    if before == after:
        return
    if isinstance(setting, Key):
        yield setting.name
    elif before is None or after is None:
        yield setting.chosen_by
    else:
        for name in sorted(settings_fields(before).difference(setting.without)):
            if getattr(before, name) != getattr(after, name):
                yield key_of_field(name)
