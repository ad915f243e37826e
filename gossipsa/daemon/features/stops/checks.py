"""Checks that a stop of strongSwan would drain the gateway first."""

from collections.abc import Iterable, Iterator

from gossipsa.backends import services
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Finding, warning

_HOOK = "drain --for-stop"
_OR_OFF = "If you do not want this drain, set `[gateway] drain_on_stop_ms = 0`"


def missing_hook(findings: Iterable[Finding]) -> str:
    """The cause of the first finding that is from `check_stop_hooks`; empty if there is none."""
    return next((each.cause for each in findings if each.code == Code.NO_STOP_HOOK), "")


def check_stop_hooks() -> Iterator[Finding]:
    """Check the units as systemd has loaded them. Call this only while charon runs.

    Finds nothing on a host without gossipsa's unit, such as a container: its stop hooks cannot be seen.
    """
    own = services.GOSSIPSA_UNITS[1]
    if not services.has_systemd(own):
        return
    states = {unit: services.unit_property(unit, "ActiveState") for unit in services.CHARON_UNITS}
    charon = next((unit for unit, state in states.items() if state not in ("inactive", "failed")), None)
    if charon is None:
        yield warning(
            Check.CHARON,
            "charon runs outside strongSwan's systemd units, so stopping it or rebooting disconnects its "
            "clients",
            f"run `gossipsa {_HOOK}`, stop charon, and start it with systemctl. {_OR_OFF}",
            code=Code.NO_STOP_HOOK,
        )
        return
    for unit in (charon, own):
        if _HOOK not in services.unit_property(unit, "ExecStop"):
            yield warning(
                Check.CHARON,
                f"{unit} does not run `gossipsa {_HOOK}` when it stops, so a reboot can disconnect clients",
                "install the current units and gossipsa-drain.conf as in docs/installation.md, and run "
                f"`systemctl daemon-reload`. {_OR_OFF}",
                code=Code.NO_STOP_HOOK,
            )
