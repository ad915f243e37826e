"""Proposes `[track]` checks for the links and routers that a host has."""

from collections.abc import Iterator

from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.plan.toml_edit import toml_text
from gossipsa.daemon.config import Configuration
from gossipsa.identifiers import IpAddress

_LOCAL_PREFIXES = ("docker", "br-", "virbr", "lxcbr", "podman", "dummy", "gossipsa")
"""Interfaces that lead only to this host's own containers, guests or addresses."""
_PROPOSED_MAX = 4


def routed_links(survey: HostSurvey, mesh: IpAddress) -> list[str]:
    """The links that a new configuration tracks: those with a router, other than the link of the mesh."""
    routed = {name for _, name in survey.routers}
    return [name for name in _other_links(survey, (mesh,)) if name in routed][:_PROPOSED_MAX]


def _other_links(survey: HostSurvey, mesh: tuple[IpAddress, ...]) -> list[str]:
    # Without the link that carries the mesh, a gateway is declared dead anyway.
    excluded = {"lo", *(each.interface for each in survey.addresses if each.address in mesh)}
    names = dict.fromkeys(
        each.interface for each in survey.addresses if not survey.keepalived.manages(each.address)
    )
    return [name for name in names if name not in excluded and not name.startswith(_LOCAL_PREFIXES)]


def proposal(survey: HostSurvey, configuration: Configuration) -> Iterator[str]:
    """The lines to add, unless checks are configured. Only the operator knows which links clients need."""
    if configuration.track.has_any:
        return
    mesh = (configuration.listen.address, configuration.gateway.mesh_endpoint.address)
    interfaces = _other_links(survey, mesh)[:_PROPOSED_MAX]
    if not interfaces:
        return
    routers = [str(address) for address, name in survey.routers if name in interfaces][:_PROPOSED_MAX]
    yield "\n".join(
        [
            f"to move clients to a standby when this gateway loses a link, add this to {configuration.file}:",
            "[track]",
            f"interfaces = {toml_text(interfaces)}",
            *([f"ping = {toml_text(routers)}"] if routers else []),
            "Keep only what clients depend on, and give all gateways the same checks. "
            "See docs/service-addresses.md.",
        ]
    )
