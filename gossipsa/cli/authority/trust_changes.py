"""`gossipsa authority revoke`, `rotate` and `end-upgrade`: each signs a new version of the trust list."""

import argparse
import os
import time
from pathlib import Path

from gossipsa.cli.authority.issued_identities import (
    IssuedIdentities,
    issued_file,
    issued_under,
    recorded_grants,
)
from gossipsa.cli.authority.issuing import like_name, read_own_trust_list
from gossipsa.cli.authority.passphrases import add_passphrase, make_key, open_key
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise
from gossipsa.cli.setup.plan.plan_view import advise_steps
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import read_identity, take_text, trust_list_text, write_file
from gossipsa.wire.authority import add_successor, retire, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import SERIAL_BYTES, EnrolledIdentity
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import OLD_HANDSHAKE_SERIAL, Refusal, TrustList


def add_revoke(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Writes a new version of the trust list. The revocation takes effect when you install that list on "
        "any one gateway with `gossipsa trust`.",
        examples=[
            ("Show what would be revoked", "gossipsa authority revoke --name gw3 --dry-run"),
            ("Revoke a stolen or retired gateway", "gossipsa authority revoke --name gw3"),
        ],
    )
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("--name", help="revoke every identity issued so far for the gateway with this name")
    which.add_argument("--identity", type=Path, metavar="FILE", help="revoke only the identity in this file")
    which.add_argument(
        "--serial",
        metavar="HEX",
        help="revoke only the identity with this serial number, or an enrolment key and its gateways",
    )
    parser.add_argument(
        "--unlisted", action="store_true", help="accept a name or serial number that is not in `trust.issued`"
    )
    _add_dry_run(parser)
    parser.set_defaults(command=_revoke)


