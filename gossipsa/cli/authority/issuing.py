"""`gossipsa authority issue`, `admit` and `renew`: sign gateways' mesh identities."""

import argparse
import os
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from gossipsa.cli.authority.issued_identities import issued_under, list_issued, recorded_grants
from gossipsa.cli.authority.known_places import known_places, list_place
from gossipsa.cli.authority.passphrases import open_key
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise, date
from gossipsa.config_files.seeds import SeedName, parse_seed
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.key_files import (
    identity_text,
    pasted_or_saved,
    read_identities,
    read_trust_list,
    take_text,
    write_file,
)
from gossipsa.plain_text import plural
from gossipsa.wire.authority import issue
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import SEEDS_MAX, GatewayRequest, JoinToken, decode_gateway_request
from gossipsa.wire.identity import SERIAL_BYTES, EnrolledIdentity, IdentityRequest, MeshIdentity
from gossipsa.wire.signing import SIGNATURE_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import Refusal, TrustList

DAYS = 365
DAYS_MAX = 36_500
_DAY_S = 86_400


def add_issue(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "This is the manual alternative to `admit`: you copy the identity and the trust list to the gateway "
        "yourself.",
        examples=[
            (
                "Write a gateway's identity to a file",
                "gossipsa authority issue --name gw1 --request 'gossipsa-request:...' --out identity",
            )
        ],
    )
    parser.add_argument("--name", required=True, help="the gateway's name, unique in the mesh")
    parser.add_argument(
        "--site", default="", help="the gateway's location; replicas at other sites are preferred"
    )
    parser.add_argument(
        "--zone", default="", help="the gateway's failure domain, such as a provider or country"
    )
    _add_days(parser)
    parser.add_argument(
        "--request",
        required=True,
        nargs="+",
        metavar="TEXT",
        help="the output of `gossipsa genkey` or `gossipsa request`, a file that contains it, or - "
        "for standard input",
    )
    parser.add_argument(
        "--out", type=Path, metavar="FILE", help="write the identity to FILE instead of standard output"
    )
    parser.set_defaults(command=issue_identity)


def issue_identity(options: argparse.Namespace) -> None:
    """`gossipsa authority issue`."""
    check_days(options.days)
    request = _take_request(options.request, whence="--request")
    trust = read_own_trust_list(options.trust)
    identity = _issue_one(options, trust, request, name=options.name, site=options.site, zone=options.zone)
    text = identity_text(encode(identity))
    if options.out is None:
        print(text.decode(), end="")
    else:
        write_file(options.out, text)
    _list(options.trust, identity, request.endpoint)
    advise(
        f"issued identity {identity.serial.hex()} for {identity.name}; it expires on "
        f"{date(identity.not_after_s)}",
        f"next: copy {options.out or 'the identity printed above'} to /etc/gossipsa/identity on the gateway "
        f"(`gateway.identity_file`), and {options.trust} to /etc/gossipsa/trust (`mesh.trust_file`)",
        "then start or restart gossipsa on the gateway",
    )


def add_admit(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The token contains the gateway's signed mesh identity, the trust list, and the addresses of "
        "gateways that were admitted earlier. Pass it to `gossipsa join` on the gateway. The token is not "
        "secret: it is useless without that gateway's private key.",
        examples=[
            ("Admit a gateway", "gossipsa authority admit 'gossipsa-request:...'"),
            (
                "Override the name, and save the token",
                "gossipsa authority admit --name gw2 'gossipsa-request:...' > gw2.token",
            ),
        ],
    )
    parser.add_argument(
        "request",
        nargs="+",
        metavar="REQUEST",
        help="the output of `gossipsa init`, a file that contains it, or - for standard input",
    )
    parser.add_argument("--name", help="the gateway's name, unique in the mesh (default: from the request)")
    parser.add_argument(
        "--site",
        help="the gateway's location; replicas at other sites are preferred (default: from the request)",
    )
    parser.add_argument(
        "--zone",
        help="the gateway's failure domain, such as a provider or country (default: from the request)",
    )
    _add_days(parser)
    parser.add_argument(
        "--seed",
        action="append",
        type=seed_argument,
        default=[],
        metavar="HOST[:PORT]",
        help="the address or DNS name of a gateway to use as a seed, besides those admitted here (default "
        "port: 7946); repeatable",
    )
    parser.set_defaults(command=admit_gateway)


