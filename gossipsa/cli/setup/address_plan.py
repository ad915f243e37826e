"""Decides which address groups this gateway gets, and of which it is the home."""

import argparse
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address

import trio

from gossipsa.backends.addresses.groups import AddressGroup
from gossipsa.cli.setup.addresses import with_keepalived, without_address
from gossipsa.cli.setup.host_state import present_addresses, release
from gossipsa.cli.setup.keepalived.handover import is_replaced
from gossipsa.cli.setup.keepalived.translation import translate
from gossipsa.cli.setup.mesh import Mesh
from gossipsa.cli.setup.plan.configuration_plan import plan_configuration
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import Plan
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.terminal import say
from gossipsa.config_files.spellings import host_address
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor.charon_facts import addresses_with_clients
from gossipsa.daemon.doctor.keepalived import is_moved
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress


class AddressPlan:
    """Completes the options before and after the gateway has joined, when it knows the other homes.

    Args:
        is_new: the gateway joins in this run.
    """

    def __init__(self, arguments: argparse.Namespace, *, is_new: bool) -> None:
        self.warnings: list[str] = []
        self._ignored = arguments.ignore_keepalived
        self._is_new = is_new
        self._removal: tuple[IpAddress, Configuration] | None = None
        if (text := arguments.remove_address) is not None:
            try:
                self._removal = host_address(text), load_configuration(arguments.config)
            except ValueError as error:
                raise ConfigurationError(f"--remove-address {text}: {error}") from None

    def complete(self, survey: HostSurvey, options: SetupOptions, mesh: Mesh) -> SetupOptions:
        """Raises ConfigurationError if the result would harm clients."""
        asked, keepalived = plan_configuration(Plan(), survey, options), survey.keepalived
        homes = {ip_address(each.address): each.home for each in mesh.addresses}
        if self._removal is not None:
            options = without_address(options, asked, self._removal[0])
            _require_unused(survey, mesh, asked, plan_configuration(Plan(), survey, options))
            return options
        is_open = keepalived.is_in_use and keepalived.addresses and not asked.gateway.addresses.has_any
        if is_open or is_replaced(survey, asked):
            translation = translate(survey, {*asked.gateway.addresses.named, *homes}, self._ignored)
            self.warnings = translation.warnings
            return with_keepalived(options, asked, translation, survey, homes)
        if self._is_new and all(each.state == "alive" for each in mesh.others):
            # The successor of a revoked gateway inherits its addresses.
            orphans = (ip_address(each.address) for each in mesh.addresses if each.holder and not each.home)
            inherited = filter(asked.gateway.addresses.can_hold, orphans)
            return replace(options, service_addresses=(*options.service_addresses, *inherited))
        return options

    def homes(self, mesh: Mesh, planned: Configuration) -> Iterator[str]:
        """Says what the gateway could not know before it joined."""
        for each in mesh.addresses if self._is_new else ():
            if ip_address(each.address) in planned.gateway.addresses.own:
                if not each.home:
                    yield f"{each.address} had no home gateway, so this one becomes its home."
            elif each.home and not each.holder:
                yield f"The home of {each.address} stays {each.home}."

    def finish_removal(self, *, is_restarted: bool) -> None:
        """Delete from the host what the restarted daemon no longer knows. Raises GossipsaError."""
        if self._removal is None:
            return
        (address, before), self._removal = self._removal, None
        if address not in present_addresses():
            return
        if not is_restarted:
            say(f"After the restart of gossipsa, delete {address} from this host.")
            return
        method, after = before.address_backend, load_configuration(before.file)
        group = method.group_of(before.gateway.addresses.members(address)[0])
        gone = tuple(each for each in group.members if not is_moved(each.address, after))
        rest = AddressGroup(gone, group.routes if gone == group.members else ())
        release(
            replace(before, address_backend=replace(method, linked={}, nat={}, group=(rest,))), [rest.address]
        )


def _require_unused(survey: HostSurvey, mesh: Mesh, before: Configuration, after: Configuration) -> None:
    """Other gateways count their clients only by group."""
    here = trio.run(addresses_with_clients, survey.charon.vici_path) if survey.charon else ()
    used = [("this gateway", [each]) for each in here]
    used += ((status.name, group) for status, group in mesh.used_groups())
    for gateway, group in used:
        if is_moved(group[0], before) and not any(is_moved(each, after) for each in group):
            remedy = (
                "Remove its connection from charon on all gateways, so that nobody logs in there. Then "
                "disconnect them"
                if before.public_address
                else "Point them to another address, and wait until they have reconnected"
            )
            raise ConfigurationError(
                f"clients are still connected to {group[0]}. {remedy}. `swanctl --list-sas` on {gateway} "
                "shows them"
            )
