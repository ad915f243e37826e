"""`gossipsa authority show`."""

from gossipsa.cli.common.advice import date
from tests.cli.authority.conftest import Operator


def test_show_prints_what_retire_takes(operator: Operator) -> None:
    authority = operator.printed
    gone, there = operator.issue("a"), operator.issue("b")
    assert operator.type("revoke", "--name", "a") == 0
    assert operator.type("show") == 0
    lines = [" ".join(line.split()) for line in operator.printed.splitlines()]
    assert lines[:3] == ["Mesh: m", "Trust list: version 2", f"Authority: {authority}"]
    assert lines[3].startswith("Revoked name: a (identities issued up to 20")
    assert lines[-2:] == [
        f"a {gone.serial.hex()} {date(gone.not_after_s)} revoked",
        f"b {there.serial.hex()} {date(there.not_after_s)} valid",
    ]
