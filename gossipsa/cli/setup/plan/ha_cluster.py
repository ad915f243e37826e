"""Recognises a gateway whose ha plugin already synchronises with another node. No IO."""

from ipaddress import ip_address

from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.errors import ConfigurationError

_REMOTE = "charon.plugins.ha.remote"
_STOP = (
    "In a maintenance window, stop charon on both nodes, and remove the cluster address and its CLUSTERIP "
    "rules from the hosts and their boot configuration."
)
_WITH_INIT = (
    "  2. Run `gossipsa init` again: on one node with --service-address CLUSTER_ADDRESS, on the other "
    "with --standby-for CLUSTER_ADDRESS. Give each node its own part of each pool with --pool "
    f"NAME=NETWORK.\n  3. {_STOP}\n"
    "  4. Run `gossipsa join` and start charon on both nodes. Clients reconnect once."
)
_WITH_SETUP = (
    f"  2. {_STOP}\n"
    "  3. Run `gossipsa setup --service-address CLUSTER_ADDRESS` on one node, and the command that it prints "
    "on the other. Give each node its own part of each pool with --pool NAME=NETWORK. Clients reconnect once."
)


def refuse_ha_cluster(survey: HostSurvey, command: str = "gossipsa init") -> None:
    """Raise ConfigurationError, with the migration steps, if the ha plugin has a partner on another host.

    Args:
        command: the one that the operator has run.
    """
    partner = survey.settings.get(_REMOTE, "")
    try:
        address = ip_address(partner)
        if address.is_loopback or survey.has_address(address):
            return
    except ValueError:
        if partner in ("", "localhost"):
            return
    raise ConfigurationError(
        f"charon's ha plugin already synchronises with another node, {partner} (set in "
        f"{survey.files.origins[_REMOTE]}). The plugin supports one partner, and gossipsa must be that "
        "partner. Nothing was written. To migrate:\n"
        "  1. On both nodes, delete local, remote, secret, segment_count, monitor, resync, fifo_interface, "
        "autobalance and heartbeat_* from charon.plugins.ha. The running charon is not affected.\n"
        + (_WITH_SETUP if command.startswith("gossipsa setup") else _WITH_INIT)
    )
