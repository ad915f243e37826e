"""Advises how to replace keepalived's virtual addresses with service addresses. No IO."""

from collections.abc import Iterator

from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.keepalived import is_moved
from gossipsa.identifiers import IpAddress


def proposal(survey: HostSurvey, configuration: Configuration, command: str) -> Iterator[str]:
    """A warning with the exact options, if keepalived has addresses that gossipsa would not move.

    Args:
        command: the start of the command to propose.
    """
    managed = [each.address for each in survey.keepalived.addresses]
    others = [address for address in managed if not is_moved(address, configuration)]
    if not others:
        return
    serving = [address for address in managed if configuration.gateway.addresses.can_hold(address)]
    if serving:
        if survey.keepalived.is_in_use:
            yield (
                f"keepalived also manages {_listed(others)}, which no gateway will have once keepalived is "
                "stopped. To move them with the service address, run on each gateway:\n"
                f"  {command} {_linking(serving[0], others)}"
            )
        return
    services = used_by_clients(survey)
    linked = _linking(services[0], [address for address in others if address not in services])
    home, standby = (
        " ".join([command, *(f"{option} {address}" for address in services), linked]).strip()
        for option in ("--service-address", "--standby-for")
    )
    is_master = any(map(survey.has_address, services))
    yield (
        f"keepalived manages {_listed(others)}, so gossipsa does not use that as this gateway's own address. "
        "Clients that connect to it are not protected until it is a service address. Run:\n"
        f"  on the MASTER{' (this host)' if is_master else ''}: {home}\n"
        f"  on each BACKUP{'' if is_master else ' (such as this host)'}: {standby}\n"
        "These commands leave keepalived running, and print how to retire it."
    )


def retirement(survey: HostSurvey, configuration: Configuration) -> Iterator[str]:
    """The step that retires keepalived, if both it and gossipsa are configured to move an address."""
    shared = [each.address for each in survey.keepalived.addresses if is_moved(each.address, configuration)]
    if shared and survey.keepalived.is_in_use:
        yield (
            f"Retire keepalived, which also moves {_listed(shared)}. After `gossipsa join` has run on every "
            "gateway, and before you restart charon on the MASTER, in this order:\n"
            "  on each BACKUP: systemctl disable --now keepalived\n"
            "  on the MASTER:  systemctl disable --now keepalived\n"
            "In the other order, a BACKUP takes the address without the clients' SAs. gossipsa restores the "
            "address on the MASTER within 2 s. If keepalived has other tasks, delete only these addresses "
            "from its configuration and reload it, in the same order."
        )


def used_by_clients(survey: HostSurvey) -> list[IpAddress]:
    """keepalived's addresses that connections name; else those on the default route's interface; else all."""
    managed = survey.keepalived.addresses
    outside = {each.interface for each in survey.addresses if each.has_default_route}
    return (
        [each.address for each in managed if each.address in survey.ike_addresses]
        or [each.address for each in managed if each.interface in outside]
        or [each.address for each in managed]
    )


def _linking(service: IpAddress, addresses: list[IpAddress]) -> str:
    return " ".join(f"--linked-address {service}={address}" for address in addresses)


def _listed(addresses: list[IpAddress]) -> str:
    return ", ".join(map(str, addresses))
