"""Which settings differ between two configurations, by the names that they have in the file."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Iterator

import msgspec

from gossipsa.config_table import key_of_field, settings_fields
from gossipsa.daemon.config import Configuration
from gossipsa.identifiers import Endpoint

_PLACES = {
    "gateway.mesh_endpoint": "gateway.advertise",
    "gateway.seeds": "mesh.seeds",
    "seed_names": "mesh.seeds",
    "gateway.ike_addresses": "ike.addresses",
    "gateway.translated_ike_addresses": "ike.addresses",
    "public_ike_addresses": "ike.public_addresses",
    "gateway.ike_port": "ike.port",
    "gateway.swim": "swim",
    "gateway.replication": "replication",
    "gateway.takeover": "takeover",
    "listen": "gateway.listen",
    "private_key_file": "gateway.private_key_file",
    "identity_file": "gateway.identity_file",
    "trust_file": "mesh.trust_file",
    "state_directory": "gateway.state_directory",
    "leave_on_stop": "gateway.leave_on_stop",
    "drain_on_stop_s": "gateway.drain_on_stop_ms",
    "charon": "ike",
    "xfrm": "kernel",
    "finds_ike_addresses": "ike.addresses",
    "ike_probe_port": "ike.probe_port",
    "counters_interval_s": "kernel.counters_interval_ms",
    "gateway.addresses": "addresses",
    "address_means": "addresses",
    "admin_socket": "admin.socket",
    "metrics_listen": "metrics.listen",
}
"""The key in the file of each field whose name differs from it."""
_CHOICES = {"ike": "ike.daemon", "kernel": "kernel.backend"}
_NAMED_MAX = 4
"""How many changed keys of one table are named. A changed profile changes many."""


def changed_settings(before: Configuration, after: Configuration) -> tuple[str, ...]:
    """Dotted keys whose values differ, or the name of a table if many in it do."""
    tables: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for key in _differences("", before, after):
        tables[key.partition(".")[0]][key] = None
    return tuple(
        name
        for table, keys in tables.items()
        for name in (keys if len(keys) <= _NAMED_MAX else (f"[{table}]",))
    )


def _differences(path: str, before: object, after: object) -> Iterator[str]:
    if before == after:
        return
    if type(before) is type(after) and (names := _fields(before)):
        for name in sorted(names):
            inner = f"{path}.{name}" if path else name
            yield from _differences(_PLACES.get(inner, inner), getattr(before, name), getattr(after, name))
        return
    yield key_of_field(_CHOICES.get(path, path))


def _fields(value: object) -> frozenset[str]:
    is_settings = dataclasses.is_dataclass(value) or isinstance(value, msgspec.Struct)
    if isinstance(value, Endpoint):
        return frozenset()
    # The path of the configuration file is not a setting.
    return settings_fields(value) - {"file"} if is_settings else frozenset()