def admit_gateway(options: argparse.Namespace) -> None:
    """`gossipsa authority admit`: prints a token with a new identity, the trust list and seeds."""
    check_days(options.days)
    request = _take_request(options.request, whence="the request")
    name = request.name if options.name is None else options.name
    if not name:
        raise ConfigurationError(
            "the request contains no gateway name, because it is not from `gossipsa init`. Add --name NAME"
        )
    trust = read_own_trust_list(options.trust)
    identity = _issue_one(
        options,
        trust,
        request,
        name=name,
        site=request.site if options.site is None else options.site,
        zone=request.zone if options.zone is None else options.zone,
    )
    given = [each for each in options.seed if isinstance(each, Endpoint)]
    seeds = [*given, *known_seeds(options.trust, trust, now_s=identity.not_before_s, but=identity.name)]
    names = dict.fromkeys(str(each) for each in options.seed if isinstance(each, SeedName))
    token = JoinToken(
        identity=encode(identity),
        trust_list=encode(trust),
        seeds=tuple(dict.fromkeys(seeds))[:SEEDS_MAX],
        seed_names=tuple(names)[:SEEDS_MAX],
    )
    print(to_text(TextKind.TOKEN, encode(token)))
    _list(options.trust, identity, request.endpoint)
    labels = [
        f"{label} {value}" for label, value in (("site", identity.site), ("zone", identity.zone)) if value
    ]
    where = f" ({', '.join(labels)})" if labels else ""
    advise(
        f"admitted {identity.name}{where} to mesh {trust.mesh}; its identity expires on "
        f"{date(identity.not_after_s)}",
        f"next, on {identity.name}, with the token printed above (it is not secret):",
        "  gossipsa join 'gossipsa-token:...'",
    )


def add_renew(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Signs new identities with the same names and keys and a later expiry date, and writes them to one "
        "file. Copy that file to any one gateway, and install it with `gossipsa renew`. Revoked identities "
        "are not renewed.",
        examples=[
            ("Renew all gateways for a year", "gossipsa authority renew"),
            ("Renew two gateways for 90 days", "gossipsa authority renew --name gw1 gw2 --days 90"),
        ],
    )
    _add_days(parser)
    parser.add_argument("--name", nargs="+", default=[], help="renew only these gateways (default: all)")
    parser.add_argument(
        "--identity",
        type=Path,
        nargs="+",
        default=[],
        metavar="FILE",
        help="also renew the identities in these files; needed for gateways that joined with an enrolment "
        "key (`gossipsa enrolled --export`), and for those issued by version 0.1.0",
    )
    parser.add_argument(
        "--out",
        type=Path,
        metavar="FILE",
        help="the output file (default: trust.renewed, beside the trust list)",
    )
    parser.set_defaults(command=renew_identities)


def renew_identities(options: argparse.Namespace) -> None:
    """`gossipsa authority renew`: new identities with the same names and keys, and a later expiry."""
    check_days(options.days)
    trust = read_own_trust_list(options.trust)
    grants = recorded_grants(options.trust, trust)
    if not options.identity and any(grant.serial not in trust.revoked_serials for grant in grants):
        advise(
            "warning: gateways that joined with an enrolment key are not recorded here until their first "
            "renewal. To include them, pass the output of `gossipsa enrolled --export` with --identity FILE"
        )
    given = [identity for file in options.identity for identity in read_identities(file)]
    for identity in given:
        if isinstance(identity, EnrolledIdentity) and not (
            identity.mesh == trust.mesh and trust.has_known(identity.authority) and identity.is_within_limits
        ):
            raise ConfigurationError(
                f"--identity: no enrolment key of mesh {trust.mesh} allows the identity of {identity.name}. "
                "Nothing was renewed. Use the output of `gossipsa enrolled --export` in this mesh"
            )
    issued = issued_under(options.trust, trust)
    latest: dict[str, MeshIdentity] = {}
    for identity in sorted((*issued.identities, *given), key=lambda each: each.not_before_s):
        former = latest.get(identity.name)
        is_in_force = former is not None and trust.refusal(former, now_s=identity.not_before_s) is None
        if former is None or not is_in_force or not former.outranks(identity):
            latest[identity.name] = identity
    unknown = sorted(set(options.name) - latest.keys())
    if unknown:
        raise ConfigurationError(
            f"no identity of {', '.join(unknown)} is recorded here. Check the name with `gossipsa authority "
            "show`, or pass the gateway's current identity with --identity FILE"
        )
    wanted = [latest[name] for name in sorted(options.name or latest)]
    revoked = [each.name for each in wanted if trust.refusal(each, now_s=0) is Refusal.REVOKED]
    wanted = [each for each in wanted if each.name not in revoked]
    if not wanted:
        raise ConfigurationError(
            "there is no identity to renew: none is recorded here, or all are revoked. Pass the gateways' "
            "current identities with --identity FILE"
        )
    key, now_s = open_key(options), int(time.time())
    renewed = [
        _sign(
            trust,
            key,
            # The old identity is signed, which already proves that the keys belong to this gateway.
            IdentityRequest(
                signing_key=each.signing_key,
                exchange_key=each.exchange_key,
                signature=bytes(SIGNATURE_BYTES),
            ),
            name=each.name,
            site=each.site,
            zone=each.zone,
            # The later identity wins, so the new one must be strictly later.
            begin_s=max(now_s, each.not_before_s + 1),
            days=options.days,
        )
        for each in wanted
    ]
    out = options.out or options.trust.with_name(f"{options.trust.name}.renewed")
    write_file(out, b"".join(identity_text(encode(each)) for each in renewed))
    for identity in renewed:
        _list(options.trust, identity, None)
    print(
        f"Renewed {plural(len(renewed), 'identity')} until {date(renewed[0].not_after_s)}: {_names(renewed)}."
    )
    print(f"Wrote {out}.")
    if revoked:
        advise(f"not renewed, because revoked: {', '.join(revoked)}")
    if not issued.is_complete:
        advise(
            "warning: the record of issued identities is incomplete (version 0.1.0 kept none). Compare with "
            "`gossipsa members`, and renew any missing gateway with --identity FILE"
        )
    advise(f"next: copy {out} to any one gateway, and run there: gossipsa renew {out.name}")


