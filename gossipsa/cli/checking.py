"""`gossipsa check`."""

from __future__ import annotations

import argparse
import socket
import sys
import time
from collections.abc import Iterator
from itertools import zip_longest

import msgspec

from gossipsa.architecture import require_supported
from gossipsa.cli.address_advice import address_complaints, describe_addresses
from gossipsa.cli.asking import add_config, add_json, print_json
from gossipsa.config import Configuration, load_configuration
from gossipsa.mesh.trust_keeper import WARN_DAYS
from gossipsa.wire.keyring import Keyring

_DAY_S = 86_400


class Checked(msgspec.Struct, frozen=True, kw_only=True):
    """What the configuration means: `gossipsa check --json`."""

    configuration: str
    gateway: str
    mesh: str
    site: str
    zone: str
    seeds: tuple[str, ...]
    ike_addresses: tuple[str, ...]
    """Where clients reach the IKE daemon."""
    service_addresses: tuple[str, ...]
    """In words."""
    serial: str
    """Of the identity, in hexadecimal."""
    ends: int
    """When it ends, in Unix seconds."""
    trust_version: int
    warnings: tuple[str, ...]
    local_ike_addresses: tuple[str, ...] = ()
    """The host's side of each of `ike_addresses`, which differs behind a NAT."""


def add_check(parser: argparse.ArgumentParser) -> None:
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
        seeds=tuple(map(str, configuration.gateway.seeds)),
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
    where = f"{checked.configuration}: gateway {checked.gateway} of mesh {checked.mesh}"
    yield f"{where}, {len(checked.seeds)} seeds"
    addresses = (
        public if local in (None, public) else f"{public} (local address {local}, behind a NAT)"
        for public, local in zip_longest(checked.ike_addresses, checked.local_ike_addresses)
    )
    yield f"clients reach the IKE daemon at {', '.join(addresses)}"
    yield from checked.service_addresses
    yield f"identity {checked.serial}: ends {ends}, in {days} days"
    yield f"trust list: version {checked.trust_version}"


def _complaints(configuration: Configuration, keyring: Keyring) -> Iterator[str]:
    yield from address_complaints(configuration)
    if configuration.xfrm is not None:
        yield from _kernel_complaints()
    if keyring.calendar.is_implausible:
        yield "this host's clock is not within the validity of the identity"
    elif keyring.own.not_after_s - int(time.time()) < WARN_DAYS * _DAY_S:
        yield (
            "the identity ends soon: `gossipsa authority renew` at the authority, then "
            "`gossipsa renew FILE` here"
        )


def _kernel_complaints() -> Iterator[str]:
    """What of this host's kernel harms IPsec, with gossipsa or without."""
    from gossipsa.kernel.xfrm.offload_modules import has_segmentation  # noqa: PLC0415

    for family, module in ((socket.AF_INET, "esp4_offload"), (socket.AF_INET6, "esp6_offload")):
        if has_segmentation(family):
            yield (
                f"with the kernel's {module}, large packets of virtual machines can be encrypted under one "
                f"sequence number: `modprobe -r {module}`, and `install {module} /bin/false` in "
                "/etc/modprobe.d/ keep it away"
            )
