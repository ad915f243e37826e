"""docs/reference/settings.md: every key of the configuration files, with its default."""

import re
import tempfile
from collections.abc import Iterator, Mapping
from operator import attrgetter
from pathlib import Path

from gossipsa.agent.settings import CLIENT_FILE, ClientSettings
from gossipsa.config_files.setting_checks import as_typed, key_of_field
from gossipsa.core.swim.settings import PROFILES, SwimSettings
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.notify.settings import NotifyProgram
from gossipsa.daemon.settings.config_keys import KEYS, Source, fields_as_keys
from gossipsa.daemon.settings.declaration import Table, declared
from tools.reference.docstrings import field_text
from tools.reference.markdown import anchored, link_to, prose, table

_INTRODUCTION = """
The gateway's configuration file is `/etc/gossipsa/gossipsa.toml`. `gossipsa setup` writes it, and the
[common settings](#common-settings) cover most changes. The [advanced settings](#advanced-settings) and those
of the [client agent](#client-agent) follow.
[examples/gossipsa.toml](../../examples/gossipsa.toml) is an annotated sample.

- Only `[gateway] listen` is required. An unknown key is an error.
- Durations are in milliseconds, and their keys end in `_ms`.
- Relative paths start at the directory of the configuration file.
- `gossipsa check` validates the file. A reload applies some changes, and `gossipsa restart` applies all of
  them: see [Operations](../operations.md).
"""
_TABLES = {
    "gateway": "This gateway's mesh address, keys and stored state. Its name, site and zone are not "
    "settings: they are part of its mesh identity.",
    "mesh": "How this gateway finds the other gateways, and which ones it trusts. Use the same values on all "
    "gateways.",
    "ike": "How gossipsa works with strongSwan on this gateway. Several values must match charon's own "
    "settings: see [strongSwan](../strongswan.md).",
    "addresses": "[Service addresses](../service-addresses.md): floating IPs that fail over together with "
    "their clients. There are none by default.",
    "kernel": "The SAs, policies and [routes](../client-routes.md) that gossipsa installs.",
    "replication": "How many copies of each client's state are kept, and on which gateways.",
    "takeover": "The timing of failover, planned moves and failback.",
    "connections": "[Connections](../client-routes.md#firewall-and-nat-state): connection tracking and NAT "
    "entries that follow their clients.",
    "verify": "[Failover drills](../monitoring.md#failover-drills): test traffic through each standby. No "
    "drill is scheduled until there are targets. A reload applies all of these settings.",
    "drift": "Intended [differences between gateways](../monitoring.md#are-the-gateways-in-step).",
    "radius": "[RADIUS](../strongswan.md#radius): accounting and Session-Timeout for clients that have "
    "moved.",
    "track": "[Health tracking](../service-addresses.md#health-tracking): checks whose failure moves this "
    "gateway's clients to a healthier gateway. There are none by default. A reload applies all of these "
    "settings.",
    "notify": "[Programs](applications.md#notify-programs) that run when a service "
    "address moves. Write one `[[notify]]`, with double brackets, for each. A reload applies them.",
    "swim": "Failure detection and gossip, which use the [SWIM protocol](../internals/membership.md). Choose "
    "a `profile`. The other settings override single values of that profile, and are rarely needed.",
    "admin": "The [admin socket](json.md#admin-socket).",
    "metrics": "The HTTP endpoint for [metrics](metrics.md).",
    "log": "Where and how [events](events.md) are logged, and how long sessions are kept.",
}
COMMON = {
    "gateway": ("listen", "advertise", "capacity", "drain_on_stop_ms"),
    "mesh": ("seeds",),
    "ike": ("addresses", "public_addresses", "address_pools"),
    "addresses": ("own", "takes", "by", "interface", "command", "linked"),
    "kernel": ("announce_own_clients",),
    "replication": ("replicas",),
    "connections": ("replicate",),
    "takeover": ("return_after_ms",),
    "track": ("interfaces", "routes", "ping", "tcp", "command"),
    "verify": ("targets", "interval_ms"),
    "notify": ("command", "on", "address", "user"),
    "swim": ("profile",),
    "metrics": ("listen",),
    "log": ("level", "format", "events_file", "session_days"),
}
"""The settings that describe a deployment. All others, including new ones, are advanced."""
_SPECIAL_DEFAULTS = {
    "gateway.listen": "required",
    "gateway.advertise": "same as `listen`",
    "ike.daemon": '`"strongswan"`',
    "ike.addresses": "detected",
    "ike.public_addresses": "detected",
    "kernel.backend": '`"xfrm"`',
    "notify.command": "required",
    "swim.profile": '`"lan"`',
    "takeover.rekey_after_takeover": "not set",
}
"""For keys whose field does not hold the value as it is typed."""
_SMALLEST_FILE = '[gateway]\nlisten = "192.0.2.10:7946"\n[ike]\naddresses = ["192.0.2.10"]\n'
_HEADINGS = ("Setting", "Default", "Description")


