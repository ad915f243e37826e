"""`gossipsa enrol`: configures a gateway and joins the mesh with an enrolment key, in one unattended step."""

import argparse
import os
import time
from pathlib import Path

from gossipsa.cli.authority.enrolment_keys import moment
from gossipsa.cli.authority.issuing import seed_argument
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise, date
from gossipsa.cli.enrolment.init import add_setup_options, configure_host, wanted_labels
from gossipsa.cli.enrolment.join import add_start_options, install_and_start
from gossipsa.config_files.input_files import path_exists
from gossipsa.config_files.seeds import SeedName
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.state.state_files import newest_identity, newest_trust_list
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.key_files import (
    read_enrolment_key,
    read_gateway_keys,
    read_identity,
    read_trust_list,
    write_gateway_key,
)
from gossipsa.wire.enrolment import Invitation
from gossipsa.wire.enrolment_key import EnrolmentKey, enrol
from gossipsa.wire.gateway_keys import SEED_BYTES, GatewayKeys
from gossipsa.wire.identity import EnrolledIdentity, MeshIdentity
from gossipsa.wire.trust import CLOCK_TOLERANCE_S, TrustList

_NEW_KEY = "Create a new key with `gossipsa authority enrolment-key`"


def add_enrol(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Does the work of `init`, `authority admit` and `join` without the authority and without prompts. "
        "The enrolment key is not stored. See examples/ansible/README.md.",
        "You can repeat the command: a gateway that has a valid mesh identity keeps it, even if the key has "
        "expired. A newer key renews an identity that came from an enrolment key.",
        examples=[("Join with a key from a file", "sudo gossipsa enrol /run/enrolment.key --site ams1")],
    )
    parser.add_argument(
        "key",
        type=Path,
        metavar="FILE",
        help="a file with the output of `gossipsa authority enrolment-key`, or - for standard input",
    )
    add_setup_options(parser)
    parser.add_argument(
        "--seed",
        action="append",
        type=seed_argument,
        default=[],
        metavar="HOST[:PORT]",
        help="a gateway to contact, besides those in the key; repeatable",
    )
    add_start_options(parser)
    parser.set_defaults(command=_enrol, dry_run=False)


def _enrol(options: argparse.Namespace) -> None:
    key, now_s = read_enrolment_key(options.key), int(time.time())
    labels = wanted_labels(options)
    present, trust = membership(options.config, key, now_s=now_s)
    has_labels = present is not None and (present.name, present.site, present.zone) == labels
    if present is not None and has_labels and not extends(key, present, trust, now_s=now_s):
        _start(options, key, present, trust, is_reconfigured=configure_host(options))
        return
    if present is not None and not isinstance(present, EnrolledIdentity):
        raise ConfigurationError(
            f"the authority has admitted this gateway as {present.name}, and an enrolment key cannot "
            "change its name, site or zone. Use `gossipsa init`, `authority admit` and `join`"
        )
    if (obstacle := key_obstacle(key, trust, labels.name, now_s=now_s)) is not None:
        raise ConfigurationError(obstacle)
    is_reconfigured = configure_host(options)
    keys = gateway_keys(load_configuration(options.config), trust)
    # The later identity wins, and the authority's clock may be ahead of this host's.
    begin_s = max(now_s, key.grant.delegation.issued_s, present.not_before_s + 1 if present else 0)
    identity = enrol(key, keys, name=labels.name, site=labels.site, zone=labels.zone, now_s=begin_s)
    _start(options, key, identity, trust, is_reconfigured=is_reconfigured)


