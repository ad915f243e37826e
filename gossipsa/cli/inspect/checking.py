"""`gossipsa check`: validates the configuration and key files, without the daemon."""

import argparse
import shutil
import socket
import sys
import time
from collections.abc import Iterator
from itertools import zip_longest

import msgspec

from gossipsa.backends.kernel.architecture import require_supported
from gossipsa.backends.strongswan.files.configuration_file import is_enabled, strongswan_setting
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, print_json
from gossipsa.core.mesh.trust_keeper import WARN_DAYS
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.plain_text import plain, plural
from gossipsa.wire.keyring import Keyring
lazy from gossipsa.backends.kernel.xfrm.codec.offload_modules import has_segmentation
lazy from gossipsa.daemon.features.notify.checks import broken_programs

ROAM_EVENTS = "charon.plugins.kernel-netlink.roam_events"
_DAY_S = 86_400


class Checked(msgspec.Struct, frozen=True, kw_only=True):
    """The effective configuration, as `gossipsa check --json` prints it."""

    configuration: str
    """The path of the configuration file."""
    gateway: str
    """The gateway's name, from its mesh identity."""
    mesh: str
    """The name of the mesh."""
    site: str
    """The site in the mesh identity."""
    zone: str
    """The failure zone in the mesh identity."""
    seeds: tuple[str, ...]
    """The seeds through which the gateway joins the mesh."""
    ike_addresses: tuple[str, ...]
    """The addresses at which clients reach the IKE daemon."""
    service_addresses: tuple[str, ...]
    """Sentences that describe the service addresses."""
    serial: str
    """The serial number of the mesh identity, in hexadecimal."""
    ends: int
    """When the mesh identity expires, in Unix seconds."""
    trust_version: int
    """The version of the trust list."""
    warnings: tuple[str, ...]
    """Settings that are valid but likely to cause harm."""
    local_ike_addresses: tuple[str, ...] = ()
    """The local address behind each of `ike_addresses`. It differs behind a NAT."""