def _issue_one(
    options: argparse.Namespace, trust: TrustList, request: GatewayRequest, *, name: str, site: str, zone: str
) -> MeshIdentity:
    """Sign an identity, and warn if its name is in use or easily confused with another."""
    key = open_key(options)
    identity = _sign(
        trust, key, request, name=name, site=site, zone=zone, begin_s=int(time.time()), days=options.days
    )
    issued = issued_under(options.trust, trust)
    like = like_name(identity.name, issued.names)
    if like:
        advise(f"warning: a gateway named {like} already exists. {identity.name} will be a different gateway")
    others = [each for each in issued.identities if each.name == name and not each.has_keys_of(identity)]
    if any(trust.refusal(each, now_s=identity.not_before_s) is None for each in others):
        advise(
            f"warning: {name} already has an identity for another key. Once the new identity is in use, the "
            "mesh ignores the old one. If this is a second host, admit it again with another --name"
        )
    return identity


def _sign(
    trust: TrustList,
    key: SigningKey,
    request: IdentityRequest,
    *,
    name: str,
    site: str,
    zone: str,
    begin_s: int,
    days: int,
) -> MeshIdentity:
    return issue(
        trust,
        key,
        request,
        name=name,
        site=site,
        zone=zone,
        serial=os.urandom(SERIAL_BYTES),
        not_before_s=begin_s,
        not_after_s=begin_s + days * _DAY_S,
    )


def _take_request(pieces: Sequence[str], *, whence: str) -> GatewayRequest:
    text, file = pasted_or_saved(pieces)
    return take_text(TextKind.REQUEST, text, decode_gateway_request, whence=file or whence)


def known_seeds(trust_file: Path, trust: TrustList, *, now_s: int, but: str = "") -> Iterable[Endpoint]:
    """The addresses of the other admitted gateways whose identities are valid."""
    identities = issued_under(trust_file, trust).identities
    valid = {each.name for each in identities if trust.refusal(each, now_s=now_s) is None}
    return [place for name, place in known_places(trust_file) if name in valid and name != but]


def _list(trust_file: Path, identity: MeshIdentity, place: Endpoint | None) -> None:
    try:
        list_issued(trust_file, identity)
        if place is not None:
            list_place(trust_file, identity.name, place)
    except ConfigurationError as error:
        advise(f"warning: {error}. This identity is not recorded, so `authority renew` will skip it")


def like_name(name: str, names: Iterable[str]) -> str | None:
    """One of the names that differs from `name` only in letter case or spaces."""
    return next((one for one in names if one != name and _plain(one) == _plain(name)), None)


def _plain(name: str) -> str:
    return "".join(name.split()).casefold()


def _names(identities: Iterable[MeshIdentity]) -> str:
    return ", ".join(identity.name for identity in identities)


def read_own_trust_list(file: Path) -> TrustList:
    """The authority's trust list. The usual reason for a missing one is the wrong directory."""
    if not os.path.lexists(file) and os.access(file.parent, os.X_OK):
        raise ConfigurationError(
            f"{file}: cannot be read: the file does not exist. Run this command in the authority's "
            "directory, or name the trust list with --trust. `gossipsa authority init` creates a new mesh"
        )
    return read_trust_list(file)


def _add_days(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--days", type=int, default=DAYS, help=f"days until the identity expires (default: {DAYS})"
    )


def check_days(days: int) -> None:
    """Raise ConfigurationError unless `--days` is in range."""
    if not 1 <= days <= DAYS_MAX:
        raise ConfigurationError(f"--days is {days}, but must be 1 to {DAYS_MAX}")


def seed_argument(text: str) -> Endpoint | SeedName:
    """Parse the value of `--seed`."""
    try:
        return parse_seed(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
