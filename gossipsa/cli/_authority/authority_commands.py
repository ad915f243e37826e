"""`gossipsa authority`: the commands that run on the machine that keeps the authority's key."""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Callable
from pathlib import Path

from gossipsa.cli._authority.enrolment_keys import (
    add_enrolment_key,
    create_enrolment_key,
    grant_state,
    moment,
    recorded_grants,
)
from gossipsa.cli._authority.issued_identities import (
    IssuedIdentities,
    begin_issued,
    issued_file,
    issued_under,
)
from gossipsa.cli._authority.issuing import (
    add_admit,
    add_issue,
    add_renew,
    admit_gateway,
    issue_identity,
    like_name,
    read_own_trust_list,
    renew_identities,
)
from gossipsa.cli._authority.passphrases import add_passphrase, make_key, open_key
from gossipsa.cli._common.advice import advise, date
from gossipsa.cli._common.asking import add_json, print_json
from gossipsa.cli._common.text_table import print_table
from gossipsa.cli.host_setup._plan_view import advise_steps
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import read_identity, take_text, trust_list_text, write_file
from gossipsa.plain_text import plain
from gossipsa.wire.authority import add_successor, end_level, first_trust_list, retire, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import SERIAL_BYTES, EnrolledIdentity
from gossipsa.wire.levels import OLDEST_LEVEL
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import Refusal, TrustList, serial_of_level

TRUST_FILE = Path("trust")
KEY_FILE = Path("authority.key")
"""Both defaults are relative to the current directory."""


def add_authority_commands(parser: argparse.ArgumentParser) -> None:
    """Adds its commands to the parser of `gossipsa authority`."""
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")

    def add(name: str, command: Callable[[argparse.Namespace], None], text: str) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=text, description=text, allow_abbrev=False)
        added.set_defaults(command=command)
        added.add_argument(
            "--trust",
            type=Path,
            default=TRUST_FILE,
            metavar="FILE",
            help=f"the mesh's trust list (default: ./{TRUST_FILE})",
        )
        return added

    def add_with_key(
        name: str, command: Callable[[argparse.Namespace], None], text: str
    ) -> argparse.ArgumentParser:
        added = add(name, command, text)
        added.add_argument(
            "--key",
            type=Path,
            default=KEY_FILE,
            metavar="FILE",
            help=f"the authority's private key (default: ./{KEY_FILE})",
        )
        add_passphrase(added, "", "of the authority's key")
        return added

    init = add_with_key("init", _init, "Create a mesh: the authority's key and the first trust list.")
    init.add_argument(
        "--mesh",
        required=True,
        metavar="LABEL",
        help="the mesh's name; meshes with different names never merge",
    )
    init.add_argument(
        "--current-protocol-only",
        action="store_true",
        help="refuse gateways that run version 0.1.0, which has a weaker handshake; recommended for every "
        "new mesh",
    )
    init.add_argument(
        "--if-missing", action="store_true", help="if this mesh exists here, keep it and print its public key"
    )
    add_admit(add_with_key("admit", admit_gateway, "Admit a gateway to the mesh, and print its join token."))
    add_enrolment_key(
        add_with_key(
            "enrolment-key", create_enrolment_key, "Create a secret with which gateways join unattended."
        )
    )
    add_json(add("show", _show, "Show the trust list and the issued mesh identities."))
    add_renew(add_with_key("renew", _renew, "Renew the gateways' mesh identities before they expire."))
    revoked = add_with_key("revoke", _revoke, "Revoke a gateway's mesh identity.")
    which = revoked.add_mutually_exclusive_group(required=True)
    which.add_argument("--name", help="revoke every identity issued so far for the gateway with this name")
    which.add_argument("--identity", type=Path, metavar="FILE", help="revoke only the identity in this file")
    which.add_argument(
        "--serial",
        metavar="HEX",
        help="revoke only the identity with this serial number, or an enrolment key and its gateways",
    )
    revoked.add_argument(
        "--unlisted", action="store_true", help="accept a name or serial number that is not in `trust.issued`"
    )
    _add_dry_run(revoked)
    rotate = add_with_key("rotate", _rotate, "Replace the authority's key with a new one.")
    step = rotate.add_mutually_exclusive_group(required=True)
    step.add_argument(
        "--successor", type=Path, metavar="FILE", help="create a new authority key in FILE, and trust it too"
    )
    step.add_argument(
        "--retire",
        metavar="TEXT",
        help="stop trusting the authority with this public key, as `show` prints it",
    )
    add_passphrase(rotate, "successor-", "of the successor's key")
    _add_dry_run(rotate)
    add_issue(add_with_key("issue", issue_identity, "Sign a mesh identity, to be installed by hand."))
    _add_dry_run(
        add_with_key(
            "end-upgrade", _end_upgrade, "Refuse version 0.1.0 and its weaker handshake from now on."
        )
    )


