"""`gossipsa authority show`: the trust list, and what the authority has issued."""

import argparse
import time
from pathlib import Path

from gossipsa.cli.authority.enrolment_keys import grant_state, moment
from gossipsa.cli.authority.issued_identities import issued_file, issued_under, recorded_grants
from gossipsa.cli.authority.issuing import read_own_trust_list
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import date
from gossipsa.cli.common.asking import add_json, print_json
from gossipsa.cli.common.text_table import print_table
from gossipsa.plain_text import plain
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import OLD_HANDSHAKE_SERIAL, TrustList


def add_show(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Needs neither the authority's key nor its passphrase.",
        examples=[
            ("Show the mesh in the current directory", "gossipsa authority show"),
            ("Show the trust list on a gateway", "gossipsa authority show --trust /etc/gossipsa/trust"),
        ],
    )
    add_json(parser)
    parser.set_defaults(command=_show)


def _show(options: argparse.Namespace) -> None:
    trust = read_own_trust_list(options.trust)
    if options.json:
        print_json(_as_json(options.trust, trust))
        return
    lines = [("Mesh", trust.mesh), ("Trust list", f"version {trust.version}")]
    lines += [("Authority", to_text(TextKind.AUTHORITY, authority)) for authority in trust.authorities]
    lines += [("Revoked serial", serial.hex()) for serial in _revoked_serials(trust)]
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


def _revoked_serials(trust: TrustList) -> list[bytes]:
    return [serial for serial in trust.revoked_serials if serial != OLD_HANDSHAKE_SERIAL]


def _as_json(file: Path, trust: TrustList) -> dict[str, object]:
    now_s = int(time.time())
    return {
        "mesh": trust.mesh,
        "version": trust.version,
        "authorities": [to_text(TextKind.AUTHORITY, authority) for authority in trust.authorities],
        "upgrade_ended": OLD_HANDSHAKE_SERIAL in trust.revoked_serials,
        "revoked_serials": [serial.hex() for serial in _revoked_serials(trust)],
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
