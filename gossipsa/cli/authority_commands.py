"""`gossipsa authority`: the operator's commands, on the machine where the authority's key is kept."""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Callable
from pathlib import Path

from gossipsa.cli.advice import advise, date
from gossipsa.cli.asking import add_json, print_json
from gossipsa.cli.issued_identities import (
    IssuedIdentities,
    begin_issued,
    issued_file,
    issued_under,
)
from gossipsa.cli.issuing import (
    add_admit,
    add_issue,
    add_renew,
    admit_gateway,
    issue_identity,
    like_name,
    renew_identities,
)
from gossipsa.cli.passphrases import add_passphrase, make_key, open_key
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import read_identity, read_trust_list, take_text, trust_list_text, write_file
from gossipsa.wire.authority import add_successor, end_level, first_trust_list, retire, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import SERIAL_BYTES
from gossipsa.wire.levels import OLDEST_LEVEL
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import Refusal, TrustList, serial_of_level

TRUST_FILE = Path("trust")
KEY_FILE = Path("authority.key")
"""In the directory where the command is typed."""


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
            help=f"the mesh's trust list, default: {TRUST_FILE}",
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
            help=f"the authority's private key, default: {KEY_FILE}",
        )
        add_passphrase(added, "", "of the key")
        return added

    init = add_with_key("init", _init, "Make the authority of a new mesh: its key, and the first trust list.")
    init.add_argument("--mesh", required=True, metavar="LABEL", help="two meshes with two labels never merge")
    init.add_argument(
        "--current-protocol-only",
        action="store_true",
        help="refuse gateways of the first release and its weaker handshake, as after `end-upgrade`; "
        "recommended for every new mesh",
    )
    add_issue(add_with_key("issue", issue_identity, "Sign the identity of a gateway, and print it."))
    add_admit(
        add_with_key(
            "admit", admit_gateway, "Sign the identity of a gateway, and print its token to join with."
        )
    )
    add_renew(
        add_with_key(
            "renew",
            renew_identities,
            "Sign the identities of all gateways anew, for the keys that they have.",
        )
    )
    revoked = add_with_key("revoke", _revoke, "Take identities back, in the next version of the trust list.")
    which = revoked.add_mutually_exclusive_group(required=True)
    which.add_argument("--name", help="all identities issued for this gateway until now")
    which.add_argument("--identity", type=Path, metavar="FILE", help="this identity alone")
    which.add_argument("--serial", metavar="HEX", help="the identity with this serial")
    revoked.add_argument(
        "--unlisted", action="store_true", help="also if it is not among the identities issued here"
    )
    _add_dry_run(revoked)
    rotate = add_with_key(
        "rotate", _rotate, "Give way to another authority: first let it be trusted too, later retire the old."
    )
    step = rotate.add_mutually_exclusive_group(required=True)
    step.add_argument("--successor", type=Path, metavar="FILE", help="make the key of the next authority")
    step.add_argument("--retire", metavar="TEXT", help="the authority to trust no more, as `show` prints it")
    add_passphrase(rotate, "successor-", "of the successor's key")
    _add_dry_run(rotate)
    _add_dry_run(
        add_with_key(
            "end-upgrade",
            _end_upgrade,
            "Refuse gateways of the first release and its weaker handshake. No gateway can then be "
            "downgraded to that release.",
        )
    )
    add_json(add("show", _show, "Print what the trust list says."))


def _add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="say what would follow, and write nothing")


def _init(options: argparse.Namespace) -> None:
    if options.trust.exists():
        raise ConfigurationError(f"{options.trust}: is there already: a mesh begins once")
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
        f"{options.key} signs for mesh {trust.mesh}: keep it off the gateways, and have a backup",
        "the line above names the authority, for `rotate --retire` one day; `show` prints it again",
        "next, on each gateway: gossipsa init",
        f"then here, with the line that it prints: gossipsa authority admit{_files(options)} "
        "'gossipsa-request:...'",
    )


def _files(options: argparse.Namespace) -> str:
    """The options that say where key and trust list are, if the next command needs them."""
    key = "" if options.key == KEY_FILE else f" --key {options.key}"
    return key + ("" if options.trust == TRUST_FILE else f" --trust {options.trust}")


def _revoke(options: argparse.Namespace) -> None:
    trust = read_trust_list(options.trust)
    issued = issued_under(options.trust, trust)
    serials: tuple[bytes, ...] = ()
    names: tuple[str, ...] = ()
    if options.name is not None:
        names = (options.name,)
    elif options.identity is not None:
        identity = read_identity(options.identity)
        if identity.mesh != trust.mesh or not trust.has_known(identity.authority):
            raise ConfigurationError(f"{options.identity}: is not of the mesh of {options.trust}")
        serials = (identity.serial,)
    else:
        serials = (_serial(options.serial),)
    hit = [one for one in issued.identities if one.name in names or one.serial in serials]
    if not hit and not options.unlisted and options.identity is None:
        _check_unlisted(options.name or options.serial, issued, issued_file(options.trust))
    now_s = int(time.time())
    changed = revoke(trust, open_key(options), serials=serials, names=names, now_s=now_s)
    _put_out(options, changed)
    for one in hit:
        before = trust.refusal(one, now_s=now_s)
        advise(
            f"identity {one.serial.hex()} of {one.name}: "
            + (
                f"did not count before: {before.value}"
                if before
                else "counts until the gateways have that list"
            )
        )
    for one in issued.identities:
        if changed.refusal(one, now_s=now_s) is None and any(one.has_keys_of(other) for other in hit):
            advise(
                f"warning: identity {one.serial.hex()} of {one.name} is for the same key, and goes on "
                f"counting. If the key is stolen: --name '{one.name}'"
            )


