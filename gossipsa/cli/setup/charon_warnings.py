"""What the operator should know about strongSwan before agreeing to a restart of charon."""

import re
from collections.abc import Iterator
from pathlib import Path

from gossipsa.backends.strongswan.files.charon_configuration import ConfiguredConnection
from gossipsa.backends.strongswan.files.configuration_file import is_enabled
from gossipsa.backends.strongswan.importing.suitability import plugin_obstacle
from gossipsa.cli.setup.plan.plan import read_if_present
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.findings import named

_OLD_ALGORITHMS = re.compile("3des|camellia|md5")


def failover_warnings(survey: HostSurvey) -> Iterator[str]:
    """Why clients could not fail over to this host."""
    charon, connections = survey.charon, survey.files.connections
    if charon is not None and (obstacle := plugin_obstacle({*charon.plugins, "ha"})):
        yield f"no client can fail over ({obstacle})."
    if not connections and not (charon and charon.connections):
        yield "strongSwan has no connection here. Copy the other gateways' connections, keys and users first."
    if any(pool.networks[0].version == 4 for pool in survey.pools if pool.networks) and _forwarding() == "0":
        yield "clients would have no traffic here: set net.ipv4.ip_forward = 1, also for its next boot."
    obstacles = {name: list(_obstacles(survey, each)) for name, each in connections.items()}
    for obstacle in dict.fromkeys(each for some in obstacles.values() for each in some):
        names = [name for name, some in obstacles.items() if obstacle in some]
        subject = "no connection can" if all(obstacles.values()) else "some connections cannot"
        yield f"{subject} fail over, because of {obstacle}: {named(names)}. Their clients must reconnect."
    proposals = {
        name: _ike_proposals(survey, each) for name, each in connections.items() if not obstacles[name]
    }
    if names := [name for name, some in proposals.items() if _OLD_ALGORITHMS.search(some[0])]:
        yield (
            "clients that choose 3DES, Camellia or MD5 for IKE cannot fail over. "
            f"The first proposal offers them in: {named(names)}."
        )
    names = [name for name, some in proposals.items() if re.search(r"-ke\d_", ",".join(some))]
    if names and charon is not None and charon.version.startswith(("5.", "6.0.0")):
        yield f"additional key exchanges fail over only with strongSwan 6.0.1 or later: {named(names)}."


def restart_warnings(survey: HostSurvey) -> Iterator[str]:
    """What only the running charon has."""
    if survey.charon is not None and (names := survey.charon.unexplained_connections):
        yield (
            f"charon loses these connections when it restarts, because its files do not define them: "
            f"{named(names)}. Add them to the files first, or load them again afterwards."
        )


def _obstacles(survey: HostSurvey, connection: ConfiguredConnection) -> Iterator[str]:
    """The unprotected features of docs/limits.md that a connection uses."""
    if all(map(_needs_old_algorithm, _ike_proposals(survey, connection))):
        yield "3DES, Camellia or MD5 for IKE"
    if connection.conn is not None:
        settings = connection.conn.settings
        found = {
            "IKEv1": settings.get("keyexchange") == "ikev1",
            "IPComp": is_enabled(settings.get("compress"), default=False),
            "AH": bool(settings.get("ah")),
        }
    else:
        values, path = survey.files.swanctl.values, ("connections", connection.name)

        def of_children(key: str) -> list[str]:
            return [values.get((*path, "children", each, key), "") for each in connection.children]

        without_script = [
            (*path, "children", name) for name, each in connection.children.items() if not each.updown
        ]
        interfaces = (
            values.get((*each, f"if_id_{direction}"), "")
            for each in (path, *without_script)
            for direction in ("in", "out")
        )
        found = {
            "IKEv1": values.get((*path, "version")) == "1",
            "IPComp": any(is_enabled(each, default=False) for each in of_children("ipcomp")),
            "AH": any(of_children("ah_proposals")),
            "IP-TFS": "iptfs" in of_children("mode"),
            "per-CPU SAs": any(
                it == "encap" or is_enabled(it, default=False) for it in of_children("per_cpu_sas")
            ),
            "security labels": any(of_children("label")),
            "hw_offload = packet": "packet" in of_children("hw_offload"),
            "if_id = %unique": any(each.startswith("%unique") for each in interfaces),
        }
    yield from (feature for feature, is_used in found.items() if is_used)


def _ike_proposals(survey: HostSurvey, connection: ConfiguredConnection) -> list[str]:
    if connection.conn is None:
        text = survey.files.swanctl.values.get(("connections", connection.name, "proposals"), "")
    else:
        text = connection.conn.settings.get("ike", "")
        text += "" if text.endswith("!") else ",default"
    return text.lower().split(",")


def _needs_old_algorithm(proposal: str) -> bool:
    has_old_cipher = re.search("3des|camellia", proposal) and not re.search(r"aes(\d|\b)|chacha", proposal)
    return bool(has_old_cipher or ("md5" in proposal and not re.search("sha|xcbc|cmac", proposal)))


def _forwarding() -> str:
    return (read_if_present(Path("/proc/sys/net/ipv4/ip_forward")) or "").strip()
