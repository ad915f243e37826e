"""Translates keepalived.conf, and decides when keepalived may be stopped. Source: keepalived.conf(5)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_network

from gossipsa.cli._setup.mesh import Mesh
from gossipsa.cli._setup.secret import Setting
from gossipsa.cli.host_setup.options import SetupOptions
from gossipsa.cli.host_setup.survey import HostSurvey
from gossipsa.cli.host_setup.vrrp_plan import used_by_clients
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.keepalived import is_moved
from gossipsa.examination import Check

UNIT = "keepalived.service"
_OTHER_TASK = re.compile(r"virtual_(server|routes|rules)|static_(ipaddress|routes|rules)|notify(_\w+)?")
_SECONDS = re.compile(r"\d{1,5}(\.\d+)?")


def with_addresses(survey: HostSurvey, options: SetupOptions) -> SetupOptions:
    """Add keepalived's addresses. The host that holds a service address now becomes its home."""
    services, managed = used_by_clients(survey), survey.keepalived.addresses
    of_instance = {each.instance: each.address for each in reversed(managed) if each.address in services}
    linked = tuple(
        (of_instance.get(each.instance, services[0]), each.address)
        for each in managed
        if each.address not in services
    )
    return replace(
        options,
        service_addresses=tuple(filter(survey.has_address, services)),
        standby_for=tuple(map(ip_network, services)),
        linked=options.linked or linked,
    )


def settings(survey: HostSurvey) -> Iterator[Setting]:
    """The tracked interfaces, and the timers that the operator has changed from keepalived's defaults."""
    statements = list(survey.keepalived.statements())
    if tracked := dict.fromkeys(words[0] for block, words in statements if block == "track_interface"):
        yield "track", "interfaces", list(tracked)
    seconds = {words[0]: float(words[-1]) for _, words in statements if _SECONDS.fullmatch(words[-1])}
    if seconds.get("advert_int", 1) > 1:
        yield "swim", "profile", "wan"
    if seconds.get("preempt_delay", 0) >= 1 and all(words != ["nopreempt"] for _, words in statements):
        yield "takeover", "return_after_ms", round(seconds["preempt_delay"] * 1_000)


def warnings(survey: HostSurvey) -> Iterator[str]:
    """The checks that are not copied. gossipsa would run a script as another user, and in a sandbox."""
    for block, words in survey.keepalived.statements():
        if block.startswith("track_") and block != "track_interface":
            yield (
                f"keepalived's {block} {words[0]} is not copied. gossipsa watches charon and the links by "
                "itself. For other checks, see docs/tracking.md."
            )


def is_replaced(survey: HostSurvey, configuration: Configuration) -> bool:
    """True if keepalived is in use for an address that gossipsa moves."""
    keepalived = survey.keepalived
    return keepalived.is_in_use and any(
        is_moved(each.address, configuration) for each in keepalived.addresses
    )


def why_not_stop(survey: HostSurvey, configuration: Configuration, mesh: Mesh) -> str | None:
    """Why keepalived must keep running for now, with the remedy; None if it can be stopped."""
    addresses = [each.address for each in survey.keepalived.addresses]
    tasks = [str(each) for each in addresses if not is_moved(each, configuration)]
    tasks += [words[0] for _, words in survey.keepalived.statements() if _OTHER_TASK.fullmatch(words[0])]
    if tasks:
        return (
            f"keepalived has other tasks ({', '.join(dict.fromkeys(tasks))}), so it was not stopped. Remove "
            "gossipsa's addresses from its configuration and reload it, on the MASTER last"
        )
    are_others_done = (
        mesh.others
        and all(each.name in mesh.examinations for each in mesh.others)
        and not mesh.with_problem(Check.ADDRESSES, "keepalived")
    )
    if any(map(survey.has_address, addresses)) and not are_others_done:
        return (
            "this host is keepalived's MASTER, and a BACKUP would take its addresses without the clients. "
            "Set up the other gateways first, or disable keepalived there"
        )
    return None
