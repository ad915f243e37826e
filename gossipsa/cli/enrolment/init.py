"""`gossipsa init`: surveys the host, shows and applies a plan, and prints the request to join a mesh."""

import argparse
import os
import shlex
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.addresses.settings import KINDS
from gossipsa.backends.strongswan.files.configuration_file import find_file
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise
from gossipsa.cli.common.asking import CONFIG_FILE, add_config
from gossipsa.cli.enrolment.precautions import add_precautions, missing_spi_range
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import FilePlan, Plan, can_write, read_if_present
from gossipsa.cli.setup.plan.plan_view import (
    advise_file,
    advise_steps,
    advise_suggestions,
    advise_survey,
    advise_warnings,
    dry_run_text,
)
from gossipsa.cli.setup.plan.planner import make_plan
from gossipsa.cli.setup.plan.pool_plan import parse_pool
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.plan.toml_edit import parse_setting
from gossipsa.cli.setup.precautions import plan_drop_ins
from gossipsa.config_files.config_table import parse_endpoint
from gossipsa.config_files.input_files import path_exists
from gossipsa.config_files.seeds import MESH_PORT
from gossipsa.config_files.spellings import host_address, network_or_address
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.key_files import read_gateway_keys, read_identity, read_text, take_text, write_gateway_key
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import GatewayRequest, decode_gateway_request
from gossipsa.wire.gateway_keys import SEED_BYTES
from gossipsa.wire.identity import is_printable, make_request
from gossipsa.wire.text_form import TextKind, to_text

STRONGSWAN_CONF = find_file()
_NAME_MAX = 64
_REQUEST_FILE = "init-request"
"""The last request, stored beside the private key. A repeated run takes the name, site and zone from it."""


class Labels(NamedTuple):
    """What a gateway asks the authority to put into its mesh identity."""

    name: str
    site: str = ""
    zone: str = ""


def add_init(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Inspects this host and its strongSwan configuration, writes the settings of gossipsa and charon, "
        "and creates the gateway's private key. It starts and restarts nothing. You can run it again with "
        "other options: your edits are kept.",
        "The enrolment request goes to standard output. Pass it to `gossipsa authority admit`, and the "
        "resulting token to `gossipsa join`.",
        examples=[
            ("Show what would be changed", "sudo gossipsa init --dry-run"),
            ("Configure a gateway with a name and a site", "sudo gossipsa init --name gw1 --site ams"),
            (
                "Hold one service address, and be the standby for another",
                "sudo gossipsa init --service-address 192.0.2.100 --standby-for 192.0.2.101",
            ),
        ],
    )
    add_setup_options(parser)
    parser.add_argument("--dry-run", action="store_true", help="show the changes, and write nothing")
    parser.set_defaults(command=_init)


def add_setup_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that describe the gateway, which `gossipsa enrol` has too."""
    add_config(parser)
    parser.add_argument("--name", help="this gateway's name, unique in the mesh (default: the host name)")
    parser.add_argument("--site", help="this gateway's location; replicas at other sites are preferred")
    parser.add_argument("--zone", help="this gateway's failure domain, such as a provider or country")
    parser.add_argument(
        "--listen",
        metavar="ADDRESS[:PORT]",
        help=f"the local address of the mesh port (default: an address of this host, port {MESH_PORT})",
    )
    parser.add_argument(
        "--advertise",
        metavar="ADDRESS[:PORT]",
        help="the address at which other gateways reach this one, if it differs, as behind a 1:1 NAT",
    )
    for option, metavar, purpose in (
        ("--pool", "NAME=NETWORK", "move a pool of virtual IPs to charon's ha plugin, with this network"),
        ("--service-address", "ADDRESS", "a floating IP for clients, which this gateway normally holds"),
        ("--standby-for", "NETWORK_OR_ADDRESS", "service addresses that this gateway can take over"),
        (
            "--linked-address",
            "SERVICE=ADDRESS",
            "an address on another LAN that moves with a service address",
        ),
        ("--set", "TABLE.KEY=VALUE", "any other setting of gossipsa.toml, with the value in TOML syntax"),
    ):
        parser.add_argument(
            option, metavar=metavar, action="append", default=[], help=f"{purpose}; repeatable"
        )
    parser.add_argument(
        "--public-address",
        metavar="ADDRESS",
        help="one IPv4 address on which all gateways are active, in front of their service addresses",
    )
    parser.add_argument(
        "--address-method",
        choices=KINDS,
        help="how a service address is moved: lan announces it with ARP or NDP, route adds a route "
        "for a routing daemon to advertise, and command runs --address-command (default: lan)",
    )
    parser.add_argument(
        "--address-command",
        metavar="PROGRAM",
        help="the program that moves a service address, with arguments",
    )
    parser.add_argument(
        "--vici", type=Path, metavar="SOCKET", help="the path of charon's VICI socket (default: detected)"
    )


def wanted_labels(arguments: argparse.Namespace) -> Labels:
    """The gateway's name, site and zone: from the options, or else as before. Raises ConfigurationError."""
    joined, requested = _earlier_labels(arguments.config)
    return _labels(arguments, joined or requested)


