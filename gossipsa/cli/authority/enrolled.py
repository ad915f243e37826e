"""`gossipsa enrolled`: lists the gateways whose mesh identities were signed with an enrolment key.

The authority does not know these gateways until the operator exports their identities for a renewal.
"""

import argparse
import time

from gossipsa.cli.authority.enrolment_keys import moment
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise, date
from gossipsa.cli.common.asking import add_config
from gossipsa.cli.common.text_table import print_table
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.state.state_files import read_renewed
from gossipsa.key_files import identity_text
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import EnrolledIdentity, decode_identity


def add_enrolled(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Reads this gateway's state directory. A gateway leaves the list when the authority renews or "
        "revokes its identity.",
        examples=[
            ("List the gateways", "sudo gossipsa enrolled"),
            ("Save their identities for a renewal", "sudo gossipsa enrolled --export > enrolled"),
        ],
    )
    add_config(parser)
    parser.add_argument(
        "--export",
        action="store_true",
        help="print their mesh identities, for `gossipsa authority renew --identity`",
    )
    parser.set_defaults(command=_enrolled)


def _enrolled(options: argparse.Namespace) -> None:
    configuration = load_configuration(options.config)
    keyring = configuration.keyring(unix_s=int(time.time()))
    stored = map(decode_identity, read_renewed(configuration.state_directory))
    by_name = {identity.name: identity for identity in (*stored, keyring.own)}
    enrolled = [
        identity
        for _, identity in sorted(by_name.items())
        if isinstance(identity, EnrolledIdentity) and not keyring.trust.is_revoked(identity)
    ]
    if not enrolled:
        advise("no gateway that is known here depends on an enrolment key")
    elif options.export:
        print(b"".join(identity_text(encode(each)) for each in enrolled).decode(), end="")
    else:
        rows = [
            (each.name, each.serial.hex(), moment(each.not_before_s), date(each.not_after_s))
            for each in enrolled
        ]
        print_table(("GATEWAY", "ENROLMENT KEY", "ENROLLED", "EXPIRES"), rows)