def _add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="show the effect, and write nothing")


def _init(options: argparse.Namespace) -> None:
    if options.trust.exists():
        if options.if_missing and (trust := read_own_trust_list(options.trust)).mesh == options.mesh:
            print(to_text(TextKind.AUTHORITY, trust.signer))
            return
        raise ConfigurationError(
            f"{options.trust}: already exists, so there is a mesh here. `gossipsa authority show` describes "
            "it. To create another mesh, use another directory. In scripts, add --if-missing"
        )
    seed = os.urandom(SIGNING_KEY_BYTES)
    authority = SigningKey.from_seed(seed)
    trust = first_trust_list(options.mesh, authority)
    if options.current_protocol_only:
        trust = end_level(trust, authority, OLDEST_LEVEL)
    make_key(options.key, seed, options.passphrase_file, no_passphrase=options.no_passphrase)
    _write_trust(options.trust, trust, new_key=options.key)
    begin_issued(options.trust)
    print(to_text(TextKind.AUTHORITY, authority.public))
    advise(
        f"created mesh {trust.mesh}; its authority's public key is printed above",
        f"{options.key} is the authority's private key: back it up, and keep it off the gateways",
    )
    advise_steps(
        [
            "On each gateway:\n  gossipsa init",
            "Here, with the request that `init` prints:\n"
            f"  gossipsa authority admit{_files(options)} 'gossipsa-request:...'",
        ]
    )


def _files(options: argparse.Namespace) -> str:
    """The --key and --trust options that a suggested command must repeat."""
    key = "" if options.key == KEY_FILE else f" --key {options.key}"
    return key + ("" if options.trust == TRUST_FILE else f" --trust {options.trust}")


