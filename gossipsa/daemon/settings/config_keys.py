"""Every key of the gateway's configuration file, and the field that holds its value and its description.

The list follows from the declarations in `Configuration`. Errors about unknown keys suggest names from it,
and the settings reference is generated from it.
"""

from typing import NamedTuple, get_args, get_type_hints

from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings
from gossipsa.config_files.setting_checks import key_of_field
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.settings.declaration import Key, declared


class Source(NamedTuple):
    """The field behind a key."""

    owner: type
    field: str


def fields_as_keys(owner: type, *, without: tuple[str, ...] = ()) -> dict[str, Source]:
    """One key for each field of a settings class, in the order of their definition."""
    return {key_of_field(name): Source(owner, name) for name in owner.__annotations__ if name not in without}


def _class_of(source: Source) -> type:
    """The class of a field's value if that is not None."""
    hint = get_type_hints(source.owner, localns={"XfrmSettings": XfrmSettings})[source.field]
    kind: type = next(iter(get_args(hint)), hint)
    return kind


def _keys() -> dict[str, dict[str, Source]]:
    tables: dict[str, dict[str, Source]] = {}
    for attribute, setting in declared(Configuration):
        keys = tables.setdefault(setting.table, {})
        source = Source(Configuration, attribute.partition(".")[0])
        if setting.inner:
            source = Source(_class_of(source), setting.inner)
        if isinstance(setting, Key):
            keys.setdefault(setting.name, source)
            continue
        if setting.chosen_by:
            keys[setting.chosen_by] = source
        keys.update(fields_as_keys(_class_of(source), without=setting.without))
    return tables


KEYS = _keys()
"""By table and key."""
