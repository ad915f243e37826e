"""What setup asks the running daemon about the other gateways."""

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask, ask_summary
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.spi_ranges import SpiRange
from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.state.state_files import read_gateways
from gossipsa.findings import Examination
from gossipsa.identifiers import IpAddress
from gossipsa.status import AddressStatus, GatewayStatus, MemberStatus

_PATIENCE_S = 30.0
_REJOIN_S = 10.0
_POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Mesh:
    """The mesh as this gateway sees it. The default stands for a daemon that is not running."""

    others: tuple[MemberStatus, ...] = ()
    examinations: Mapping[str, Examination] = field(default_factory=dict)
    """Of the gateways that answered, including this one."""
    addresses: tuple[AddressStatus, ...] = ()
    statuses: tuple[GatewayStatus, ...] = ()
    """Of the other gateways that answered."""

    def used_groups(self) -> Iterator[tuple[GatewayStatus, list[IpAddress]]]:
        """Yield the address groups at which other gateways have clients."""
        for status in self.statuses:
            for each in status.addresses:
                if each.clients:
                    yield status, list(map(ip_address, (each.address, *each.members)))

    @property
    def pools(self) -> dict[str, tuple[str, ...] | None]:
        """The pools of each other gateway; None if they are unknown."""
        digests = {name: each.digest for name, each in self.examinations.items()}
        known = {name: tuple(each.pools.values()) for name, each in digests.items() if each.charon_version}
        return {each.name: known.get(each.name) for each in self.others}

    @property
    def spi_ranges(self) -> dict[str, SpiRange | None]:
        """The range of each other gateway; None if it has none, or that is unknown."""
        known = {name: each.digest.spi_range for name, each in self.examinations.items()}
        return {each.name: known.get(each.name) for each in self.others}

    def with_problem(self, code: Code) -> list[str]:
        """The other gateways that have a finding with this code."""
        return [
            member.name
            for member in self.others
            if member.name in self.examinations
            and any(each.code == code for each in self.examinations[member.name].findings)
        ]


def status_of(config: Path) -> GatewayStatus:
    """This gateway's status. Raises GossipsaError."""
    return msgspec.convert(ask_summary(config), GatewayStatus)


def is_running(config: Path) -> bool:
    """True if this gateway's daemon answers."""
    try:
        return path_exists(config) and bool(ask_summary(config))
    except DaemonUnreachableError:
        return False


def examine_mesh(config: Path) -> Mesh:
    """Have every gateway that is up examine itself."""
    if not is_running(config) or not (others := status_of(config).members):
        return Mesh()
    found: dict[str, Examination] = {}

    def have_all_answered() -> bool:
        reply = ask(config, "doctor")
        found.update(msgspec.convert(reply["answers"], dict[str, Examination]))
        return found.keys() >= set(reply.get("silent", ()))

    comes_true(have_all_answered)
    own, statuses = status_of(config), ask(config, "members")["answers"]
    statuses.pop(own.name, None)
    answered = msgspec.convert(list(statuses.values()), tuple[GatewayStatus, ...])
    return Mesh(tuple(others), found, tuple(own.addresses), answered)


def live_gateways(status: GatewayStatus) -> list[str]:
    return sorted(each.name for each in status.members if each.state in ("alive", "suspect"))


def wait_for_known_gateways(configuration: Configuration) -> None:
    """Give a restarted daemon time to find the mesh again. Some gateways may be down."""
    if read_gateways(configuration.state_directory):
        comes_true(
            lambda: all(each.state == "alive" for each in status_of(configuration.file).members),
            within_s=_REJOIN_S,
        )


def comes_true(
    condition: Callable[[], bool], *, every_s: float = _POLL_S, within_s: float = _PATIENCE_S
) -> bool:
    """Wait for a condition. Returns False after a timeout."""
    deadline_s = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        time.sleep(every_s)
    return True
