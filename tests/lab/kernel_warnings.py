"""Fails a job during which its kernel has warned about gossipsa.

The machine's own kernel is not checked, because its log has the warnings of other jobs too.
"""

import shlex
from pathlib import Path

_PROCESS = r"(^|[ `'(=])(gossipsa|python[0-9.]*)($|[ ':,)[])"
"""The name of our process in a message. Scenarios run the daemon under the name of the interpreter."""
_EXPECTED = "expected-kernel-warnings"


def check_command(results: Path) -> str:
    """A shell command that prints the warnings since its last run, and fails if there are any."""
    expected = shlex.quote(str(results / _EXPECTED))
    return (
        "logged=$(dmesg --read-clear --kernel --level emerg,alert,crit,err,warn) && "
        f'! echo "$logged" | grep -vF "$(cat {expected} 2>/dev/null || echo {_EXPECTED})" '
        f"| grep -H --label 'kernel warning' -E {shlex.quote(_PROCESS)}"
    )


def expect_earlier_release(results: Path) -> None:
    """Allow the one warning that versions up to 0.4.0 cause whenever they list SAs."""
    (results / _EXPECTED).write_text("netlink: 24 bytes leftover after parsing attributes")