def add_check(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Reads the configuration, the private key, the mesh identity and the trust list. The daemon need "
        "not be running. The exit status is 78 if one of them is unusable. To check strongSwan and the other "
        "gateways too, use `gossipsa doctor`.",
        examples=[
            ("Check the installed configuration", "sudo gossipsa check"),
            ("Check a file before you install it", "sudo gossipsa check --config /etc/gossipsa/new.toml"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.set_defaults(command=_check)


def _check(options: argparse.Namespace) -> None:
    require_supported()
    configuration = load_configuration(options.config)
    keyring = configuration.keyring(unix_s=int(time.time()))
    own = keyring.own
    checked = Checked(
        configuration=str(options.config),
        gateway=own.name,
        mesh=own.mesh,
        site=own.site,
        zone=own.zone,
        seeds=tuple(map(str, (*configuration.gateway.seeds, *configuration.seed_names))),
        ike_addresses=tuple(map(str, configuration.gateway.ike_addresses)),
        local_ike_addresses=tuple(map(str, configuration.gateway.local_ike_addresses)),
        service_addresses=tuple(describe_addresses(configuration)),
        serial=own.serial.hex(),
        ends=own.not_after_s,
        trust_version=keyring.trust.version,
        warnings=tuple(_complaints(configuration, keyring)),
    )
    if options.json:
        print_json(checked)
        return
    for line in _describe(checked):
        print(line)
    for complaint in checked.warnings:
        print(f"warning: {complaint}", file=sys.stderr)


def _describe(checked: Checked) -> Iterator[str]:
    ends = time.strftime("%Y-%m-%d", time.gmtime(checked.ends))
    days = (checked.ends - int(time.time())) // _DAY_S
    addresses = (
        public if local in (None, public) else f"{public} (local address {local}, behind a NAT)"
        for public, local in zip_longest(checked.ike_addresses, checked.local_ike_addresses)
    )
    yield f"{checked.configuration} is valid."
    rows = [
        ("Gateway", f"{checked.gateway}, in mesh {checked.mesh}"),
        ("Seeds", ", ".join(checked.seeds) or "none"),
        ("IKE addresses", ", ".join(addresses)),
        *(("Service addresses", line) for line in checked.service_addresses),
        ("Mesh identity", f"{checked.serial}, expires on {ends} (in {plural(days, 'day')})"),
        ("Trust list", f"version {checked.trust_version}"),
    ]
    yield from (f"  {label + ':':<19}{plain(text)}" for label, text in rows)


def _complaints(configuration: Configuration, keyring: Keyring) -> Iterator[str]:
    yield from address_complaints(configuration)
    yield from _absent_from_host(configuration)
    if configuration.xfrm is not None:
        yield from _kernel_complaints()
    if keyring.calendar.is_implausible:
        yield "this host's clock is outside the validity period of its mesh identity. Check NTP"
    elif keyring.own.not_after_s - int(time.time()) < WARN_DAYS * _DAY_S:
        yield (
            f"the mesh identity expires within {WARN_DAYS} days. Run `gossipsa authority renew` on the "
            "authority's machine, then `gossipsa renew FILE` on one gateway"
        )


def _absent_from_host(configuration: Configuration) -> Iterator[str]:
    """Interfaces and programs that this host lacks. They may appear later, so the file is still valid."""
    track, addresses = configuration.track, configuration.address_backend
    for key, names in (
        ("track.interfaces", track.interfaces),
        ("addresses.interface", (addresses.interface,)),
    ):
        for name in filter(None, names):
            try:
                socket.if_nametoindex(name)
            except OSError, ValueError:
                yield f'{key}: this host has no interface "{plain(name)}". `ip link` lists the names'
    for key, command in (("track.command", track.command), ("addresses.command", addresses.command)):
        if command and shutil.which(command[0]) is None:
            yield f'{key}: "{plain(command[0])}" is missing or not executable. Check its path and mode'
    if configuration.notify:
        yield from (
            plain(f"notify: {each.cause}") for each in broken_programs(configuration, is_sandboxed=False)
        )


def _kernel_complaints() -> Iterator[str]:
    """Warnings about kernel modules that harm IPsec, with or without gossipsa."""
    for family, module in ((socket.AF_INET, "esp4_offload"), (socket.AF_INET6, "esp6_offload")):
        if has_segmentation(family):
            yield (
                f"the kernel module {module} can encrypt several segments of a virtual machine's large "
                f"packet with the same sequence number. Unload it with `modprobe -r {module}`, and add "
                f"`install {module} /bin/false` to a file in /etc/modprobe.d/"
            )


def describe_addresses(configuration: Configuration) -> Iterator[str]:
    """Describes the configured service addresses; yields nothing if there are none."""
    settings = configuration.gateway.addresses
    if settings.own:
        yield f"service addresses, moved by {configuration.address_backend.by}: {_listed(settings.own)}"
    if settings.takes:
        yield f"standby for service addresses in {_listed(settings.takes)}"
    for group in configuration.address_backend.group:
        yield f"address group: {', '.join(map(str, group.members))}"


def address_complaints(configuration: Configuration) -> Iterator[str]:
    """Settings that would harm the clients of service addresses."""
    settings = configuration.gateway.addresses
    if not settings.has_any or configuration.charon is None:
        return
    try:
        # `check` does not ask which daemon runs. charon-systemd reads its own section first.
        value = strongswan_setting(ROAM_EVENTS.replace("charon", "charon-systemd", 1))
        follows = is_enabled(value or strongswan_setting(ROAM_EVENTS), default=True)
    except OSError as error:
        yield f"cannot find out whether {ROAM_EVENTS} is `no`: {error.filename}: {error.strerror}"
        return
    if follows:
        yield (
            f"{ROAM_EVENTS} is not `no`: whenever a service address is added or removed, charon announces "
            "other addresses to its clients, and some clients lose their connection. Set it to `no`, and "
            "restart charon"
        )
    if settings.own and not settings.takes:
        yield (
            "this gateway is not a standby for any other gateway's service address: "
            "add their networks to `[addresses] takes`"
        )


def _listed(values: tuple[object, ...]) -> str:
    return ", ".join(map(str, values))
