"""`gossipsa authority issue` and `renew`."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION, EXIT_FAILED
from gossipsa.key_files import read_identities, read_identity
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import make_request
from gossipsa.wire.text_form import TextKind, to_text
from tests.authorities import keys_of
from tests.cli.authority.conftest import Operator


def test_issued_identity_says_what_was_asked_for(operator: Operator) -> None:
    identity = operator.issue("a", "--site", "s", "--zone", "z", "--days", "7")
    assert (identity.mesh, identity.name, identity.site, identity.zone) == ("m", "a", "s", "z")
    assert identity.signing_key == keys_of("a").signing.public
    assert identity.not_after_s - identity.not_before_s == 7 * 86_400
    assert operator.refusal(identity) is None
    assert operator.issue("a").serial != identity.serial


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--name", "a", "--request", "gossipsa-request:AAAA"), "--request: "),
        (("--name", "a", "--request", "gossipsa-identity:AAAA"), "not an enrolment request"),
        (("--name", "a", "--request", "x", "--days", "0"), "--days is 0, but must be"),
    ],
)
def test_issue_refuses_what_makes_no_identity(
    operator: Operator, arguments: tuple[str, ...], complaint: str
) -> None:
    assert operator.type("issue", *arguments) == EXIT_CONFIGURATION
    assert complaint in operator.error
    assert operator.printed == ""


def test_issue_refuses_names_that_are_none(operator: Operator) -> None:
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    assert operator.type("issue", "--name", "a\tb", "--request", request) == EXIT_FAILED
    assert "printable" in operator.error


def test_identity_is_written_to_a_file_only_when_it_is_whole(operator: Operator, tmp_path: Path) -> None:
    file = tmp_path / "identity"
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    assert operator.type("issue", "--name", "a", "--request", request, "--out", str(file)) == 0
    assert operator.printed == ""
    assert f"next: copy {file} to /etc/gossipsa/identity" in operator.error
    before = read_identity(file)
    assert operator.type("issue", "--name", "a", "--request", request[:-9], "--out", str(file)) != 0
    assert "--request: " in operator.error
    assert read_identity(file) == before


def test_request_is_taken_as_a_mail_program_wraps_it(operator: Operator) -> None:
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    pieces = [request[start : start + 76] for start in range(0, len(request), 76)]
    assert operator.type("issue", "--name", "a", "--request", "\ufeff" + "\r\n".join(pieces)) == 0
    assert operator.type("issue", "--name", "a", "--request", *pieces) == 0


def test_renewal_is_for_all_that_count_and_keeps_keys_and_places(operator: Operator) -> None:
    former = {name: operator.issue(name, "--site", f"site-{name}") for name in "abc"}
    assert operator.type("revoke", "--name", "c") == 0
    assert operator.type("renew", "--days", "30") == 0
    assert "not renewed, because revoked: c" in operator.error
    renewed = {each.name: each for each in read_identities(operator.trust_file.with_name("trust.renewed"))}
    assert renewed.keys() == {"a", "b"}
    for name, identity in renewed.items():
        assert identity.renews(former[name])
        assert identity.site == f"site-{name}"
        assert operator.refusal(identity) is None
    assert operator.type("renew", "--name", "nobody") == EXIT_CONFIGURATION
    assert "no identity of nobody is recorded" in operator.error
