"""Prints the command with which other gateways join. Nothing of it is stored."""

import os
import time
from collections.abc import Iterator, Mapping
from ipaddress import ip_network

from gossipsa.backends.strongswan.files.configuration_file import find_file, read_settings
from gossipsa.cli.setup.authority import IDENTITY_LIFE_S, keyring_of
from gossipsa.cli.setup.mesh import examine_mesh
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.group_tables import group_tables
from gossipsa.cli.setup.pools import stored_shared_pools
from gossipsa.cli.setup.secret import Setting, SetupSecret
from gossipsa.cli.setup.strongswan_edits import ATTR
from gossipsa.cli.setup.terminal import say
from gossipsa.config_files.config_table import parse_endpoint, read_toml
from gossipsa.daemon.config import Configuration
from gossipsa.identifiers import IpNetwork
from gossipsa.wire.enrolment_key import make_enrolment_key
from gossipsa.wire.identity import SERIAL_BYTES
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.trust import TrustList

_LIFE_S = 3_600
_GATEWAYS_MAX = 7
_SHARED_TABLES = ("addresses", "verify", "swim", "takeover", "replication", "connections")
_OF_ONE_HOST = (
    "addresses.own",
    "addresses.group",
    "addresses.takes",
    "addresses.interface",
    "verify.addresses",
)


def invite(
    configuration: Configuration,
    authority: SigningKey,
    planned: Mapping[str, IpNetwork] | None = None,
    *,
    pending: Configuration | None = None,
) -> None:
    """Print the command.

    Args:
        planned: pools that this gateway has chosen, and may not have configured yet.
        pending: the configuration that this gateway will have once keepalived has stopped.
    """
    keyring, mesh = keyring_of(configuration), examine_mesh(configuration.file)
    issued_s = issue_time_s(keyring.trust)
    key = make_enrolment_key(
        keyring.trust,
        authority,
        seed=os.urandom(SIGNING_KEY_BYTES),
        serial=os.urandom(SERIAL_BYTES),
        names=["*"],
        gateways_max=_GATEWAYS_MAX,
        issued_s=issued_s,
        closes_s=issued_s + _LIFE_S,
        not_after_s=issued_s + IDENTITY_LIFE_S,
        seeds=[
            configuration.gateway.mesh_endpoint,
            *(parse_endpoint(each.address) for each in mesh.others if each.state == "alive"),
        ],
    )
    pools = {*(configuration.charon.address_pools if configuration.charon else ()), *(planned or {}).values()}
    secret = SetupSecret(
        key=key,
        settings=tuple(_shared_settings(pending or configuration)),
        shared_pools=stored_shared_pools(configuration.file),
        attributes={
            name.removeprefix(ATTR): value
            for name, value in read_settings(own_file(find_file())).items()
            if name.startswith(ATTR)
        },
        gateways={**mesh.pools, keyring.name: tuple(map(str, pools))},
    )
    sudo = "sudo " if "SUDO_USER" in os.environ else ""
    # echo is built into the shell, so no process has the secret among its arguments.
    say(
        "\nRun this on each other gateway, one at a time. It is secret, and valid for one hour:\n",
        f"  echo '{secret.text()}' | {sudo}gossipsa setup --join\n",
    )
    if keyring.own.site:
        say("Add --site and the name of that gateway's site.\n")


def issue_time_s(trust: TrustList) -> int:
    """The date of a new invitation. A revocation closes those that were created up to its own second."""
    return max([int(time.time()), *(each.until_s + 1 for each in trust.revoked_names)])


def _shared_settings(configuration: Configuration) -> Iterator[Setting]:
    addresses = configuration.gateway.addresses
    if takes := dict.fromkeys((*addresses.takes, *map(ip_network, addresses.own))):
        yield "addresses", "takes", list(map(str, takes))
    if groups := configuration.address_backend.group:
        yield "addresses", "group", group_tables(groups)
    if configuration.is_routed and configuration.track.routes:
        # They show that a gateway can announce the addresses. One without them would always look healthy.
        yield "track", "routes", list(map(str, configuration.track.routes))
    written = read_toml(configuration.file)
    for table in _SHARED_TABLES:
        for key, value in written.get(table, {}).items():
            if f"{table}.{key}" not in _OF_ONE_HOST:
                yield table, key, value
