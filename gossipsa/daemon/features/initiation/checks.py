"""The `doctor` check of tunnels that the gateway initiates. No IO."""

from collections.abc import Iterator

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.vici.sa_listing import Connections
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.initiation.tunnels import tunnels_of
from gossipsa.findings import Check, Finding, named, warning


def check_initiation(
    files: CharonConfiguration, loaded: Connections, service: AddressSettings
) -> Iterator[Finding]:
    """Warn of tunnels that charon starts even while another gateway serves them."""
    unmanaged = [
        each.connection
        for each in tunnels_of(files, loaded)
        if each.started and not (each.address and service.can_hold(each.address))
    ]
    if unmanaged:
        yield warning(
            Check.CONNECTIONS,
            f"{named(unmanaged)}: start_action = start (auto=start) without a service address, so charon "
            "connects even while another gateway serves the tunnel",
            "put a service address first in local_addrs (left), or use start_action = trap (auto=route)",
        )
