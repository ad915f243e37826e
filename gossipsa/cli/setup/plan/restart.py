"""Decides whether charon must be restarted, and what a restart would interrupt."""

from contextlib import suppress
from pathlib import Path

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.survey import HostSurvey

_TIMEOUT_NS = 5 * 10**9


def why_restart(survey: HostSurvey) -> str | None:
    """Why the running charon does not work with gossipsa yet, as a clause; None if no reason was found."""
    if survey.charon is None:
        return "charon does not answer over VICI" if survey.is_charon_running else None
    if not survey.charon.has_ha:
        return "charon runs without its ha plugin"
    if survey.files.file is not None and survey.charon_started_s is not None:
        file = own_file(survey.files.file)
        with suppress(OSError):
            if file.stat().st_mtime > survey.charon_started_s:
                return f"{file} has changed since charon started"
    return None


def restart_cost(survey: HostSurvey, *, drains: bool = False) -> str | None:
    """What a restart of the running charon would interrupt, as a sentence; None if nothing.

    Args:
        drains: gossipsa moves the clients to a standby before charon stops.
    """
    if survey.charon is None:
        return "A restart disconnects its clients, if it has any."
    costs = []
    if survey.charon.ike_sas and drains:
        costs.append("Protected clients first move to a standby; any others must reconnect.")
    elif survey.charon.ike_sas:
        costs.append(
            f"A restart closes its IKE_SAs ({survey.charon.ike_sas} now), and clients must reconnect."
        )
    if trio.run(_has_standing_policies, survey.charon.vici_path):
        costs.append(
            "Its trap and drop policies are absent during a restart: unless the firewall drops it, matching "
            "traffic leaves unencrypted for that moment."
        )
    return " ".join(costs) or None


async def _has_standing_policies(vici: Path) -> bool:
    """True if charon has trap or drop policies, or does not say."""
    commands = ViciCommands(vici, timeout_ns=_TIMEOUT_NS)
    policies: list[bytes] = []
    try:
        await commands.stream("list-policies", "list-policy", {"trap": "yes", "drop": "yes"}, policies.append)
    except CharonUnavailableError, CharonRefusedError:
        return True
    finally:
        commands.close()
    return bool(policies)
