"""Fails a job during which its kernel has warned about gossipsa.

The machine's own kernel is not checked, because its log has the warnings of other jobs too.
"""

import shlex

_PROCESS = r"(^|[ `'(=])(gossipsa|python[0-9.]*)($|[ ':,)[])"
"""The name of our process in a message. Scenarios run the daemon under the name of the interpreter."""


def check_command() -> str:
    """A shell command that prints the warnings since its last run, and fails if there are any."""
    return (
        "logged=$(dmesg --read-clear --kernel --level emerg,alert,crit,err,warn) && "
        '! echo "$logged" '
        f"| grep -H --label 'kernel warning' -E {shlex.quote(_PROCESS)}"
    )
