"""Translates keepalived's configuration into settings of gossipsa, or refuses it. Changes nothing."""

import re
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from gossipsa.backends.addresses.groups import AddressGroup
from gossipsa.cli.setup.keepalived.groups import parent_devices, read_groups
from gossipsa.cli.setup.keepalived.keywords import Losses, check_keywords
from gossipsa.cli.setup.keepalived.scripts import notify_tables
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.secret import Setting
from gossipsa.daemon.doctor.keepalived_conf import Statement, read_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress

_SECONDS = re.compile(r"\d{1,5}(\.\d+)?")
_PING = re.compile(r"(?:\S*/)?ping(?: -[cwWi] ?[\d.]+| -[qn])* (\d+(?:\.\d+){3})(?: -[cwW] ?\d+)*")


class Translation(NamedTuple):
    groups: list[AddressGroup]
    notify: list[dict[str, Any]]
    warnings: list[str]


def translate(survey: HostSurvey, named: Collection[IpAddress], ignored: Collection[str]) -> Translation:
    """Raises ConfigurationError if something that matters would be lost.

    Args:
        named: the addresses by which the operator or other gateways know the groups.
        ignored: keywords whose loss the operator accepts.
    """
    root, losses = _read(survey), Losses(ignored)
    check_keywords(root, losses)
    groups = read_groups(root, survey, named, losses)
    notify = [table for each in groups for table in notify_tables(root, each, losses)]
    losses.check()
    for each in survey.keepalived.addresses:
        if each.file is None and not each.address.is_link_local:
            raise ConfigurationError(
                f"VRRP manages {each.address}, which is not in keepalived's files. Reload keepalived"
            )
    pings = _pings(root)
    losses.warnings += (
        f"keepalived's {block.keyword} {line.keyword} is not copied. gossipsa watches charon and the links "
        "by itself. For other checks, see docs/service-addresses.md."
        for source in root.named("vrrp_instance", "vrrp_sync_group")
        for block in source.named("track_script", "track_file", "track_process", "track_bfd")
        for line in block.block
        if line.keyword not in pings
    )
    return Translation([each.group for each in groups], notify, list(dict.fromkeys(losses.warnings)))


def proposed_settings(survey: HostSurvey) -> Iterator[Setting]:
    """The checks, and the timers that the operator has changed from keepalived's defaults."""
    root = _read(survey)
    lines, parents = [each for _, each in root.walk()], parent_devices(root)
    links = (link.keyword for each in lines for link in each.inside("track_interface"))
    if tracked := dict.fromkeys(parents.get(each, each) for each in links):
        yield "track", "interfaces", list(tracked)
    if pings := _pings(root):
        yield "track", "ping", sorted(set(pings.values()))
    seconds = {each.keyword: float(each.name) for each in lines if _SECONDS.fullmatch(each.name)}
    if seconds.get("advert_int", 1) > 1:
        yield "swim", "profile", "wan"
    if seconds.get("preempt_delay", 0) >= 1 and all(each.keyword != "nopreempt" for each in lines):
        yield "takeover", "return_after_ms", round(seconds["preempt_delay"] * 1_000)


def _pings(root: Statement) -> dict[str, str]:
    """The targets of the tracked scripts that only ping. Others could fail in the daemon's sandbox."""
    tracked = {line.keyword for each in root.block for line in each.inside("track_script")}
    return {
        each.name: found[1]
        for each in root.named("vrrp_script")
        if each.name in tracked and (found := _PING.fullmatch(each.value("script")))
    }


def _read(survey: HostSurvey) -> Statement:
    return read_configuration(survey.keepalived.files, survey.keepalived.config_id, [])