def _revoke(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    issued = issued_under(options.trust, trust)
    serials: tuple[bytes, ...] = ()
    names: tuple[str, ...] = ()
    if options.name is not None:
        names = (options.name,)
    elif options.identity is not None:
        identity = read_identity(options.identity)
        if identity.mesh != trust.mesh or not trust.has_known(identity.authority):
            raise ConfigurationError(
                f"{options.identity}: this identity was not issued by an authority of {options.trust} (mesh "
                f"{trust.mesh}). Nothing was revoked"
            )
        if isinstance(identity, EnrolledIdentity):
            raise ConfigurationError(
                f"{options.identity}: shares its serial number with all gateways of its enrolment key, so "
                f"nothing was revoked. Use --name '{identity.name}', or for all of them "
                f"--serial {identity.serial.hex()}"
            )
        serials = (identity.serial,)
    else:
        serials = (_serial(options.serial),)
    hit = [one for one in issued.identities if one.name in names or one.serial in serials]
    grants = recorded_grants(options.trust, trust)
    keys = [grant for grant in grants if grant.serial in serials]
    if not hit and any(grant.delegation.allows(name) for grant in grants for name in names):
        advise(
            f"warning: only an enrolment key allows the name {options.name}, so it may be misspelt. "
            "`gossipsa trust` shows which gateway is expelled"
        )
    elif not hit and not keys and not options.unlisted and options.identity is None:
        _check_unlisted(options.name or options.serial, issued, issued_file(options.trust))
    now_s = int(time.time())
    changed = revoke(trust, open_key(options), serials=serials, names=names, now_s=now_s)
    _put_out(options, changed)
    for grant in keys:
        advise(
            f"the new list refuses enrolment key {grant.serial.hex()}, and expels the gateways that joined "
            "with it and have not been renewed since"
        )
    for grant in grants:
        if grant.serial not in trust.revoked_serials and any(map(grant.delegation.allows, names)):
            serial = grant.serial.hex()
            advise(
                f"the new list closes enrolment key {serial} to new gateways, because {options.name} may "
                "have it. If that host was stolen, remove it from all seeds, renew the gateways in `gossipsa "
                f"enrolled`, and revoke the key too, even if it has expired: --serial {serial}"
            )
    for one in hit:
        before = trust.refusal(one, now_s=now_s)
        verb = (
            "would be revoked" if options.dry_run else "is revoked as soon as the gateways have the new list"
        )
        effect = f"was already invalid ({before.value})" if before else verb
        advise(f"identity {one.serial.hex()} of {one.name} {effect}")
    for one in issued.identities:
        if changed.refusal(one, now_s=now_s) is None and any(one.has_keys_of(other) for other in hit):
            advise(
                f"warning: identity {one.serial.hex()} of {one.name} has the same key, and stays valid. "
                f"If the key was stolen, revoke with --name '{one.name}'"
            )


def _check_unlisted(wanted: str, issued: IssuedIdentities, file: Path) -> None:
    """Refuse an unknown name: after a typing error, a stolen key would stay valid unnoticed."""
    like = like_name(wanted, issued.names)
    if like:
        raise ConfigurationError(
            f"no identity was issued for {wanted}, so nothing was revoked. Did you mean {like}?"
        )
    if issued.is_complete:
        names = ", ".join(issued.names) or "none"
        raise ConfigurationError(
            f"{wanted} is not in {file}, so nothing was revoked. Listed gateways: {names}. "
            "If the identity was issued elsewhere, or by version 0.1.0, add --unlisted"
        )
    advise(f"warning: {wanted} is not in {file}, but that list is incomplete. Check the spelling")


def _serial(text: str) -> bytes:
    try:
        serial = bytes.fromhex(text)
    except ValueError:
        serial = b""
    if len(serial) != SERIAL_BYTES:
        raise ConfigurationError(
            f"--serial {text}: must be {2 * SERIAL_BYTES} hexadecimal digits, as `gossipsa "
            "authority show` prints"
        )
    return serial


def add_rotate(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "A rotation has three steps: add a successor, renew all identities with the successor's key, and "
        "retire the old authority. Install the result of each step on one gateway before you start the next.",
        examples=[
            (
                "Create a successor, and trust both authorities",
                "gossipsa authority rotate --successor next.key",
            ),
            ("Renew all identities with the new key", "gossipsa authority renew --key next.key"),
            (
                "Stop trusting the old authority",
                "gossipsa authority rotate --key next.key --retire 'gossipsa-authority:...'",
            ),
        ],
    )
    step = parser.add_mutually_exclusive_group(required=True)
    step.add_argument(
        "--successor", type=Path, metavar="FILE", help="create a new authority key in FILE, and trust it too"
    )
    step.add_argument(
        "--retire",
        metavar="TEXT",
        help="stop trusting the authority with this public key, as `show` prints it",
    )
    add_passphrase(parser, "successor-", "of the successor's key")
    _add_dry_run(parser)
    parser.set_defaults(command=_rotate)


def _rotate(options: argparse.Namespace) -> None:
    trust, authority = read_own_trust_list(options.trust), open_key(options)
    if options.retire is not None:
        retired = take_text(TextKind.AUTHORITY, options.retire, bytes, whence="--retire")
        trust = retire(trust, authority, retired)
        _put_out(options, trust)
        left = _without_identity(options.trust, trust)
        if left:
            advise(
                f"warning: the new list would expel {', '.join(left)}. "
                "Before you install it, run `gossipsa authority renew` here and `gossipsa renew` "
                "on one gateway"
            )
        return
    seed = os.urandom(SIGNING_KEY_BYTES)
    trust = add_successor(trust, authority, SigningKey.from_seed(seed).public)
    if options.dry_run:
        _put_out(options, trust)
        return
    make_key(
        options.successor,
        seed,
        options.successor_passphrase_file,
        no_passphrase=options.no_successor_passphrase,
    )
    write_trust(options.trust, trust, new_key=options.successor)
    _tell_version(options.trust, trust)
    files = f"--key {options.successor} --trust {options.trust}"
    advise(f"created {options.successor}, the successor's private key: back it up")
    advise_steps(
        [
            "Install the new trust list, as shown above.",
            "Renew all identities with the new key, and install them with `gossipsa renew` on one gateway:\n"
            f"  gossipsa authority renew {files}",
            "Only then retire the old authority, and install that trust list too:\n"
            f"  gossipsa authority rotate {files} --retire {to_text(TextKind.AUTHORITY, authority.public)}",
        ]
    )


def _without_identity(trust_file: Path, trust: TrustList) -> list[str]:
    """The gateways that have no valid identity because their authority is retired."""
    now_s = int(time.time())
    refusals: dict[str, set[Refusal | None]] = {}
    for identity in issued_under(trust_file, trust).identities:
        refusals.setdefault(identity.name, set()).add(trust.refusal(identity, now_s=now_s))
    return sorted(
        name for name, found in refusals.items() if None not in found and Refusal.UNKNOWN_AUTHORITY in found
    )


def add_end_upgrade(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Version 0.8.0 accepts a weaker handshake unless the trust list forbids it. Later versions never "
        "do, and new trust lists forbid it from the start. Install the new list with `gossipsa trust`.",
        examples=[("Forbid the retired handshake", "gossipsa authority end-upgrade")],
    )
    _add_dry_run(parser)
    parser.set_defaults(command=_end_upgrade)


def _end_upgrade(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    if OLD_HANDSHAKE_SERIAL in trust.revoked_serials:
        print(f"{options.trust}: already forbids the retired handshake, and was left unchanged.")
        return
    _put_out(options, revoke(trust, open_key(options), serials=(OLD_HANDSHAKE_SERIAL,), now_s=0))


def _add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="show the effect, and write nothing")


def _put_out(options: argparse.Namespace, trust: TrustList) -> None:
    """Write the new version of the trust list, except in a dry run."""
    if options.dry_run:
        print(f"Dry run: trust list version {trust.version} was not written to {options.trust}.")
        return
    write_trust(options.trust, trust)
    _tell_version(options.trust, trust)


def write_trust(file: Path, trust: TrustList, *, new_key: Path | None = None) -> None:
    """Write the trust list. On failure, delete the key just created for it and raise ConfigurationError."""
    try:
        write_file(file, trust_list_text(encode(trust)))
    except ConfigurationError:
        if new_key is not None:
            new_key.unlink(missing_ok=True)
        raise


def _tell_version(file: Path, trust: TrustList) -> None:
    print(f"Wrote trust list version {trust.version} to {file}.")
    print(f"To apply it, copy it to any one gateway and run there: gossipsa trust {file.name}")
