"""`gossipsa status --safe-to-stop`: checks the standbys afresh, and says what a stop would cost."""

from contextlib import suppress
from pathlib import Path

import msgspec

from gossipsa.cli.common.asking import ask, print_json
from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.outcomes import describe_stop, unchecked_lines
from gossipsa.cli.operate.verify import run_drills
from gossipsa.daemon.admin.admin_client import DaemonRefusedError
from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.health.faults import compared_findings
from gossipsa.errors import GossipsaError
from gossipsa.findings import Examination
from gossipsa.plain_text import plain
from gossipsa.status import Rehearsal, StopCost


def require_safe_stop(config: Path, *, as_json: bool) -> None:
    """Print the answer. Raises GossipsaError unless it is `safe`."""
    name, stop = _predict(config)
    if stop.moved or stop.at_risk or any(stop.addresses.values()):
        examined = _check_standbys(config, name)
        name, stop = _predict(config)
        stop = _with_examinations(stop, examined, own=name)
    line = f"Stopping {name} now is {describe_stop(stop)}."
    if as_json:
        print_json(stop)
    elif stop.safe:
        tested = [plain(f"Tested: {'; '.join(stop.tested)}.")] if stop.tested else []
        print(line, *tested, *unchecked_lines(stop), sep="\n")
    if not stop.safe:
        shown = "each fault with its remedy" if stop.faults else "the standbys and clients"
        raise GossipsaError(f"{line} `gossipsa status --all` shows {shown}")


def _predict(config: Path) -> tuple[str, StopCost]:
    # With many clients, the prediction in the status is some seconds old.
    rehearsal = msgspec.convert(ask(config, "rehearse"), Rehearsal)
    if rehearsal.stop is None:
        raise GossipsaError("not checked: the daemon has made no prediction. Try again in a few seconds")
    return rehearsal.gateway, rehearsal.stop


def _check_standbys(config: Path, own: str) -> MeshAnswers:
    """The daemon keeps all that these requests find. Returns the gateways' examinations."""
    run_drills(config, owner=own)
    with suppress(DaemonRefusedError):
        ask(config, "compare")
    examined = ask(config, "doctor", about="fresh")
    ask(config, "members")
    return msgspec.convert(examined, MeshAnswers)


def _with_examinations(stop: StopCost, examined: MeshAnswers, *, own: str) -> StopCost:
    """A target that cannot say whether it is sound makes the stop unsafe."""
    answers = msgspec.convert(examined.answers, dict[str, Examination])
    faults = [f"{name}: it did not report its checks" for name in sorted(stop.targets - answers.keys())]
    gaps: list[str] = []
    compared = compared_findings(
        {name: it.digest for name, it in answers.items()}, own=own, is_complete=False
    )
    sound = sorted(stop.targets & answers.keys())
    for name in sound:
        findings = (*answers[name].findings, *(each for each in compared if each.gateway == name))
        gaps += (
            f"{name}: {it.cause}" for it in findings if (it.code, it.severity) == (Code.UNCERTAIN, "warning")
        )
    tested = (
        [f"the clients' copies, and the checks of `gossipsa doctor` on {', '.join(sound)}"] if sound else []
    )
    return msgspec.structs.replace(
        stop,
        safe=stop.safe and not faults,
        faults=(*stop.faults, *faults),
        not_checked=(*stop.not_checked, *gaps),
        tested=(*tested, *stop.tested),
    )
