"""Plans the edits of swanctl.conf and ipsec.conf that `gossipsa init` leaves to the operator.

These files may hold secrets, so an edit is described and never shown as a diff.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.addresses.groups import Member
from gossipsa.backends.strongswan.files.charon_configuration import ConfiguredConnection, Source, split_list
from gossipsa.backends.strongswan.files.configuration_file import Setting, parse_statements
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.group_tables import device_of, same_link
from gossipsa.cli.setup.plan.plan import Change, FilePlan, Plan, read_if_present
from gossipsa.cli.setup.plan.planner import accepting_steps
from gossipsa.cli.setup.plan.pool_plan import loses_attributes, pool_edits, successors
from gossipsa.cli.setup.plan.settings_edit import remove_section, set_setting
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress, IpNetwork

ATTR = "charon.plugins.attr."


def replace_pools(plan: Plan, survey: HostSurvey, pools: Mapping[str, IpNetwork]) -> None:
    """Turn the plan's steps for these ha pools into edits. Raises ConfigurationError if that is not safe."""
    # A pool that only the running charon has goes away with its restart.
    replaced = [(pool, name) for pool, name in successors(survey, pools) if pool.file is not None]
    is_lossy = loses_attributes(survey, [pool for pool, _ in replaced])
    # `pool_edits` starts with one step for each of these pools.
    for (pool, name), step in zip(replaced, pool_edits(survey, pools), strict=False):
        if is_lossy or not _replace_pool(plan, survey, pool, name):
            cause = (
                "your connections get different attributes, such as `dns`, from their pools"
                if is_lossy
                else f"of the way in which {pool.file} defines it"
            )
            options = " ".join(f"--pool {each}={network}" for each, network in pools.items())
            raise ConfigurationError(
                f"pool {pool.name} cannot be converted automatically, because {cause}. Nothing was changed. "
                f"Copy its attributes, such as `dns`, to {ATTR[:-1]} in strongswan.conf. Then make these "
                f"edits, and run this command again with {options}:\n  " + "\n  ".join(plan.steps)
            )
        plan.steps.remove(step)


def copy_attributes(plan: Plan, survey: HostSurvey, attributes: Mapping[str, str]) -> None:
    """Add another gateway's pool attributes, if this host has no pool definition to take them from."""
    if survey.files.file is not None and any(each.source is Source.UNDEFINED for each in survey.pools):
        for key, value in attributes.items():
            if ATTR + key not in survey.settings:
                planned = _planned(plan, own_file(survey.files.file))
                _change(planned, set_setting(planned.new, ATTR + key, value), f"{ATTR}{key} = {value}")


def accept_service_addresses(
    plan: Plan, survey: HostSurvey, configuration: Configuration, added: Collection[IpAddress]
) -> None:
    """Add the service addresses to the connections with pools that are bound to their link.

    Only the operator knows which peers of other connections will use a service address.

    Args:
        added: new members of groups. Those on the clients' link count as service addresses.
    """
    for step in accepting_steps(survey, configuration):
        plan.steps.remove(step)
    accepted = survey.ike_addresses
    # A new member concerns only the connections of its own group.
    wanted = {
        each: first if first in accepted else None
        for first in configuration.gateway.addresses.named
        for each in same_link(configuration.address_backend.group_of(first))
        if each not in accepted and (each == first or each in added)
    }
    for connection in survey.files.connections.values() if wanted else ():
        key = connection.local_side if connection.conn else "local_addrs"
        listed, bound = _values(survey, connection, key), set()
        with suppress(ValueError):
            bound = set(map(ip_address, listed))
        missing = [
            each
            for each, first in wanted.items()
            if (first in bound if first else any(each.version == one.version for one in bound))
        ]
        edits = [
            each for each in missing if connection.pools and _shares_link(survey, configuration, bound, each)
        ]
        if edits and _set(plan, survey, connection, key, [*listed, *map(str, edits)]):
            missing = [each for each in missing if each not in edits]
        if missing:
            plan.warnings.append(
                f"connection {connection.name} does not accept peers at {', '.join(map(str, missing))}. If "
                f"it should, add that to `{key}` in {connection.file}."
            )


