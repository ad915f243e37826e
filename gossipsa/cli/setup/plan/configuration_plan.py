"""Plans gossipsa.toml: a new file, or edits of single keys in the operator's file."""

import os
import shutil
import tempfile
import tomllib
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from gossipsa.backends.addresses.groups import Member
from gossipsa.backends.strongswan.files.pool_listing import HA_POOLS
from gossipsa.backends.strongswan.settings import HA_PORT, CharonSettings
from gossipsa.cli.common.asking import CONFIG_FILE
from gossipsa.cli.setup.plan.charon_plan import HA
from gossipsa.cli.setup.plan.group_tables import device_of, group_tables, with_member
from gossipsa.cli.setup.plan.new_configuration import configuration_text
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import Change, FilePlan, Plan, read_if_present
from gossipsa.cli.setup.plan.pool_plan import ha_pools
from gossipsa.cli.setup.plan.survey import HostSurvey, configured_vici
from gossipsa.cli.setup.plan.toml_edit import TomlValue, set_key, toml_text
from gossipsa.cli.setup.plan.track_plan import routed_links
from gossipsa.cli.setup.plan.vrrp_plan import used_by_clients
from gossipsa.config_files.config_table import read_toml
from gossipsa.config_files.seeds import MESH_PORT
from gossipsa.daemon.config import IKE_NAT_PORT, IKE_PORT, Configuration, load_configuration
from gossipsa.daemon.features.steering.settings import ADDRESSES_MAX
from gossipsa.daemon.settings.config_keys import fields_as_keys
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint, IpAddress

_METHODS = {
    "lan": "A service address is announced on the LAN, by gratuitous ARP or neighbour advertisement.",
    "route": "A service address gets a route, which your routing daemon must announce.",
    "command": "Your program (`command`) moves a service address.",
}


class _Editor:
    """Edits the planned text of gossipsa.toml, and records each change."""

    def __init__(self, planned: FilePlan) -> None:
        self.planned = planned

    def get(self, table: str, key: str) -> Any:
        section = tomllib.loads(self.planned.new).get(table)
        return section.get(key) if isinstance(section, dict) else None

    def set(self, table: str, key: str, value: TomlValue | None, effect: str) -> None:
        try:
            edited = set_key(self.planned.new, table, key, value)
        except ConfigurationError as error:
            raise ConfigurationError(f"{self.planned.file}: {error}") from None
        if edited != self.planned.new:
            old = self.get(table, key)
            setting = f"[{table}] {key} " + ("is removed" if value is None else f"= {toml_text(value)}")
            self.planned.new = edited
            lines = [setting + (f" (was {toml_text(old)})" if old else "")]
            tables = [each for each in value if isinstance(each, dict)] if isinstance(value, list) else []
            header = f"[[{table}.{key}]] ".replace("[.", "[")
            shown = [
                header + ", ".join(f"{name} = {toml_text(item)}" for name, item in each.items())
                for each in tables
            ]
            self.planned.changes += (Change(each, effect) for each in shown or lines)

    def add(self, table: str, key: str, values: Iterable[object], effect: str) -> None:
        """Append the values that a list lacks."""
        present = self.get(table, key) or []
        if missing := [each for each in dict.fromkeys(map(str, values)) if each not in present]:
            self.set(table, key, [*present, *missing], effect)

    def load(self) -> Configuration:
        """Validate the planned text. Relative paths in the result are not usable."""
        with tempfile.TemporaryDirectory() as directory:
            draft = Path(directory) / "gossipsa.toml"
            draft.write_text(self.planned.new, encoding="utf-8")
            try:
                return replace(load_configuration(draft), file=self.planned.file)
            except ConfigurationError as error:
                raise ConfigurationError(str(error).replace(str(draft), str(self.planned.file))) from None