def settings_page() -> Iterator[str]:
    """The blocks of the page."""
    yield "# Settings"
    yield _INTRODUCTION
    yield "Tables: " + ", ".join(link_to(f"`[{name}]`") for name in KEYS)
    defaults = _defaults()
    yield "## Common settings"
    for name, common in COMMON.items():
        yield f"### `[{name}]`"
        yield _TABLES[name]
        yield table(_HEADINGS, (_row(name, key, KEYS[name][key], defaults) for key in common))
    yield "## Advanced settings"
    yield "Change these only when the manual or `gossipsa doctor` advises it."
    for name, keys in KEYS.items():
        if advanced := [key for key in keys if key not in COMMON.get(name, ())]:
            yield f"### `[{name}]`"
            yield f"Advanced. See also the [common settings](#{name})." if name in COMMON else _TABLES[name]
            yield table(_HEADINGS, (_row(name, key, keys[key], defaults) for key in advanced))
    yield "## Client agent"
    yield (
        f"The [client agent](../../examples/networks/client-agent.md) reads `{CLIENT_FILE}` if that file "
        "exists. The file has no tables. Most clients need none of these settings."
    )
    keys = fields_as_keys(ClientSettings)
    yield table(_HEADINGS, (_row("client", key, source, defaults) for key, source in keys.items()))


def _defaults() -> dict[type, object]:
    """The settings that result from a file that sets nothing optional, by class."""
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "gossipsa.toml")
        file.write_text(_SMALLEST_FILE)
        loaded = load_configuration(file)
    tables = (attrgetter(path)(loaded) for path, setting in declared(loaded) if isinstance(setting, Table))
    return {type(part): part for part in (loaded, loaded.gateway, *tables, NotifyProgram(), ClientSettings())}


def _row(name: str, key: str, source: Source, defaults: Mapping[type, object]) -> tuple[str, ...]:
    if f"{name}.{key}" in _SPECIAL_DEFAULTS:
        default = _SPECIAL_DEFAULTS[f"{name}.{key}"]
    elif source.owner is SwimSettings:
        by_profile = {profile: _value(values, source.field) for profile, values in PROFILES.items()}
        default = "<br>".join(f"{profile}:&nbsp;{value}" for profile, value in by_profile.items())
        if len(set(by_profile.values())) == 1:
            default = by_profile["lan"]
    else:
        default = _value(defaults[source.owner], source.field)
    # Docstrings name other settings by their fields, whose units differ from those in the file.
    text = re.sub(r"\b[a-z_]+_n?s\b", lambda word: key_of_field(word[0]), field_text(*source))
    return anchored(key, f"{name}-{key}"), default, prose(text)


def _value(settings: object, field: str) -> str:
    value = getattr(settings, field)
    if value is None:
        return "not set"
    if isinstance(value, bool):
        return f"`{str(value).lower()}`"
    if isinstance(value, int | float | tuple) and not hasattr(value, "port"):
        return f"`{as_typed(field, value)}`"
    return "`{}`" if value == {} else f'`"{value}"`'
