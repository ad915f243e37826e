"""What a public address cannot serve on this host. `doctor` reports it, and `setup` refuses it."""

from collections.abc import Iterator

from gossipsa.backends.netlink.addresses import list_addresses_blocking
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.features.initiation.tunnels import tunnels_of
from gossipsa.daemon.features.steering.settings import behind_public
from gossipsa.findings import Check, Finding, named, problem


def check_steering(configuration: Configuration, charon: CharonFacts | None) -> Iterator[Finding]:
    """Blocks, and raises KernelError."""
    if (public := configuration.public_address) is None:
        return
    addresses, host = behind_public(configuration.gateway.addresses), list_addresses_blocking(timeout_s=5)
    if any(each.address == public for each in host):
        cause = f"the public address {public} is on an interface of this host"
        yield problem(Check.ADDRESSES, cause, "remove it there: no gateway may have it")
    if not any(all(address in each.network for address in addresses) for each in host):
        cause = f"the service addresses behind {public} are not in one subnet of this host"
        yield problem(Check.ADDRESSES, cause, "choose them all from the LAN that the gateways share")
    if charon is None:
        return
    loaded = {name: each.listed for name, each in charon.connections.items()}
    if bound := [name for name, each in loaded.items() if public in each.local_addresses]:
        cause = f"{named(bound)}: local_addrs has the public address {public}, which charon never sees"
        remedy = "write one connection and pool for each service address instead"
        yield problem(Check.CONNECTIONS, cause, remedy)
    tunnels = tunnels_of(charon.configuration, loaded)
    if started := [each.connection for each in tunnels if each.address in addresses]:
        cause = (
            f"{named(started)}: charon initiates from a service address, but peers must initiate to {public}"
        )
        yield problem(Check.CONNECTIONS, cause, "let the peer initiate, or use the gateway's own address")
