"""Checks what `install_routes = no` does to the gateway's own traffic to a site. No IO."""

from collections.abc import Callable, Collection, Iterable, Iterator

from gossipsa.backends.strongswan.vici.sa_listing import AddressRange
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.remedies import FILE_OF_INIT, RESTART_CHARON
from gossipsa.findings import Check, Finding, named, problem, warning
from gossipsa.identifiers import IpAddress

INSTALL_ROUTES = "charon.install_routes"


def check_site_routes(
    charon: CharonFacts,
    *,
    own_addresses: Collection[IpAddress],
    source_for: Callable[[IpAddress], IpAddress | None],
) -> Iterator[Finding]:
    """Find sites that the gateway reaches outside the tunnel when charon installs no routes.

    charon's route to a site selects a source address inside the local traffic selector. Without that route
    the host picks another address, the policy does not match, and the packet leaves unencrypted.

    Args:
        source_for: the source address of the host's packets to a destination; None if it has no route.
    """
    missed: dict[str, None] = {}
    for name, connection in sorted(charon.connections.items()):
        for child_name, child in connection.listed.children.items():
            inside = [each for each in own_addresses if _contains(child.local, each)]
            for remote in child.remote if child.mode == "TUNNEL" else ():
                # A selector for all addresses is narrowed when a peer connects.
                if remote is None or remote.first.is_unspecified:
                    continue
                if any(each.version == remote.first.version for each in inside):
                    source = source_for(remote.first + (remote.first != remote.last))
                    if source is not None and not _contains(child.local, source):
                        missed[f"{name}/{child_name}"] = None
    if not missed:
        return
    file = charon.configuration.origins.get(INSTALL_ROUTES)
    cause = (
        f"{named(missed)}: because of install_routes = no in {file}, this host's own packets to the site get "
        "a source address outside the tunnel and leave unencrypted"
    )
    if file is not None and file.name == FILE_OF_INIT:
        remedy = f"an earlier version of gossipsa wrote that line: delete it, and {RESTART_CHARON}"
        yield problem(Check.CONNECTIONS, cause, remedy)
    else:
        remedy = (
            "remove that setting, or add a route to the site whose `src` is in the local traffic selector"
        )
        yield warning(Check.CONNECTIONS, cause, remedy)


def _contains(ranges: Iterable[AddressRange | None], address: IpAddress) -> bool:
    return any(
        each is not None
        and each.first.version == address.version
        and int(each.first) <= int(address) <= int(each.last)
        for each in ranges
    )
