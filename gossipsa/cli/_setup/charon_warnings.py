"""What the operator should know about strongSwan before agreeing to a restart of charon."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gossipsa.backends.strongswan._files.charon_configuration import ConfiguredConnection
from gossipsa.backends.strongswan._files.configuration_file import is_enabled
from gossipsa.backends.strongswan._importing.suitability import plugin_obstacle
from gossipsa.cli.host_setup.plan import read_if_present
from gossipsa.cli.host_setup.survey import HostSurvey
from gossipsa.examination import named


def failover_warnings(survey: HostSurvey) -> Iterator[str]:
    """Why clients could not fail over to this host."""
    charon, connections = survey.charon, survey.files.connections
    if charon is not None and (obstacle := plugin_obstacle({*charon.plugins, "ha"})):
        yield f"no client can fail over ({obstacle})."
    if not connections and not (charon and charon.connections):
        yield "strongSwan has no connection here. Copy the other gateways' connections, keys and users first."
    if any(pool.networks[0].version == 4 for pool in survey.pools if pool.networks) and _forwarding() == "0":
        yield "clients would have no traffic here: set net.ipv4.ip_forward = 1, also for its next boot."
    obstacles = {name: _obstacle(survey, each) for name, each in connections.items()}
    for obstacle in dict.fromkeys(filter(None, obstacles.values())):
        names = [name for name, each in obstacles.items() if each == obstacle]
        subject = "no connection can" if all(obstacles.values()) else "some connections cannot"
        yield f"{subject} fail over, because of {obstacle}: {named(names)}. Their clients must reconnect."


def restart_warnings(survey: HostSurvey) -> Iterator[str]:
    """What only the running charon has."""
    if survey.charon is not None and (names := survey.charon.unexplained_connections):
        yield (
            f"charon loses these connections when it restarts, because its files do not define them: "
            f"{named(names)}. Add them to the files first, or load them again afterwards."
        )


def _obstacle(survey: HostSurvey, connection: ConfiguredConnection) -> str:
    if connection.conn is not None:
        settings = connection.conn.settings
        is_ikev1, compression = settings.get("keyexchange") == "ikev1", [settings.get("compress", "no")]
    else:
        values, path = survey.files.swanctl.values, ("connections", connection.name)
        is_ikev1 = values.get((*path, "version")) == "1"
        compression = [values.get((*path, "children", each, "ipcomp"), "no") for each in connection.children]
    if is_ikev1:
        return "IKEv1"
    return "IPComp" if any(is_enabled(each, default=False) for each in compression) else ""


def _forwarding() -> str:
    return (read_if_present(Path("/proc/sys/net/ipv4/ip_forward")) or "").strip()
