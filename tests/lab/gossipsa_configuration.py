"""Configuration of the daemons under test: identities, and one file a gateway, as operators write them."""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from gossipsa.cli.demo.mesh_authority import MeshAuthority
from tests.lab import topology
from tests.lab.floating_ips import COMMAND_TIMEOUT_MS, FloatingIps

MESH_PORT = 7946
SEGMENT_COUNT = 16
_SEEDS = 3


def write_configurations(
    scratch: Path,
    *,
    takeover: Mapping[str, int],
    has_ha_pools: bool = False,
    versions: Sequence[int] = (4,),
    service: str | None = None,
    floating_ips: FloatingIps | None = None,
) -> dict[str, Path]:
    """Write key, identity and configuration of every gateway; return the files by the gateway's name.

    Beside them is `trust_without` each gateway.

    Args:
        takeover: settings of that table that are not to have their defaults.
        has_ha_pools: charons lease virtual addresses from pools of the plugin ha.
        versions: IP versions of the gateways' addresses. The mesh uses the first.
        service: how service addresses move, if there are any.
        floating_ips: what moves them, if that is by a command.
    """
    authority = MeshAuthority("lab", os.urandom)
    authority.write_trust(scratch / "gossipsa-trust")
    written = {}
    for gateway in topology.GATEWAYS:
        directory = scratch / f"gossipsa-{gateway.name}"
        directory.mkdir()
        authority.enrol(
            gateway.name,
            site=f"site-{gateway.name}",
            zone="",
            key_file=directory / "private.key",
            identity_file=directory / "identity",
        )
        written[gateway.name] = directory / "gossipsa.toml"
        settings = "".join(f"{key} = {json.dumps(value)}\n" for key, value in takeover.items())
        pools = f'"{gateway.pool}"' if has_ha_pools else ""
        configuration = _configuration(gateway, scratch, directory, pools=pools, versions=versions)
        if service is not None:
            configuration += _service_addresses(gateway, service, versions=versions)
        if floating_ips is not None:
            configuration += f"command = {json.dumps(floating_ips.command(gateway))}\n"
            configuration += f"command_timeout_ms = {COMMAND_TIMEOUT_MS}\n"
        written[gateway.name].write_text(f"{configuration}\n[takeover]\n{settings}")
    for name in written:
        authority.write_trust_without(name, trust_without(name, scratch))
    return written


def trust_without(name: str, scratch: Path) -> Path:
    """The trust list that expels a gateway."""
    return scratch / f"gossipsa-trust-without-{name}"


def _service_addresses(gateway: topology.Gateway, by: str, *, versions: Sequence[int]) -> str:
    own = ", ".join(f'"{gateway.service(version)}"' for version in versions)
    takes = ", ".join(f'"{topology.SERVICE_NETWORKS[version]}"' for version in versions)
    return f"""
[addresses]
own = [{own}]
takes = [{takes}]
by = "{by}"
"""


def _mesh_endpoint(gateway: topology.Gateway, version: int) -> str:
    address = gateway.outside(version)
    return f"{address}:{MESH_PORT}" if version == 4 else f"[{address}]:{MESH_PORT}"


def _configuration(
    gateway: topology.Gateway, scratch: Path, directory: Path, *, pools: str, versions: Sequence[int]
) -> str:
    seeds = ", ".join(f'"{_mesh_endpoint(seed, versions[0])}"' for seed in topology.GATEWAYS[:_SEEDS])
    addresses = ", ".join(f'"{gateway.outside(version)}"' for version in versions)
    return f"""
[gateway]
listen = "{_mesh_endpoint(gateway, versions[0])}"
private_key_file = "{directory}/private.key"
identity_file = "{directory}/identity"
state_directory = "{directory}/state"

[mesh]
trust_file = "{scratch}/gossipsa-trust"
seeds = [{seeds}]

[ike]
daemon = "strongswan"
addresses = [{addresses}]
vici_path = "{scratch}/charon-{gateway.name}/run/charon.vici"
segment_count = {SEGMENT_COUNT}
address_pools = [{pools}]

[kernel]
backend = "xfrm"

[admin]
socket = "{directory}/admin.sock"

[log]
format = "json"
"""
