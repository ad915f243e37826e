"""Refuses addresses that gossipsa or a client would take from another host, and warns of doubtful ones."""

import os
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

import trio

from gossipsa.backends.addresses.groups import Member
from gossipsa.backends.packets.hosts import check_ping
from gossipsa.cli.setup.host_state import answered_elsewhere, configured_addresses
from gossipsa.cli.setup.mesh import Mesh
from gossipsa.cli.setup.own_address import PAGE, require_free
from gossipsa.cli.setup.plan.group_tables import device_of
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.charon_facts import addresses_with_clients
from gossipsa.daemon.doctor.keepalived import is_moved
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import IpAddress

_PING_S = 0.5


def floating_members(configuration: Configuration) -> list[Member]:
    """The members of all groups that a configuration names."""
    groups = map(configuration.address_backend.group_of, configuration.gateway.addresses.named)
    return [member for each in groups for member in each.members]


class AddressChecks:
    """Checks the addresses of one plan. This probes them on the network, and changes nothing."""

    def __init__(self, survey: HostSurvey, planned: Configuration, mesh: Mesh) -> None:
        self._survey, self._planned, self._mesh = survey, planned, mesh
        self._is_lan = planned.address_backend.by == "lan"
        self._members = floating_members(planned) if planned.xfrm else []
        self._configured = configured_addresses()

    def check(self, options: SetupOptions, *, settled: set[IpAddress], expected: set[IpAddress]) -> list[str]:
        """Returns warnings. Raises ConfigurationError if the plan would break the VPN or the network.

        Args:
            settled: the floating addresses that are in service already, beside keepalived's.
            expected: those that another gateway may hold now.
        """
        settled = settled | {each.address for each in self._survey.keepalived.addresses}
        new = [each for each in self._members if each.address not in settled]
        for each in new:
            if use := next(self._uses(each), None):
                raise _unusable(each.address, f"it is {use}")
        require_free(self._survey, {each.address for each in self._members}, is_lan=self._is_lan)
        self._check_pools(options)
        warnings = list(self._probe([each for each in new if each.address not in expected]))
        return [*warnings, *self._doubts(new)] if new else warnings

    def _uses(self, member: Member) -> Iterator[str]:
        """What an address already is, as far as this host knows without asking the network."""
        address = member.address
        yield from (f"the router on {device}" for each, device in self._survey.routers if each == address)
        for network in (member.network, *(each.network for each in self._configured)):
            # RFC 3021 and RFC 6164: a point-to-point subnet has neither.
            if network.num_addresses > 2 and address == network[0]:
                yield f"the network address of {network}"
            if network.num_addresses > 2 and address == network[-1] and address.version == 4:
                yield f"the broadcast address of {network}"
        for pool in self._survey.pools:
            ends = pool.bounds
            if ends and ends[0].version == address.version and int(ends[0]) <= int(address) <= int(ends[1]):
                yield f"in pool {pool.name} ({pool}), so charon could lease it to a client"
        if any(each.address == address for each in self._planned.gateway.seeds):
            yield "the mesh address of a gateway"

    def _check_pools(self, options: SetupOptions) -> None:
        used = {each.address: "an address of this host" for each in self._configured if each.is_global}
        used |= {each.address: "a floating address" for each in self._members}
        used |= {address: f"the router on {device}" for address, device in self._survey.routers}
        for name, network in options.pools.items():
            if any(network in each.networks for each in self._survey.pools):
                continue
            for address in filter(network.__contains__, used):
                raise ConfigurationError(
                    f"--pool {name}={network}: charon could lease {address} to a client, but that is "
                    f"{used[address]}. Nothing was changed. Choose a network that no host uses"
                )

    def _probe(self, members: list[Member]) -> Iterator[str]:
        known = set(self._addresses_of_mesh())
        asked = [
            each
            for each in members
            if str(each.address) not in known and not self._survey.has_address(each.address)
        ]
        if asked and os.geteuid():
            yield "not checked, because it needs root: whether another host uses a floating address."
        elif self._is_lan:
            yield from self._probe_links(asked, known)
        else:
            # Clouds answer ARP for every address, and a routed address is on no link.
            for each in asked:
                if not trio.run(partial(check_ping, each.address, timeout_s=_PING_S)):
                    yield f"{each.address} answers pings. Continue only if no other host needs that address."

    def _probe_links(self, asked: list[Member], known: set[str]) -> Iterator[str]:
        service = self._planned.gateway.addresses
        for each in answered_elsewhere(asked):
            cause = f"another host on {device_of(each)} answers for it"
            first = service.members(each.address)[0]
            # A standby may not know the address's home yet.
            if first in service.own or str(first) in known or first != each.address:
                raise _unusable(
                    each.address,
                    cause,
                    f". If that host is your present gateway, start there: see {PAGE}. If it is a gateway "
                    f"of this mesh or a proxy, write the address into {self._planned.file} yourself",
                )
            yield f"{each.address}: {cause}. Continue only if that host is a gateway of this mesh."

    def _addresses_of_mesh(self) -> Iterator[str]:
        yield from (each.address for each in self._mesh.addresses if each.holder)
        for examination in self._mesh.examinations.values():
            for groups in (examination.digest.linked, examination.digest.nat):
                yield from (address for each in groups.values() for address in each)

    def _doubts(self, new: list[Member]) -> Iterator[str]:
        planned, survey = self._planned, self._survey
        for each in new:
            if any(one.address == each.address for one in self._configured):
                yield (
                    f"remove {each.address} from this host's network configuration, if it is still there. "
                    "gossipsa manages it from now on."
                )
        mesh = planned.listen.address
        devices = {each.interface for each in survey.addresses if each.address == mesh}
        outer = {
            device_of(each) for each in self._members if planned.gateway.addresses.is_elected(each.address)
        }
        inner = {*map(device_of, self._members), *(device for _, device in survey.routers)} - outer
        for device in devices & inner if self._is_lan else ():
            yield (
                f"the mesh address {mesh} is on the inner link {device}, so clients cannot move away when "
                "that link fails. Name an address on the clients' link with --listen."
            )
        if survey.charon is not None:
            with suppress(GossipsaError):
                for address in trio.run(addresses_with_clients, survey.charon.vici_path):
                    if not is_moved(address, planned):
                        yield (
                            f"clients are connected to {address}, which will not move. Point them to a "
                            f"service address, or let them keep this one: see {PAGE}."
                        )


def _unusable(address: IpAddress, cause: str, more: str = "") -> ConfigurationError:
    return ConfigurationError(
        f"{address} cannot be a floating address: {cause}. Nothing was changed. "
        f"Choose an unused address{more}"
    )
