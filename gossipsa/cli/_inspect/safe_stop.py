"""`gossipsa status --safe-to-stop`: checks the standbys afresh, and says what a stop would cost."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from gossipsa.cli._common.asking import ask, print_json
from gossipsa.cli._common.outcomes import describe_stop, unchecked_lines
from gossipsa.cli._operate.verify import run_drills
from gossipsa.daemon._admin.admin_client import DaemonRefusedError
from gossipsa.errors import GossipsaError
from gossipsa.status import Rehearsal, StopCost


def require_safe_stop(config: Path, *, as_json: bool) -> None:
    """Print the answer. Raises GossipsaError unless it is `safe`."""
    name, stop = _predict(config)
    if stop.moved or stop.at_risk or any(stop.addresses.values()):
        silent = _check_standbys(config, name)
        name, stop = _predict(config)
        unexamined = (f"{each}: it did not report its checks" for each in silent if each in stop.targets)
        stop = msgspec.structs.replace(stop, not_checked=(*stop.not_checked, *unexamined))
    line = f"Stopping {name} now is {describe_stop(stop)}."
    if as_json:
        print_json(stop)
    elif stop.safe:
        print(line, *unchecked_lines(stop), sep="\n")
    if not stop.safe:
        shown = "each fault with its remedy" if stop.faults else "the standbys and clients"
        raise GossipsaError(f"{line} `gossipsa status --all` shows {shown}")


def _predict(config: Path) -> tuple[str, StopCost]:
    # With many clients, the prediction in the status is some seconds old.
    rehearsal = msgspec.convert(ask(config, "rehearse"), Rehearsal)
    if rehearsal.stop is None:
        raise GossipsaError("not checked: the running daemon is an older version. Run `gossipsa restart`")
    return rehearsal.gateway, rehearsal.stop


def _check_standbys(config: Path, own: str) -> list[str]:
    """The daemon keeps all that these requests find. Returns the gateways that were not examined."""
    run_drills(config, owner=own)
    with suppress(DaemonRefusedError):
        ask(config, "compare")
    examined = ask(config, "doctor")
    ask(config, "members")
    return [*examined.get("silent", ()), *examined.get("older", ())]