def configure_host(arguments: argparse.Namespace) -> bool:
    """Write the configuration of gossipsa and charon, as `init` does. Returns True if gossipsa's changed."""
    plan, _ = _plan(setup_options(arguments))
    _apply(plan)
    advise_warnings(plan.warnings)
    advise_suggestions(plan.suggestions)
    if plan.steps:
        advise_steps(plan.steps)
    return plan.files[0].is_changed


def _init(arguments: argparse.Namespace) -> None:
    options = setup_options(arguments)
    joined, requested = _earlier_labels(options.config)
    labels = _labels(arguments, joined or requested)
    plan, planned = _plan(options)
    if arguments.dry_run:
        for each in (*plan.files, *plan.precautions, *missing_spi_range(planned)):
            advise_file(each, is_dry_run=True)
            if each.is_changed:
                print(dry_run_text(each))
    else:
        _apply(plan)
        add_precautions(missing_spi_range(planned))
        print(_request(load_configuration(options.config), labels))
    advise_warnings(plan.warnings)
    advise_suggestions(plan.suggestions)
    steps = _with_enrolment(plan, planned, is_member=joined == labels)
    if steps:
        advise_steps(steps)
    if arguments.dry_run:
        advise("dry run: nothing was written")


def _plan(options: SetupOptions) -> tuple[Plan, Configuration]:
    survey = survey_host(options.vici)
    advise_survey(survey)
    plan, planned = make_plan(survey, options)
    plan_drop_ins(plan, survey.settings, planned)
    return plan, planned


def _apply(plan: Plan) -> None:
    changed = [each for each in plan.files if each.is_changed]
    for each in changed:
        if not can_write(each.file):
            raise ConfigurationError(f"{each.file}: cannot be written. Run this command as root")
    for each in plan.files:
        if each in changed:
            each.write()
        advise_file(each, is_dry_run=False)
    add_precautions(plan.precautions)


def _with_enrolment(plan: Plan, planned: Configuration, *, is_member: bool) -> list[str]:
    """The plan's steps, with those that bring the gateway into the mesh at their place."""
    if not is_member:
        enrolment = [
            "On the authority's machine, with the request that this command prints:\n"
            "  gossipsa authority admit 'gossipsa-request:...'",
            "On this gateway, with the authority's token:\n  gossipsa join 'gossipsa-token:...'",
        ]
    elif plan.files[0].is_changed:
        enrolment = [f"Restart gossipsa to apply {planned.file}: systemctl restart gossipsa"]
    else:
        enrolment = []
    return [*plan.steps, *enrolment, *plan.last_steps]


def _request(configuration: Configuration, labels: Labels) -> str:
    """The request as text. Creates the private key if there is none."""
    key_file = configuration.private_key_file
    if not path_exists(key_file):
        write_gateway_key(key_file, os.urandom(SEED_BYTES))
        advise(f"created {key_file}, this gateway's private key; never copy it to another host")
    plain = make_request(read_gateway_keys(key_file))
    request = GatewayRequest(
        signing_key=plain.signing_key,
        exchange_key=plain.exchange_key,
        signature=plain.signature,
        name=labels.name,
        site=labels.site,
        zone=labels.zone,
        endpoint=configuration.gateway.mesh_endpoint,
    )
    text = to_text(TextKind.REQUEST, encode(request))
    file = key_file.with_name(_REQUEST_FILE)
    # Without the copy, only the defaults of a repeated run are lost.
    with suppress(ConfigurationError):
        copy = FilePlan(file=file, old=read_if_present(file), new=f"{text}\n")
        if copy.is_changed:
            copy.write()
    return text


