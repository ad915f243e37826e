"""Refuses a public address that would cut clients off, and tells the operator the router's route."""

from collections.abc import Iterator
from contextlib import suppress

import trio

from gossipsa.cli.setup.mesh import Mesh
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor.charon_facts import addresses_with_clients
from gossipsa.daemon.features.steering.checks import check_steering
from gossipsa.daemon.features.steering.settings import behind_public
from gossipsa.errors import ConfigurationError


def require_steerable(survey: HostSurvey, mesh: Mesh, planned: Configuration) -> None:
    """Raises GossipsaError if this host cannot serve the planned public address."""
    for each in check_steering(planned, survey.charon):
        raise ConfigurationError(f"{each.cause}; {each.remedy}. Nothing was changed")
    before = None
    with suppress(ConfigurationError):
        before = load_configuration(planned.file).public_address
    if planned.public_address not in (None, before):
        used = set(trio.run(addresses_with_clients, survey.charon.vici_path) if survey.charon else ())
        for status, group in mesh.used_groups():
            if status.steering is None or status.steering.public != str(planned.public_address):
                used.update(group)
        for address in used.intersection(behind_public(planned.gateway.addresses)):
            raise ConfigurationError(
                f"clients are connected to {address}, but replies would come from {planned.public_address}. "
                "Nothing was changed. Disconnect them, and point them to the public address"
            )


def route_advice(configuration: Configuration) -> Iterator[str]:
    if (public := configuration.public_address) is not None:
        next_hops = (f"nexthop via {each}" for each in behind_public(configuration.gateway.addresses))
        yield f"\nClients connect to {public}. Once all gateways are set up, the router needs this route:"
        yield f"  ip route add {public}/32 {' '.join(next_hops)}"
