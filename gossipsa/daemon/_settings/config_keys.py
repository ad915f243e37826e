"""Every key of the gateway's configuration file, and the field that holds its value and its description.

Errors about unknown keys suggest names from this list, and the settings reference is generated from it.
"""

from __future__ import annotations

from typing import NamedTuple

from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.settings import (
    AddressSettings,
    GatewaySettings,
    ReplicationSettings,
    TakeoverSettings,
)
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.daemon._features.connections.settings import ConnectionSettings
from gossipsa.daemon._features.radius.settings import RadiusSettings
from gossipsa.daemon._features.tracking.settings import TrackSettings
from gossipsa.daemon._features.verify.settings import VerifySettings
from gossipsa.daemon.config import Configuration, LogConfiguration
from gossipsa.setting_checks import key_of_field


class Source(NamedTuple):
    """The field behind a key."""

    owner: type
    field: str


def fields_as_keys(owner: type, *, without: tuple[str, ...] = ()) -> dict[str, Source]:
    """One key for each field of a settings class, in the order of their definition."""
    return {key_of_field(name): Source(owner, name) for name in owner.__annotations__ if name not in without}


KEYS: dict[str, dict[str, Source]] = {
    "gateway": {
        "listen": Source(Configuration, "listen"),
        "advertise": Source(GatewaySettings, "mesh_endpoint"),
        "private_key_file": Source(Configuration, "private_key_file"),
        "identity_file": Source(Configuration, "identity_file"),
        "state_directory": Source(Configuration, "state_directory"),
        "capacity": Source(GatewaySettings, "capacity"),
        "leave_on_stop": Source(Configuration, "leave_on_stop"),
        "drain_on_stop_ms": Source(Configuration, "drain_on_stop_s"),
    },
    "mesh": {
        "seeds": Source(GatewaySettings, "seeds"),
        "trust_file": Source(Configuration, "trust_file"),
    },
    "ike": {
        "daemon": Source(Configuration, "charon"),
        "addresses": Source(GatewaySettings, "ike_addresses"),
        "public_addresses": Source(Configuration, "public_ike_addresses"),
        "port": Source(GatewaySettings, "ike_port"),
        "probe_port": Source(Configuration, "ike_probe_port"),
        **fields_as_keys(CharonSettings),
    },
    "addresses": {**fields_as_keys(AddressSettings), **fields_as_keys(AddressBackendSettings)},
    "kernel": {
        "backend": Source(Configuration, "xfrm"),
        "counters_interval_ms": Source(Configuration, "counters_interval_s"),
        **fields_as_keys(XfrmSettings, without=("ike_port", "ike_nat_port")),
    },
    "replication": fields_as_keys(ReplicationSettings),
    "connections": fields_as_keys(ConnectionSettings),
    "takeover": fields_as_keys(TakeoverSettings),
    "track": fields_as_keys(TrackSettings),
    "verify": fields_as_keys(VerifySettings),
    "radius": fields_as_keys(RadiusSettings),
    "swim": {"profile": Source(GatewaySettings, "swim"), **fields_as_keys(SwimSettings)},
    "admin": {"socket": Source(Configuration, "admin_socket")},
    "metrics": {"listen": Source(Configuration, "metrics_listen")},
    "log": fields_as_keys(LogConfiguration),
}
"""By table and key."""
