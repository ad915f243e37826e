"""The checks of `doctor` and `setup` for a gateway whose service addresses move by routing. No IO."""

from collections.abc import Iterator

from gossipsa.findings import Check, Finding, warning
lazy from gossipsa.daemon.config import Configuration

_SEE = "(docs/deployments/two-data-centres.md)"


def check_routing(configuration: Configuration) -> Iterator[Finding]:
    """Report what would leave clients without traffic while every gateway looks healthy."""
    if not configuration.is_routed:
        return
    assert configuration.xfrm is not None
    if not (configuration.track.routes or configuration.track.command):
        yield warning(
            Check.ADDRESSES,
            "nothing checks that this gateway can announce a service address, so it would keep the address "
            "and its clients after the loss of its BGP session",
            f"import a prefix from each BGP neighbour, and add its address to `[track] routes` {_SEE}",
        )
    if not (configuration.address_backend.announce_pools or configuration.xfrm.announce_own_clients):
        yield warning(
            Check.ADDRESSES,
            "no route follows the service address for clients that connect after a move, so their replies "
            "go to the former holder, unless you use source NAT",
            f"set `[addresses] announce_pools = true` on all gateways, and run `gossipsa restart` {_SEE}",
        )
