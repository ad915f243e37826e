"""Checks that keepalived does not move an address that clients or gossipsa use. No IO."""

from collections.abc import Collection, Iterator

from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.keepalived import Keepalived, is_moved
from gossipsa.daemon.doctor.remedies import RUN_INIT
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Outcome, named, not_checked, problem, warning
from gossipsa.identifiers import IpAddress


def check_keepalived(
    keepalived: Keepalived, configuration: Configuration, *, used_by_clients: Collection[IpAddress]
) -> Iterator[Outcome]:
    """Check the virtual addresses of a keepalived that is running or starts at boot.

    Args:
        used_by_clients: the local addresses of charon's IKE_SAs and connections.
    """
    if not keepalived.is_in_use:
        return
    if keepalived.unreadable:
        reason = f"cannot read keepalived's {named(map(str, keepalived.unreadable))}"
        yield not_checked(Check.ADDRESSES, reason=reason, remedy="run the command as root")
    gateway = configuration.gateway
    own = {configuration.listen.address, *gateway.local_ike_addresses}
    others = []
    for address in (each.address for each in keepalived.addresses):
        if is_moved(address, configuration):
            yield problem(
                Check.ADDRESSES,
                f"both gossipsa and keepalived manage {address}, so two hosts can hold it at once",
                "run `systemctl disable --now keepalived`, or remove the address from keepalived.conf: first "
                "on each BACKUP, then on the MASTER",
                code=Code.SECOND_MANAGER,
                about=(str(address),),
            )
        elif address in own:
            yield problem(
                Check.ADDRESSES,
                f"keepalived manages {address}, which gossipsa.toml uses as this gateway's own address",
                f"{RUN_INIT} with `--listen ADDRESS`, an address that stays on this host",
                code=Code.KEEPALIVED_ADDRESS,
                about=(str(address),),
            )
        elif address in used_by_clients:
            yield problem(
                Check.ADDRESSES,
                f"keepalived manages {address}, which clients connect to: it moves the address without "
                "the clients' SAs",
                f"make it a service address: {RUN_INIT} to retire keepalived",
                code=Code.KEEPALIVED_ADDRESS,
                about=(str(address),),
            )
        else:
            others.append(str(address))
    if others:
        yield warning(
            Check.ADDRESSES,
            f"keepalived manages {named(others)}, and moves it independently of the clients",
            f"if clients connect to it or their traffic is routed to it, {RUN_INIT} to hand it to gossipsa",
            code=Code.KEEPALIVED_ADDRESS,
            about=tuple(others),
        )
