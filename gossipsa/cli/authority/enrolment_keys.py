"""`gossipsa authority enrolment-key`: creates a secret with which gateways join unattended."""

import argparse
import os
import time
from pathlib import Path

from gossipsa.cli.authority.issued_identities import list_grant
from gossipsa.cli.authority.issuing import DAYS, check_days, known_seeds, read_own_trust_list, seed_argument
from gossipsa.cli.authority.passphrases import open_key
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise, date
from gossipsa.config_files.input_files import path_exists
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import read_enrolment_key, write_private_file
from gossipsa.plain_text import plural
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment_key import EnrolmentGrant, is_granted, make_enrolment_key
from gossipsa.wire.identity import ENROLLED_MAX, SERIAL_BYTES
from gossipsa.wire.signing import SIGNING_KEY_BYTES
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import TrustList

HOURS = 24
HOURS_MAX = 24 * 366


def add_enrolment_key(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "With the key, a host runs `gossipsa enrol` and joins the mesh while the authority is offline. Keep "
        "it secret. The other gateways enforce its names, number of gateways and expiry. `gossipsa authority "
        "revoke --serial` revokes it.",
        examples=[
            (
                "Allow three gateways to join within a day",
                "gossipsa authority enrolment-key --name 'vpn-*' --max-gateways 3 --seed vpn.example.net",
            )
        ],
    )
    parser.add_argument(
        "--name",
        action="append",
        required=True,
        metavar="PATTERN",
        help="a name that a gateway may take, or a shell pattern such as 'vpn-*'; repeatable",
    )
    parser.add_argument(
        "--max-gateways",
        type=int,
        metavar="N",
        help="how many gateways may enrol (default: one for each --name; required with a pattern)",
    )
    parser.add_argument(
        "--hours", type=float, default=HOURS, help=f"hours until the key expires (default: {HOURS})"
    )
    parser.add_argument(
        "--days",
        type=int,
        default=DAYS,
        help=f"days from the key's expiry until its gateways' identities expire (default: {DAYS})",
    )
    parser.add_argument(
        "--seed",
        action="append",
        type=seed_argument,
        default=[],
        metavar="HOST[:PORT]",
        help="the address or DNS name of a gateway, which need not exist yet; repeatable",
    )
    parser.add_argument(
        "--out", type=Path, metavar="FILE", help="write the key to a new FILE instead of standard output"
    )
    parser.add_argument(
        "--if-missing", action="store_true", help="do nothing if the file of --out already holds a key"
    )
    parser.set_defaults(command=create_enrolment_key)


def create_enrolment_key(options: argparse.Namespace) -> None:
    """`gossipsa authority enrolment-key`."""
    check_days(options.days)
    if not 0 < options.hours <= HOURS_MAX:
        raise ConfigurationError(f"--hours is {options.hours:g}, but must be above 0 and at most {HOURS_MAX}")
    if options.if_missing and options.out is None:
        raise ConfigurationError("--if-missing needs --out FILE, in which to look for an existing key")
    gateways_max = _gateways_max(options.name, options.max_gateways)
    trust, now_s = read_own_trust_list(options.trust), int(time.time())
    if options.if_missing and path_exists(options.out):
        grant = read_enrolment_key(options.out).grant
        if not is_granted(grant, trust):
            raise ConfigurationError(f"{options.out}: is a key of another mesh. Use another path")
        advise(f"kept {options.out}, which is {grant_state(grant, trust, now_s=now_s)}: {_limits(grant)}")
        return
    # A revocation in this same second would close the new key.
    now_s += any(entry.until_s == now_s for entry in trust.revoked_names)
    closes_s = now_s + max(1, round(options.hours * 3_600))
    key = make_enrolment_key(
        trust,
        open_key(options),
        seed=os.urandom(SIGNING_KEY_BYTES),
        serial=os.urandom(SERIAL_BYTES),
        names=options.name,
        gateways_max=gateways_max,
        issued_s=now_s,
        closes_s=closes_s,
        not_after_s=closes_s + options.days * 86_400,
        seeds=[*options.seed, *known_seeds(options.trust, trust, now_s=now_s)],
    )
    text = to_text(TextKind.ENROLMENT_KEY, encode(key))
    if options.out is not None:
        write_private_file(options.out, text)
    list_grant(options.trust, key.grant)
    if options.out is None:
        print(text)
    advise(
        f"created enrolment key {key.grant.serial.hex()}: {_limits(key.grant)}",
        f"their mesh identities expire on {date(key.grant.not_after_s)}",
        "keep the key secret: it admits a host to the mesh, and so to clients' keys",
        "next, on each new gateway: gossipsa enrol FILE",
    )
    if not key.all_seeds:
        advise("warning: the key names no gateway to contact. Give --seed here, or to `gossipsa enrol`")


def grant_state(grant: EnrolmentGrant, trust: TrustList, *, now_s: int) -> str:
    """Whether an enrolment key can enrol gateways: `valid`, `closed`, `expired`, `revoked` or `retired`."""
    if grant.serial in trust.revoked_serials:
        return "revoked"
    if grant.authority not in trust.authorities:
        return "retired"
    if now_s > grant.delegation.closes_s:
        return "expired"
    return "valid" if trust.closed_s(grant.delegation) is None else "closed"


def moment(unix_s: int) -> str:
    """A time to the minute. Enrolment keys last for hours, so a date is not enough."""
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(unix_s))


def _limits(grant: EnrolmentGrant) -> str:
    limits = grant.delegation
    return (
        f"up to {plural(limits.gateways_max, 'gateway')} named {' or '.join(limits.names)}, "
        f"until {moment(limits.closes_s)}"
    )


def _gateways_max(names: list[str], given: int | None) -> int:
    if given is None:
        pattern = next((name for name in names if set(name) & set("*?[")), None)
        if pattern is not None:
            raise ConfigurationError(
                f"--name {pattern} is a pattern. Limit the number of gateways with --max-gateways N"
            )
        return len(set(names))
    if not 1 <= given <= ENROLLED_MAX:
        raise ConfigurationError(f"--max-gateways is {given}, but must be 1 to {ENROLLED_MAX}")
    return given
