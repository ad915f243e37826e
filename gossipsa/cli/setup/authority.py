"""The two authorities of a mesh from `gossipsa setup`: the first gateway's key, and the recovery key.

The first gateway's key endorses the recovery key, never the reverse. Endorsements stay in the trust list, so
a key that the recovery key had endorsed could still sign trust lists after its retirement.
"""

import argparse
import os
import time
from pathlib import Path

from gossipsa.cli.authority.authority_key_file import (
    authority_key_text,
    read_authority_key,
    take_authority_key,
)
from gossipsa.cli.authority.passphrases import open_key
from gossipsa.cli.enrolment.enrol import gateway_keys
from gossipsa.cli.enrolment.init import Labels
from gossipsa.cli.setup.terminal import say, secret_text
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import Configuration
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import STANDARD_INPUT, write_private_file
from gossipsa.wire.authority import add_successor, first_trust_list, issue
from gossipsa.wire.enrolment import Invitation
from gossipsa.wire.identity import SERIAL_BYTES, IdentityRequest, MeshIdentity, make_request
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.trust import TrustList

IDENTITY_LIFE_S = 30 * 36_525 * 864
"""30 years. Nothing could renew identities unattended once the first gateway is lost."""


def key_file(configuration: Configuration) -> Path:
    """Where the first gateway keeps its authority key."""
    return configuration.private_key_file.with_name("setup-authority.key")


def keyring_of(configuration: Configuration) -> Keyring:
    """This gateway's newest identity and trust list. Raises ConfigurationError."""
    return configuration.keyring(unix_s=int(time.time()))


def create_mesh(configuration: Configuration, labels: Labels, recovery_file: Path | None) -> Invitation:
    """Create both keys, hand the recovery key to the operator, and admit this gateway."""
    own_seed, recovery_seed = os.urandom(SIGNING_KEY_BYTES), os.urandom(SIGNING_KEY_BYTES)
    own = SigningKey.from_seed(own_seed)
    trust = first_trust_list(f"vpn-{own.public[:2].hex()}", own)
    trust = add_successor(trust, own, SigningKey.from_seed(recovery_seed).public)
    identity = sign(trust, own, make_request(gateway_keys(configuration, trust)), labels, int(time.time()))
    # First, so that an interruption cannot leave a mesh whose recovery key the operator never got.
    if recovery_file is None or recovery_file == STANDARD_INPUT:
        say(
            "\nThis recovery key adds and revokes gateways if this one is lost. It is shown only once.",
            "Keep it secret, and off the gateways:\n",
            f"  {authority_key_text(recovery_seed)}\n",
        )
    else:
        write_private_file(recovery_file, authority_key_text(recovery_seed))
        say(f"Wrote the recovery key to {recovery_file}. Keep it secret, and move it off this gateway.")
    key_file(configuration).unlink(missing_ok=True)
    write_private_file(key_file(configuration), authority_key_text(own_seed))
    return Invitation(identity=identity, trust=trust, seeds=())


def sign(
    trust: TrustList, authority: SigningKey, request: IdentityRequest, labels: Labels, begin_s: int
) -> MeshIdentity:
    """Issue a long-lived mesh identity."""
    return issue(
        trust,
        authority,
        request,
        name=labels.name,
        site=labels.site,
        zone=labels.zone,
        serial=os.urandom(SERIAL_BYTES),
        not_before_s=begin_s,
        not_after_s=begin_s + IDENTITY_LIFE_S,
    )


def own_key(configuration: Configuration) -> SigningKey | None:
    """This gateway's authority key, if it has one that the mesh still trusts."""
    if not path_exists(key_file(configuration)):
        return None
    key = read_authority_key(key_file(configuration), passphrase=None)
    return key if key.public in keyring_of(configuration).trust.authorities else None


def signing_key(configuration: Configuration, recovery_file: Path | None) -> SigningKey:
    """This gateway's authority key, unless it has none or the operator names the recovery key."""
    own = own_key(configuration) if recovery_file is None else None
    return own or recovery_key(configuration, recovery_file)


def recovery_key(configuration: Configuration, file: Path | None) -> SigningKey:
    """Get the recovery key from the operator, without storing it. Raises ConfigurationError."""
    trust = keyring_of(configuration).trust
    if file is not None and file != STANDARD_INPUT:
        key = open_key(argparse.Namespace(key=file, passphrase_file=None))
    elif text := secret_text(STANDARD_INPUT, "Recovery key: ").strip():
        key = take_authority_key(text, whence="the recovery key")
    else:
        raise ConfigurationError(
            "this needs the recovery key that `gossipsa setup` printed on the first gateway. Pass it on "
            "standard input, or with --recovery-key FILE"
        )
    has_successor = any(
        each.predecessor == key.public and each.successor in trust.authorities for each in trust.successions
    )
    if key.public not in trust.authorities or has_successor:
        raise ConfigurationError(
            f"this is not the recovery key of mesh {trust.mesh}. Use the key that `gossipsa setup` printed "
            "on the first gateway, or the key that has replaced it"
        )
    return key
