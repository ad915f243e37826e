"""`gossipsa trust`: gives a new trust list to the running daemon, which distributes it.

The command refuses a list that would expel gateways by accident.
Expelling a revoked gateway is intended. Expelling one whose authority was retired before its identity was
renewed is not, and could dissolve the whole mesh. It also refuses a list that would undo a revocation, as
one from an outdated copy of the authority's files does.
"""

import argparse
import base64
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import GossipsaError
from gossipsa.key_files import read_trust_list
from gossipsa.plain_text import plural
from gossipsa.wire.codec import encode
from gossipsa.wire.trust import OLD_HANDSHAKE_SERIAL, Refusal, TrustList

_SPECIAL_SERIALS = {OLD_HANDSHAKE_SERIAL: "the retired handshake"}


def add_trust(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The trust list names the mesh's authorities and the revoked identities. Install a new version on "
        "any one gateway, which passes it on to the others.",
        examples=[
            ("Show which gateways the list would expel", "sudo gossipsa trust --dry-run ./trust"),
            ("Install the list", "sudo gossipsa trust ./trust"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="a copy of the authority's trust list, by default named `trust`",
    )
    parser.add_argument("--dry-run", action="store_true", help="show the effect, and install nothing")
    parser.add_argument(
        "--force",
        action="store_true",
        help="install the list even if it undoes revocations, or expels gateways that were not revoked: "
        "those with an identity from a retired authority, or with a refused version",
    )
    parser.set_defaults(command=_trust)


def _trust(options: argparse.Namespace) -> None:
    trust = read_trust_list(options.file)
    text = base64.b64encode(encode(trust)).decode()
    status = msgspec.convert(ask_summary(options.config), KnownMesh)
    if trust.version > status.identity.trust_version and not options.force:
        _refuse_undone_revocations(trust, options.config, status.identity.trust_version)
    effect = install_trust_list(
        trust,
        status,
        lambda: ask(options.config, "trust", trust=text),
        dry_run=options.dry_run,
        force=options.force,
    )
    if options.json:
        print_json(effect)
        return
    for line in effect.lines():
        print(line)


def _refuse_undone_revocations(trust: TrustList, config: Path, version: int) -> None:
    """Compare a list with the stored one of the version that the daemon uses. Raises GossipsaError."""
    try:
        configuration = load_configuration(config)
        current = configuration.keyring(unix_s=int(time.time())).trust
        if current.version != version:
            raise GossipsaError(f"the daemon has not stored version {version}")
    except GossipsaError as error:
        # A revocation is urgent, so an error elsewhere must not hold it up.
        print(f"gossipsa: warning: not checked whether the list undoes revocations: {error}", file=sys.stderr)
        return
    if current.accepts(trust) and (undone := _undone(current, trust)):
        raise GossipsaError(
            f"trust list version {trust.version} was not installed: it lacks the revocation of "
            f"{', '.join(undone)}, which version {version} has. It was probably made from an outdated copy "
            f"of the authority's files. Copy {configuration.state_directory / 'trust'} to the "
            "authority, and repeat your changes. To install the list anyway, use --force"
        )


def _undone(current: TrustList, newer: TrustList) -> list[str]:
    """What the current list revokes, and the newer one does not."""
    until_s = {each.name: each.until_s for each in newer.revoked_names}
    names = [each.name for each in current.revoked_names if until_s.get(each.name, -1) < each.until_s]
    serials = [each for each in current.revoked_serials if each not in newer.revoked_serials]
    former = {key for each in current.successions for key in (each.predecessor, each.successor)}
    retired = [each for each in newer.authorities if each in former and each not in current.authorities]
    return [
        *names,
        *(_SPECIAL_SERIALS.get(each, f"serial {each.hex()}") for each in serials),
        *(f"authority {each.hex()[:16]}" for each in retired),
    ]


class KnownIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """A mesh identity as the daemon's status reports it. `authority` is empty if it is unknown."""

    authority: str = ""
    """Public key in hexadecimal."""
    serial: str = ""
    issued_s: int = 0


class OwnIdentity(KnownIdentity, frozen=True, kw_only=True):
    """The daemon's own mesh identity."""

    trust_version: int


class KnownMember(KnownIdentity, frozen=True, kw_only=True):
    """Another gateway, with its mesh identity."""

    name: str
    state: str
    """The gateway's protocol level; 0 if it is unknown."""


class KnownMesh(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of the daemon's status that `gossipsa trust` uses."""

    name: str
    identity: OwnIdentity
    members: tuple[KnownMember, ...]


class TrustListEffect(msgspec.Struct, frozen=True, kw_only=True):
    """The effect of installing a trust list."""

    gateway: str
    """The gateway that was given the list."""
    version: int
    """The version of the list."""
    before: int
    """The version that the gateway used before."""
    taken: bool
    """False if the gateway already has this version or a newer one."""
    expelled: tuple[str, ...] = ()
    """The members whose identities were valid under the old list and are not under this one."""
    expelled_known: bool = True
    """False if the gateway's version is too old to report `expelled`."""
    dry_run: bool = False
    """True if nothing was changed, because of `--dry-run`."""

    def lines(self) -> list[str]:
        """The result as sentences."""
        me, version, before = self.gateway, self.version, self.before
        if version == before:
            return [f"{me} already has trust list version {before}. Nothing was changed."]
        if not self.taken:
            return [
                f"{me} has trust list version {before}, which is newer than version {version}. "
                "Nothing was changed."
            ]
        if self.dry_run:
            lines = [f"Dry run: trust list version {version} would replace version {before} on all gateways."]
        else:
            lines = [f"Installed trust list version {version} (was {before}) on {me}, which passes it on."]
        if self.expelled_known:
            verb = "would expel" if self.dry_run else "expels"
            lines.append(f"It {verb} {', '.join(self.expelled) or 'no current member'}.")
        if me in self.expelled:
            lines.append(f"{me} is this gateway. To rejoin the mesh, it needs a new identity and a restart.")
        return lines


class ExpulsionError(GossipsaError):
    """The list would expel gateways that were not revoked, so it was not installed."""


def install_trust_list(
    trust: TrustList, status: KnownMesh, hand: Callable[[], object], *, dry_run: bool, force: bool
) -> TrustListEffect:
    """Install a trust list, and return the effect.

    Args:
        status: of the daemon that gets the list.
        hand: sends the list to the daemon. Raises GossipsaError.
        dry_run: compute the effect without calling `hand`.
        force: install the list even if it expels gateways that were not revoked.

    Raises:
        ExpulsionError: the list would expel such gateways.
    """
    known = status.identity.trust_version
    refused = dict(_refused(trust, status))
    retired = [name for name, refusal in refused.items() if refusal is Refusal.UNKNOWN_AUTHORITY]
    if trust.version > known and retired and not force:
        count = 1 + sum(member.state != "left" for member in status.members)
        raise ExpulsionError(
            f"trust list version {trust.version} was not installed: it would expel {len(retired)} of "
            f"{plural(count, 'gateway')} ({', '.join(retired)}), whose identities are from an authority that "
            "it does not trust. First run `gossipsa authority renew` with the new authority's key, and "
            "`gossipsa renew` on one gateway. To install the list anyway, use --force"
        )
    if not dry_run:
        hand()
    is_newer = trust.version > known
    return TrustListEffect(
        gateway=status.name,
        version=trust.version,
        before=known,
        taken=is_newer,
        expelled=tuple(refused) if is_newer else (),
        expelled_known=bool(refused or status.identity.authority),
        dry_run=dry_run,
    )


def _refused(trust: TrustList, status: KnownMesh) -> Iterator[tuple[str, Refusal]]:
    """The current members whose identities the list makes invalid."""
    own = status.identity
    identities = [(status.name, own.authority, own.serial, own.issued_s)]
    identities += [
        (member.name, member.authority, member.serial, member.issued_s)
        for member in status.members
        if member.state != "left"
    ]
    for name, authority, serial, issued_s in identities:
        if not authority:
            continue
        if trust.takes_back(name, bytes.fromhex(serial), issued_s):
            yield name, Refusal.REVOKED
        elif bytes.fromhex(authority) not in trust.authorities:
            yield name, Refusal.UNKNOWN_AUTHORITY