def _check_unlisted(wanted: str, issued: IssuedIdentities, file: Path) -> None:
    """Of a name that is misspelt the stolen key would stay valid, and nobody would know."""
    like = like_name(wanted, issued.names)
    if like:
        raise ConfigurationError(f"no identity was issued for {wanted}, but for {like}: nothing is revoked")
    if issued.is_complete:
        names = ", ".join(issued.names) or "none"
        raise ConfigurationError(
            f"{wanted} is not in {file}: nothing is revoked. Gateways there: {names}. "
            "If the identity was issued elsewhere, or by an earlier release: --unlisted"
        )
    advise(f"warning: {wanted} is not in {file}, which lists no earlier identities: is it spelt so?")


def _rotate(options: argparse.Namespace) -> None:
    trust, authority = read_trust_list(options.trust), open_key(options)
    if options.retire is not None:
        retired = take_text(TextKind.AUTHORITY, options.retire, bytes, whence="--retire")
        trust = retire(trust, authority, retired)
        _put_out(options, trust)
        left = _without_identity(options.trust, trust)
        if left:
            advise(
                f"warning: these gateways would be expelled by that list: {', '.join(left)}. "
                "Before you hand it on: `gossipsa authority renew`, and `gossipsa renew` on one gateway"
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
    advise(
        f"then: gossipsa authority renew --key {options.successor} --trust {options.trust}, and hand what it "
        "writes to one gateway, so that each has an identity of the successor",
        f"only then: gossipsa authority rotate --key {options.successor} --trust {options.trust} "
        f"--retire {to_text(TextKind.AUTHORITY, authority.public)}",
    )


def _end_upgrade(options: argparse.Namespace) -> None:
    trust = read_trust_list(options.trust)
    if trust.has_ended(OLDEST_LEVEL):
        raise ConfigurationError(f"{options.trust}: the mesh already refuses gateways of the first release")
    _put_out(options, end_level(trust, open_key(options), OLDEST_LEVEL))


def _without_identity(trust_file: Path, trust: TrustList) -> list[str]:
    """Gateways with an identity whose authority is retired, and none that counts."""
    now_s = int(time.time())
    refusals: dict[str, set[Refusal | None]] = {}
    for identity in issued_under(trust_file, trust).identities:
        refusals.setdefault(identity.name, set()).add(trust.refusal(identity, now_s=now_s))
    return sorted(
        name for name, found in refusals.items() if None not in found and Refusal.UNKNOWN_AUTHORITY in found
    )


def _show(options: argparse.Namespace) -> None:
    trust = read_trust_list(options.trust)
    if options.json:
        print_json(_as_json(options.trust, trust))
        return
    print(f"mesh {trust.mesh}, version {trust.version}")
    for authority in trust.authorities:
        print(f"trusts {to_text(TextKind.AUTHORITY, authority)}")
    is_ended = trust.has_ended(OLDEST_LEVEL)
    print(
        "gateways of the first release are "
        + ("refused" if is_ended else "part of the mesh, if there are any")
    )
    for serial in trust.revoked_serials:
        if serial != serial_of_level(OLDEST_LEVEL):
            print(f"revoked serial {serial.hex()}")
    for entry in trust.revoked_names:
        until = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(entry.until_s))
        print(f"revoked {entry.name}, as issued until {until}")
    for identity in issued_under(options.trust, trust).identities:
        refusal = trust.refusal(identity, now_s=int(time.time()))
        counts = f"does not count: {refusal.value}" if refusal else f"ends {date(identity.not_after_s)}"
        print(f"issued {identity.name}, serial {identity.serial.hex()}, {counts}")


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
    }


def _serial(text: str) -> bytes:
    try:
        serial = bytes.fromhex(text)
    except ValueError:
        serial = b""
    if len(serial) != SERIAL_BYTES:
        raise ConfigurationError(f"--serial: must be {2 * SERIAL_BYTES} hexadecimal digits")
    return serial


def _write_trust(file: Path, trust: TrustList, *, new_key: Path | None = None) -> None:
    """Raises ConfigurationError; then a key that was made for that list is gone again."""
    try:
        write_file(file, trust_list_text(encode(trust)))
    except ConfigurationError:
        if new_key is not None:
            new_key.unlink(missing_ok=True)
        raise


def _put_out(options: argparse.Namespace, trust: TrustList) -> None:
    """Writes the next version, unless it is only asked for."""
    if options.dry_run:
        print(f"dry run: version {trust.version} was not written to {options.trust}")
        return
    _write_trust(options.trust, trust)
    _tell_version(options.trust, trust)


def _tell_version(file: Path, trust: TrustList) -> None:
    print(f"{file}: version {trust.version}; hand it to one gateway: gossipsa trust {file}")
