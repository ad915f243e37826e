"""Revokes gateways, cancels invitations, and retires the first gateway's authority key.

Whenever the recovery key revokes, it becomes the only authority: a revoked host that still had a trusted key
could admit itself again. The remaining gateways first get identities from the recovery key.
"""

import argparse
import base64
import time

from gossipsa.cli.common.asking import ask
from gossipsa.cli.enrolment.init import Labels
from gossipsa.cli.setup.authority import key_file, keyring_of, own_key, recovery_key, sign, signing_key
from gossipsa.cli.setup.invitation import issue_time_s
from gossipsa.cli.setup.mesh import comes_true, status_of
from gossipsa.cli.setup.terminal import may_apply, say
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.state.state_files import read_gateways, read_renewed
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.key_files import identity_text, remove_file
from gossipsa.wire.authority import retire, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import IdentityRequest, MeshIdentity, decode_identity
from gossipsa.wire.signing import SIGNATURE_BYTES, SigningKey
from gossipsa.wire.trust import TrustList

_INVITATIONS = "(invitations)"
"""Revoking any name closes the earlier invitations. This name expels no gateway."""


def change_trust(arguments: argparse.Namespace) -> None:
    """`--revoke` and `--offline-authority`. Both can be repeated after an interruption."""
    configuration = load_configuration(arguments.config)
    status, trust = status_of(configuration.file), keyring_of(configuration).trust
    known = {*_identities(configuration), *(each.name for each in status.members)}
    revoked = sorted(set(arguments.revoke or ()))
    if status.name in revoked:
        raise ConfigurationError(
            f"{status.name} is this gateway. Run the command on one that stays in the mesh"
        )
    if unknown := set(revoked) - known - {each.name for each in trust.revoked_names}:
        raise ConfigurationError(
            f"no gateway is named {', '.join(sorted(unknown))}. Choose from: {', '.join(sorted(known))}"
        )
    key = (signing_key if revoked else recovery_key)(configuration, arguments.recovery_key)
    retired = (
        [] if key == own_key(configuration) else [each for each in trust.authorities if each != key.public]
    )
    up = {status.name, *(each.name for each in status.members if each.state in ("alive", "suspect"))}
    staying, down = sorted(up - {*revoked}), ", ".join(sorted(known - up - {*revoked}))
    if retired and down and not revoked:
        raise GossipsaError(f"{down} would be expelled for being down. Start or revoke that gateway first")
    if revoked:
        say(f"Revoke {', '.join(revoked)}. Clients that are still there become unprotected.")
    if retired:
        say(
            "Retire the first gateway's authority key. Only the recovery key will admit and revoke.",
            f"Give new identities to {', '.join(staying)}. Continue only if you trust each of them.",
            *([f"warning: down, and so must join again afterwards: {down}."] if down else []),
        )
    if (revoked or retired or arguments.dry_run) and not may_apply(arguments):
        return
    if retired:
        _renew(configuration, key, staying)
    for authority in retired:
        trust = retire(trust, key, authority)
    if revoked:
        # An identity from a host whose clock was ahead must be covered too.
        issued = (each.authorised_s for name, each in _identities(configuration).items() if name in revoked)
        trust = revoke(trust, key, names=tuple(revoked), now_s=max([int(time.time()), *issued]))
    _distribute(configuration, trust, staying)
    if own_key(configuration) is None:
        remove_file(key_file(configuration))
    say(f"Trust list version {trust.version} is in force on {', '.join(staying)}.")
    if revoked:
        say('If the host was stolen, see "Respond to a stolen gateway key" in docs/operations.md.')


def cancel_invitations(arguments: argparse.Namespace) -> None:
    """`--cancel-invitations`."""
    configuration = load_configuration(arguments.config)
    status, trust = status_of(configuration.file), keyring_of(configuration).trust
    key = signing_key(configuration, arguments.recovery_key)
    joined = sorted({status.name, *(each.name for each in status.members)})
    say(f"Cancel all invitations. These gateways stay in the mesh: {', '.join(joined)}.")
    if not may_apply(arguments):
        return
    up = sorted({status.name, *(each.name for each in status.members if each.state in ("alive", "suspect"))})
    _distribute(configuration, revoke(trust, key, names=(_INVITATIONS,), now_s=issue_time_s(trust)), up)
    say(f"The invitations are cancelled on {', '.join(up)}.")


def _distribute(configuration: Configuration, trust: TrustList, names: list[str]) -> None:
    """Give the daemon a trust list, and wait until it is stored here and in force on these gateways."""
    ask(configuration.file, "trust", trust=base64.b64encode(encode(trust)).decode())
    _wait_for_all(configuration, names, "trust_version", trust.version, what="the new trust list")
    if not comes_true(lambda: keyring_of(configuration).trust == trust):
        raise GossipsaError("the daemon has not stored the new trust list. See `journalctl -u gossipsa`")


def _identities(configuration: Configuration) -> dict[str, MeshIdentity]:
    """The newest valid identity of each gateway, from this gateway's state."""
    keyring, state = keyring_of(configuration), configuration.state_directory
    roster = (each.identity for each in read_gateways(state) or ())
    newest: dict[str, MeshIdentity] = {keyring.name: keyring.own}
    for each in (*roster, *map(decode_identity, read_renewed(state))):
        is_valid = keyring.trust.refusal(each, now_s=each.not_before_s) is None
        if is_valid and (each.name not in newest or each.outranks(newest[each.name])):
            newest[each.name] = each
    return newest


def _renew(configuration: Configuration, key: SigningKey, names: list[str]) -> None:
    comes_true(lambda: _identities(configuration).keys() >= set(names))
    trust = keyring_of(configuration).trust
    for name, old in _identities(configuration).items():
        if name in names and old.authority != key.public:
            # The old identity already proves that these keys are the gateway's.
            request = IdentityRequest(old.signing_key, old.exchange_key, bytes(SIGNATURE_BYTES))
            begin_s = max(int(time.time()), old.not_before_s + 1)
            new = sign(trust, key, request, Labels(name, old.site, old.zone), begin_s)
            ask(configuration.file, "renew", identities=identity_text(encode(new)).decode())
    _wait_for_all(configuration, names, "authority", key.public.hex(), what="its new identity")


def _wait_for_all(
    configuration: Configuration, names: list[str], field: str, value: object, *, what: str
) -> None:
    """Wait until each gateway itself reports a value in the `identity` of its status."""
    missing = set(names)

    def have_all() -> bool:
        answers = ask(configuration.file, "members")["answers"]
        missing.difference_update(
            name for name, each in answers.items() if each["identity"].get(field) == value
        )
        return not missing

    if not comes_true(have_all):
        raise GossipsaError(
            f"{', '.join(sorted(missing))} did not confirm {what}. Check `gossipsa status` there or revoke "
            "that gateway too, and run this command again"
        )