def _renew(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    grants = recorded_grants(options.trust, trust)
    if not options.identity and any(grant.serial not in trust.revoked_serials for grant in grants):
        advise(
            "warning: gateways that joined with an enrolment key are not recorded here until their first "
            "renewal. To include them, pass the output of `gossipsa enrolled --export` with --identity FILE"
        )
    renew_identities(options)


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
    _write_trust(options.trust, trust, new_key=options.successor)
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


def _end_upgrade(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    if trust.has_ended(OLDEST_LEVEL):
        raise ConfigurationError(f"{options.trust}: the mesh already refuses version 0.1.0")
    _put_out(options, end_level(trust, open_key(options), OLDEST_LEVEL))


def _without_identity(trust_file: Path, trust: TrustList) -> list[str]:
    """The gateways that have no valid identity because their authority is retired."""
    now_s = int(time.time())
    refusals: dict[str, set[Refusal | None]] = {}
    for identity in issued_under(trust_file, trust).identities:
        refusals.setdefault(identity.name, set()).add(trust.refusal(identity, now_s=now_s))
    return sorted(
        name for name, found in refusals.items() if None not in found and Refusal.UNKNOWN_AUTHORITY in found
    )


def _show(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    if options.json:
        print_json(_as_json(options.trust, trust))
        return
    older = "refused" if trust.has_ended(OLDEST_LEVEL) else "allowed (`authority end-upgrade` refuses it)"
    lines = [("Mesh", trust.mesh), ("Trust list", f"version {trust.version}")]
    lines += [("Authority", to_text(TextKind.AUTHORITY, authority)) for authority in trust.authorities]
    lines.append(("gossipsa 0.1.0", older))
    upgrade = serial_of_level(OLDEST_LEVEL)
    lines += [("Revoked serial", serial.hex()) for serial in trust.revoked_serials if serial != upgrade]
    for entry in trust.revoked_names:
        until = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(entry.until_s))
        lines.append(("Revoked name", f"{entry.name} (identities issued up to {until})"))
    for label, text in lines:
        print(f"{label + ':':<16}{plain(text)}")
    rows = []
    for identity in issued_under(options.trust, trust).identities:
        refusal = trust.refusal(identity, now_s=int(time.time()))
        state = refusal.value if refusal else "valid"
        rows.append((identity.name, identity.serial.hex(), date(identity.not_after_s), state))
    print()
    if rows:
        print_table(("GATEWAY", "SERIAL", "EXPIRES", "STATUS"), rows)
    else:
        print(f"No issued identities are recorded in {issued_file(options.trust)}.")
    keys = [
        (
            grant.serial.hex(),
            " ".join(grant.delegation.names),
            str(grant.delegation.gateways_max),
            moment(grant.delegation.closes_s),
            grant_state(grant, trust, now_s=int(time.time())),
        )
        for grant in recorded_grants(options.trust, trust)
    ]
    if keys:
        print()
        print_table(("ENROLMENT KEY", "NAMES", "MAX GATEWAYS", "EXPIRES", "STATUS"), keys)


def _as_json(file: Path, trust: TrustList) -> dict[str, object]:
    upgrade = serial_of_level(OLDEST_LEVEL)
    now_s = int(time.time())
    return {
        "mesh": trust.mesh,
        "version": trust.version,
        "authorities": [to_text(TextKind.AUTHORITY, authority) for authority in trust.authorities],
        "upgrade_ended": trust.has_ended(OLDEST_LEVEL),
        "revoked_serials": [serial.hex() for serial in trust.revoked_serials if serial != upgrade],
        "revoked_names": [{"name": each.name, "until": each.until_s} for each in trust.revoked_names],
        "issued": [
            {
                "name": identity.name,
                "serial": identity.serial.hex(),
                "ends": identity.not_after_s,
                "refusal": refusal.value if (refusal := trust.refusal(identity, now_s=now_s)) else "",
            }
            for identity in issued_under(file, trust).identities
        ],
        "enrolment_keys": [
            {
                "serial": grant.serial.hex(),
                "names": list(grant.delegation.names),
                "max_gateways": grant.delegation.gateways_max,
                "ends": grant.delegation.closes_s,
                "state": grant_state(grant, trust, now_s=now_s),
            }
            for grant in recorded_grants(file, trust)
        ],
    }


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


def _write_trust(file: Path, trust: TrustList, *, new_key: Path | None = None) -> None:
    """Write the trust list. On failure, delete the key just created for it and raise ConfigurationError."""
    try:
        write_file(file, trust_list_text(encode(trust)))
    except ConfigurationError:
        if new_key is not None:
            new_key.unlink(missing_ok=True)
        raise


def _put_out(options: argparse.Namespace, trust: TrustList) -> None:
    """Write the new version of the trust list, except in a dry run."""
    if options.dry_run:
        print(f"Dry run: trust list version {trust.version} was not written to {options.trust}.")
        return
    _write_trust(options.trust, trust)
    _tell_version(options.trust, trust)


def _tell_version(file: Path, trust: TrustList) -> None:
    print(f"Wrote trust list version {trust.version} to {file}.")
    print(f"To apply it, copy it to any one gateway and run there: gossipsa trust {file.name}")