def plan_configuration(plan: Plan, survey: HostSurvey, options: SetupOptions) -> Configuration:
    """Add gossipsa.toml to the plan, and return what it will say. Raises ConfigurationError."""
    old = read_if_present(options.config)
    planned = FilePlan(
        file=options.config,
        old=old,
        new=old or "",
        takes_effect="when gossipsa next starts",
        keeps_format=True,
    )
    editor = _Editor(planned)
    if old is None or not old.strip():
        _start_file(plan, editor, survey, options)
    else:
        read_toml(options.config)
    if ("ike", "daemon", "none") in options.settings:
        for key in fields_as_keys(CharonSettings):
            editor.set("ike", key, None, "It applies only to charon.")
    # These keys are valid only once their service addresses are set. --linked-address adds to `linked`.
    keys = ("nat", "public") if options.linked else ("nat", "public", "linked")
    late = [each for each in options.settings if each[0] == "addresses" and each[1] in keys and each[2]]
    for setting in options.settings:
        if setting not in late:
            editor.set(*setting, "")
    if options.listen is not None:
        editor.set("gateway", "listen", str(options.listen), "The mesh port, UDP and TCP.")
    if options.advertise is not None:
        editor.set(
            "gateway",
            "advertise",
            str(options.advertise),
            "Other gateways reach this gateway at this address.",
        )
    _own_addresses(editor, survey, options)
    before = editor.load()
    _service_addresses(plan, editor, before, options)
    is_public = any(key == "public" for _, key, _ in late) and not editor.get("replication", "replicas")
    if is_public and len(editor.load().gateway.addresses.named) == ADDRESSES_MAX:
        editor.set("replication", "replicas", ADDRESSES_MAX - 1, "Each gateway must know every client.")
    for setting in late:
        editor.set(*setting, "")
    if late:
        _own_addresses(editor, survey, options)
    if before.charon is not None:
        _follow_charon(plan, editor, before.charon, survey, options)
    elif options.pools or options.vici:
        raise ConfigurationError(f'--pool and --vici need charon, but {options.config} has ike = "none"')
    plan.files.append(planned)
    return editor.load()


def _start_file(plan: Plan, editor: _Editor, survey: HostSurvey, options: SetupOptions) -> None:
    listen, accepting = (options.listen, None) if options.listen else _choose_address(survey, options)
    editor.planned.new = configuration_text(
        listen,
        reached=listen,
        addresses=[each for each in survey.addresses if not survey.keepalived.manages(each.address)],
        charon=None,
        settings=survey.settings,
        directory=None if options.config == CONFIG_FILE else options.config.parent,
    )
    editor.planned.changes.append(
        Change(
            f'[gateway] listen = "{listen}"', "The mesh port. Open it for UDP and TCP between the gateways."
        )
    )
    editor.add(
        "track",
        "interfaces",
        routed_links(survey, listen.address),
        "Clients move to a standby when one of these links fails. Remove those that clients do not need.",
    )
    if accepting is not None:
        editor.set("ike", "addresses", [str(accepting)], "charon's connections accept clients here.")
        plan.warnings.append(
            f"charon accepts clients at {accepting}, an additional address of its interface. If a cluster "
            f"manager moves that address between hosts, run: {options.command} --service-address {accepting}"
        )
    is_private = any(each.address == listen.address and each.is_private for each in survey.addresses)
    if is_private and options.advertise is None:
        plan.warnings.append(
            f"{listen.address} is a private address. If other gateways reach this one through a 1:1 NAT, "
            "run this command again with --advertise PUBLIC_ADDRESS. If only clients do, set "
            "`[ike] public_addresses`."
        )