def _earlier_labels(config: Path) -> tuple[Labels | None, Labels | None]:
    """The labels of the gateway's mesh identity, and those of its last request."""
    joined = requested = None
    with suppress(ConfigurationError):
        configuration = load_configuration(config)
        with suppress(ConfigurationError):
            identity = read_identity(configuration.identity_file)
            joined = Labels(identity.name, identity.site, identity.zone)
        file = configuration.private_key_file.with_name(_REQUEST_FILE)
        request = take_text(TextKind.REQUEST, read_text(file), decode_gateway_request, whence=file)
        requested = Labels(request.name, request.site, request.zone)
    return joined, requested


def _labels(arguments: argparse.Namespace, earlier: Labels | None) -> Labels:
    given = {key: value for key in Labels._fields if (value := getattr(arguments, key)) is not None}
    labels = (earlier or Labels(socket.gethostname().partition(".")[0]))._replace(**given)
    if not 0 < len(labels.name) <= _NAME_MAX or not is_printable(labels.name) or labels.name == "localhost":
        raise ConfigurationError(
            f"{labels.name!r} cannot be a gateway's name. Give a unique name of up to {_NAME_MAX} printable "
            "characters with --name NAME"
        )
    for option, value in (("--site", labels.site), ("--zone", labels.zone)):
        if len(value) > _NAME_MAX or (value and not is_printable(value)):
            raise ConfigurationError(f"{option} {value!r}: use up to {_NAME_MAX} printable characters")
    return labels


def setup_options(arguments: argparse.Namespace) -> SetupOptions:
    """Parse the options. Raises ConfigurationError."""
    pools = [_parsed("--pool", each, parse_pool) for each in arguments.pool]
    if len(dict(pools)) < len(set(pools)):
        raise ConfigurationError("--pool: a pool has one network. Give each network its own name")
    command = arguments.address_command
    words = () if command is None else _parsed("--address-command", command, _program)
    if words and arguments.address_method not in (None, "command"):
        raise ConfigurationError(
            f"--address-command needs --address-method command, not {arguments.address_method}"
        )
    repeat = ["gossipsa", "init"]
    if arguments.config != CONFIG_FILE:
        repeat += ["--config", str(arguments.config)]
    # A dry run stores nothing, so a proposed command must repeat these options.
    for option in ("name", "site", "zone", "listen", "advertise", "vici") if arguments.dry_run else ():
        if getattr(arguments, option) is not None:
            repeat += [f"--{option}", str(getattr(arguments, option))]
    listen, advertise = (
        None if text is None else _parsed(option, text, _endpoint)
        for option, text in (("--listen", arguments.listen), ("--advertise", arguments.advertise))
    )
    public = [] if arguments.public_address is None else [("addresses", "public", arguments.public_address)]
    return SetupOptions(
        config=arguments.config,
        command=shlex.join(repeat),
        listen=listen,
        advertise=advertise,
        vici=arguments.vici,
        service_addresses=tuple(
            _parsed("--service-address", each, host_address) for each in arguments.service_address
        ),
        standby_for=tuple(
            _parsed("--standby-for", each, network_or_address) for each in arguments.standby_for
        ),
        linked=tuple(_parsed("--linked-address", each, _link) for each in arguments.linked_address),
        address_method=arguments.address_method,
        address_command=words,
        pools=dict(pools),
        settings=(*public, *(_parsed("--set", each, parse_setting) for each in arguments.set)),
    )


def _parsed[Parsed](option: str, text: str, parse: Callable[[str], Parsed]) -> Parsed:
    try:
        return parse(text)
    except ValueError as error:
        raise ConfigurationError(f"{option} {text}: {error}") from None


def _endpoint(text: str) -> Endpoint:
    """An address with or without a port."""
    try:
        return Endpoint(host_address(text.strip("[]")), MESH_PORT)
    except ValueError:
        return parse_endpoint(text, default_port=MESH_PORT)


def _link(text: str) -> tuple[IpAddress, IpAddress]:
    service, equals, address = text.partition("=")
    if not equals:
        raise ValueError("expected SERVICE=ADDRESS, such as 192.0.2.100=10.0.0.100")
    return host_address(service), host_address(address)


def _program(text: str) -> tuple[str, ...]:
    words = tuple(shlex.split(text))
    if not words:
        raise ValueError("expected the path of a program")
    return words
