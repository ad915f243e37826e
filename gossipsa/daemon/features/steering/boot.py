"""Loads the steering rules without the daemon."""

from pathlib import Path

from gossipsa.backends.netlink.addresses import list_addresses_blocking
from gossipsa.backends.programs import load_nftables
from gossipsa.backends.steering.rules import Steering, rules_text
from gossipsa.config_files.config_table import ConfigTable, read_toml
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.features.steering.settings import behind_public
from gossipsa.errors import GossipsaError


def steering_of(configuration: Configuration) -> Steering:
    assert configuration.public_address is not None
    return Steering(configuration.public_address, behind_public(configuration.gateway.addresses))


async def steer_after_boot(config: Path) -> None:
    """Do nothing without a public address. Raises GossipsaError."""
    if "public" in ConfigTable(read_toml(config), file=config).take_table("addresses"):
        steering = steering_of(load_configuration(config))
        lan = [
            each.network
            for each in list_addresses_blocking(timeout_s=5)
            if steering.addresses[0] in each.network
        ]
        if problem := await load_nftables(rules_text(steering, lan)):
            raise GossipsaError(f"cannot steer packets for {steering.public}: {problem}")