def _choose_address(survey: HostSurvey, options: SetupOptions) -> tuple[Endpoint, IpAddress | None]:
    """The mesh address, and the address at which charon accepts clients if that is an alias beside it."""
    floating = {*options.service_addresses, *(linked for _, linked in options.linked)}
    fixed = [
        each
        for each in survey.addresses
        if each.address not in floating
        and not survey.keepalived.manages(each.address)
        and not any(each.address in network for network in options.standby_for)
    ]
    if not fixed:
        raise ConfigurationError(
            "this host has no fixed address that other gateways could reach. Specify one with --listen "
            "ADDRESS"
        )
    named = survey.ike_addresses
    serving = {each.interface for each in survey.addresses if each.address in named}
    serving.update(each.interface for each in survey.keepalived.addresses if each.address in named)
    outer = _outer_links(survey, options)
    best = min(
        fixed,
        key=lambda each: (
            (each.interface, each.address.version) not in outer,
            each.address not in named,
            each.interface not in serving,
            not each.has_default_route,
        ),
    )
    # The kernel lists an interface's primary IPv4 address first. A later one may be a floating address.
    primary = next(
        each
        for each in fixed
        if each.interface == best.interface and each.address.version == best.address.version
    )
    if best.address.version == 4 and primary != best:
        return Endpoint(primary.address, MESH_PORT), best.address
    return Endpoint(best.address, MESH_PORT), None


def _outer_links(survey: HostSurvey, options: SetupOptions) -> set[tuple[str, int]]:
    """The interfaces of the service addresses, each with an IP version. The mesh belongs there."""
    if survey.keepalived.is_in_use and (used := used_by_clients(survey)):
        managed = (each for each in survey.keepalived.addresses if each.address in used)
        return {(each.interface, each.address.version) for each in managed}
    addresses = [*options.service_addresses, *(each[0] for each in options.standby_for)]
    for table, key, value in options.settings:
        if (table, key) == ("addresses", "takes") and isinstance(value, list):
            with suppress(ValueError):
                addresses += (ip_network(str(each))[0] for each in value)
    return {(device_of(Member.bare(each)), each.version) for each in addresses}


def _service_addresses(plan: Plan, editor: _Editor, before: Configuration, options: SetupOptions) -> None:
    editor.add(
        "addresses",
        "own",
        (each for each in options.service_addresses if each not in before.gateway.addresses.own),
        "gossipsa adds these service addresses to this host. They fail over with their clients.",
    )
    takes = list(before.gateway.addresses.takes)
    for network in (*options.standby_for, *map(ip_network, options.service_addresses)):
        # Only an address that is listed by itself is served before its home gateway has been seen.
        is_named = network in options.standby_for and network.num_addresses == 1 and network not in takes
        if is_named or not any(network[0] in each and network[-1] in each for each in takes):
            takes.append(network)
            effect = "This gateway can take over these service addresses."
            editor.add("addresses", "takes", [network], effect)
    if options.linked:
        linked = {str(key): list(map(str, each)) for key, each in before.address_backend.linked.items()}
        groups = {each.address: each for each in before.address_backend.group}
        effects = []
        for service, address in options.linked:
            if service in groups:
                groups[service] = with_member(groups[service], address)
                editor.set("addresses", "group", group_tables(groups.values()), f"{address} joins the group.")
            elif address not in before.address_backend.linked.get(service, ()):
                linked[str(service)] = list(dict.fromkeys([*linked.get(str(service), []), str(address)]))
                effects.append(f"{address} moves together with {service}.")
        if effects:
            editor.set("addresses", "linked", linked, " ".join(effects))
    method = options.address_method or ("command" if options.address_command else None)
    if method is not None:
        editor.set("addresses", "by", method, _METHODS[method])
        if method != "command":
            editor.set("addresses", "command", None, "")
        if method != "route":
            editor.set("addresses", "announce_pools", None, "")
    if options.address_command:
        program, *arguments = options.address_command
        # The daemon has another working directory and PATH.
        found = shutil.which(program)
        program = os.path.abspath(found or program) if found or "/" in program else program
        editor.set(
            "addresses",
            "command",
            [program, *arguments],
            "gossipsa runs this program to move a service address.",
        )
        if found is None:
            plan.steps.append(f"Install {program} and make it executable: no address can move without it.")