def membership(config: Path, key: EnrolmentKey, *, now_s: int) -> tuple[MeshIdentity | None, TrustList]:
    """This gateway's mesh identity if it has a usable one, and the newest trust list."""
    if not path_exists(config):
        return None, key.trust
    configuration = load_configuration(config)
    if not (path_exists(configuration.identity_file) and path_exists(configuration.trust_file)):
        return None, key.trust
    state = configuration.state_directory
    identity = newest_identity(read_identity(configuration.identity_file), state)
    trust = newest_trust_list(read_trust_list(configuration.trust_file), state)
    if trust.accepts(key.trust):
        trust = key.trust
    if trust.mesh != key.trust.mesh or not trust.has_known(key.grant.authority):
        raise ConfigurationError(
            f"this gateway is {identity.name} of mesh {identity.mesh}, but the enrolment key is for mesh "
            f"{key.trust.mesh} of another authority. To move it to that mesh, delete "
            f"{configuration.identity_file}, {configuration.trust_file} and {state}, and run this command "
            "again"
        )
    key_file = configuration.private_key_file
    has_keys = path_exists(key_file) and read_gateway_keys(key_file).signing.public == identity.signing_key
    is_valid = trust.refusal(identity, now_s=max(now_s, identity.not_before_s)) is None
    return identity if has_keys and is_valid else None, trust


def extends(key: EnrolmentKey, present: MeshIdentity, trust: TrustList, *, now_s: int) -> bool:
    """Return True if the key is newer than the one that enrolled this gateway, and can renew its identity."""
    return (
        isinstance(present, EnrolledIdentity)
        and key.grant.serial != present.serial
        and key.grant.delegation.issued_s >= present.delegation.issued_s
        and key_obstacle(key, trust, present.name, now_s=now_s) is None
    )


def key_obstacle(
    key: EnrolmentKey, trust: TrustList, name: str, *, now_s: int, remedy: str = _NEW_KEY
) -> str | None:
    """Why the mesh would refuse an identity from this key, as far as this host can tell."""
    grant, limits = key.grant, key.grant.delegation
    subject = f"enrolment key {grant.serial.hex()}"
    if grant.serial in trust.revoked_serials or grant.authority not in trust.authorities:
        return f"{subject} was revoked, or its authority was retired. {remedy}"
    if now_s > limits.closes_s:
        return f"{subject} expired at {moment(limits.closes_s)}. {remedy}"
    if now_s + CLOCK_TOLERANCE_S < limits.issued_s:
        return (
            f"{subject} was created on {date(limits.issued_s)}, but this host's clock says {moment(now_s)}. "
            "Synchronise the clock (NTP)"
        )
    if not limits.allows(name):
        return (
            f"{subject} is for gateways named {' or '.join(limits.names)}, not {name}. Use --name NAME, or "
            "another key"
        )
    if trust.takes_back(name, grant.serial, limits.issued_s):
        return f"the name {name} was revoked after {subject} was created. {remedy}"
    if trust.closed_s(limits) is not None:
        return f"{subject} is closed, because a gateway that may have it was revoked. {remedy}"
    return None


def gateway_keys(configuration: Configuration, trust: TrustList) -> GatewayKeys:
    """Return this gateway's keys, which are created if they are missing or their identity was revoked.

    A new identity for a stolen private key would readmit the thief, because identities are public.
    """
    file = configuration.private_key_file
    if path_exists(file) and path_exists(configuration.identity_file):
        former = newest_identity(read_identity(configuration.identity_file), configuration.state_directory)
        if trust.is_revoked(former) and read_gateway_keys(file).signing.public == former.signing_key:
            file.unlink()
            advise(f"deleted {file}, because the mesh identity for this private key was revoked")
    if not path_exists(file):
        write_gateway_key(file, os.urandom(SEED_BYTES))
        advise(f"created {file}; never copy it to another host, or into an image")
    return read_gateway_keys(file)


def _start(
    options: argparse.Namespace,
    key: EnrolmentKey,
    identity: MeshIdentity,
    trust: TrustList,
    *,
    is_reconfigured: bool,
) -> None:
    seeds = dict.fromkeys((*options.seed, *key.all_seeds))
    invitation = Invitation(
        identity=identity,
        trust=trust,
        seeds=tuple(each for each in seeds if isinstance(each, Endpoint)),
        seed_names=tuple(each for each in seeds if isinstance(each, SeedName)),
    )
    install_and_start(options, invitation, is_reconfigured=is_reconfigured)