def _shares_link(
    survey: HostSurvey, configuration: Configuration, bound: set[IpAddress], address: IpAddress
) -> bool:
    """False for a connection that the operator has confined to another link than a service address's."""
    method, service = configuration.address_backend, configuration.gateway.addresses
    if method.by != "lan":
        outer = {each.interface for each in survey.addresses if each.has_default_route}
        return any(service.can_hold(each) or device_of(Member.bare(each)) in outer for each in bound)
    members = {each.address: each for first in service.named for each in method.group_of(first).members}
    devices = {device_of(members.get(each) or Member.bare(each)) for each in bound}
    return device_of(members[address]) in devices


def _replace_pool(plan: Plan, survey: HostSurvey, pool: Pool, name: str) -> bool:
    assert pool.file is not None
    for connection in (survey.files.connections[each] for each in pool.connections if name != pool.name):
        key, new = "pools", name
        if connection.conn is not None:
            key, new = "rightsourceip" if connection.local_side == "left" else "leftsourceip", f"%{name}"
        if not _set(plan, survey, connection, key, [new], instead_of=pool.name):
            return False
    if pool.source is Source.IPSEC_CONF:
        return True
    path, origins = ("pools", pool.name), survey.files.swanctl.origins
    planned = _planned(plan, pool.file)
    edited = remove_section(planned.new, path, comment=f"Pool {name} is now in strongswan.d/gossipsa.conf.")
    before = list(parse_statements(planned.new))
    kept = [each for each in before if not (isinstance(each, Setting) and each.path[:2] == path)]
    is_in_one_file = all(file == pool.file for each, file in origins.items() if each[:2] == path)
    _change(planned, edited, f"remove pool {pool.name} ({pool.addresses})")
    return is_in_one_file and before != kept == list(parse_statements(edited))


def _values(survey: HostSurvey, connection: ConfiguredConnection, key: str) -> tuple[str, ...]:
    if connection.conn is not None:
        return split_list(connection.conn.settings.get(key, ""))
    return split_list(survey.files.swanctl.values.get(("connections", connection.name, key), ""))


def _set(
    plan: Plan,
    survey: HostSurvey,
    connection: ConfiguredConnection,
    key: str,
    values: Iterable[str],
    *,
    instead_of: str = "",
) -> bool:
    """Replace a connection's list, or one item of it. Returns False if the setting was not found."""

    def changed(old: str) -> str:
        new = ",".join(values)
        return (
            ",".join(new if each == instead_of else each for each in split_list(old)) if instead_of else new
        )

    if connection.conn is not None:
        file, section = connection.conn.origins[key]
        planned = _planned(plan, file)
        # The section's lines are indented, empty or comments. Its last assignment counts.
        found = re.search(
            rf'^conn[ \t]+"?{re.escape(section)}"?(?=\s).*\n(?:[ \t#].*\n|\n)*'
            rf'[ \t]+{key}[ \t]*=[ \t]*"?([^"#\n]*[^"#\s])',
            planned.new,
            re.MULTILINE,
        )
        if found is None:
            return False
        value = changed(found[1])
        edited = planned.new[: found.start(1)] + value + planned.new[found.end(1) :]
        _change(planned, edited, f"conn {section}: {key}={value}")
        return True
    path = ("connections", connection.name, key)
    planned = _planned(plan, survey.files.swanctl.origins[path])
    written = {each.path: each.value for each in parse_statements(planned.new) if isinstance(each, Setting)}
    if path not in written:
        return False
    name, value = ".".join(path), changed(written[path])
    _change(planned, set_setting(planned.new, name, value), f"{name} = {value}")
    return True


def _planned(plan: Plan, file: Path) -> FilePlan:
    if not any(each.file == file for each in plan.files):
        old = read_if_present(file)
        plan.files.append(FilePlan(file=file, old=old, new=old or "", keeps_format=True))
    return next(each for each in plan.files if each.file == file)


def _change(planned: FilePlan, edited: str, description: str) -> None:
    if edited != planned.new:
        planned.new = edited
        planned.changes.append(Change(description, ""))