def _follow_charon(
    plan: Plan, editor: _Editor, ours: CharonSettings, survey: HostSurvey, options: SetupOptions
) -> None:
    """Set the keys that must agree with charon's settings. A value that the operator wrote is kept."""
    if options.vici is not None and options.vici.absolute() != ours.vici_path:
        editor.set("ike", "vici_path", str(options.vici.absolute()), "charon's VICI socket.")
    vici = survey.charon.vici_path if survey.charon else configured_vici(survey.settings)
    if (
        vici is not None
        and editor.get("ike", "vici_path") is None
        and vici.resolve() != ours.vici_path.resolve()
    ):
        editor.set("ike", "vici_path", str(vici), "charon's VICI socket.")
    for key, name, default in (
        ("port", "charon.port_nat_t", IKE_NAT_PORT),
        ("probe_port", "charon.port", IKE_PORT),
        ("segment_count", f"{HA}.segment_count", ours.segment_count),
        ("ha_message_bytes_max", f"{HA}.buflen", ours.ha_message_bytes_max),
    ):
        text = survey.settings.get(name, "")
        if text.isdecimal() and int(text):
            _agree(plan, editor, key, name, int(text), default=default)
    for key, name, end in (
        ("ha_local", f"{HA}.remote", ours.ha_local),
        ("ha_remote", f"{HA}.local", ours.ha_remote),
    ):
        with suppress(ValueError):
            theirs = Endpoint(ip_address(survey.settings.get(name, "")), HA_PORT)
            _agree(plan, editor, key, name, str(theirs), default=str(end))
    pools = ha_pools(survey, options).values()
    replaced = {survey.settings.get(f"{HA_POOLS}{name}") for name in options.pools} - set(map(str, pools))
    kept = [each for each in editor.get("ike", "address_pools") or [] if each not in replaced]
    added = [str(each) for each in pools if each not in ours.address_pools]
    if kept or added:
        effect = "gossipsa keeps charon from leasing the virtual IPs of clients that failed over."
        editor.set("ike", "address_pools", [*kept, *added], effect)


def _agree(plan: Plan, editor: _Editor, key: str, name: str, value: int | str, *, default: int | str) -> None:
    present = editor.get("ike", key)
    if present is None and value != default:
        editor.set("ike", key, value, f"Matches {name}.")
    elif present is not None and present != value and key != "probe_port":
        plan.steps.append(
            f"Set `[ike] {key} = {toml_text(value)}` in {editor.planned.file}: it is {toml_text(present)}, "
            f"and must match {name}."
        )


def _own_addresses(editor: _Editor, survey: HostSurvey, options: SetupOptions) -> None:
    """Make sure that no address that moves between hosts serves as this gateway's own."""
    planned = editor.load()
    service = planned.gateway.addresses
    # A wider network in `takes` may contain the gateways' own addresses as well.
    floating = {each[0] for each in (*service.takes, *options.standby_for) if each.num_addresses == 1}
    floating.update(service.own, options.service_addresses, (linked for _, linked in options.linked))
    floating.update(address for each in planned.address_backend.companions.values() for address in each)
    if survey.keepalived.is_in_use:
        floating.update(each.address for each in survey.keepalived.addresses)
    for key, endpoint in (("listen", planned.listen), ("advertise", planned.gateway.mesh_endpoint)):
        if endpoint.address in floating:
            raise ConfigurationError(
                f"`[gateway] {key}` would be {endpoint.address}, which {_mover(endpoint.address, survey)} "
                f"moves between hosts. A gateway needs a fixed address: specify it with --{key} ADDRESS"
            )
    local = planned.gateway.local_ike_addresses
    fixed = [address for address in local if address not in floating]
    # The daemon looks for an address of the other family, and could find a floating one later.
    may_find = planned.finds_ike_addresses and any(each.version != local[0].version for each in floating)
    if len(fixed) == len(local) and not may_find:
        return
    if not fixed and planned.listen.address.is_unspecified:
        raise ConfigurationError(
            f"`[ike] addresses` has only {local[0]}, which {_mover(local[0], survey)} moves between hosts. "
            f"Set it to a fixed address of this host in {planned.file}"
        )
    own = [str(each) for each in fixed or [planned.listen.address]]
    editor.set(
        "ike", "addresses", own, "This gateway's own addresses, without those that move between hosts."
    )


def _mover(address: IpAddress, survey: HostSurvey) -> str:
    return "keepalived" if survey.keepalived.manages(address) else "gossipsa"
