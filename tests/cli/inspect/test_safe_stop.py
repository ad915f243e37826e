"""`gossipsa status --safe-to-stop` answers from fresh checks, and fails unless the answer is yes."""

from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from gossipsa.cli.inspect import safe_stop
from gossipsa.daemon.admin.admin_client import DaemonRefusedError
from gossipsa.errors import GossipsaError
from gossipsa.status import Rehearsal, StopCost

SAFE = StopCost(safe=True, moved={"b": 1})


@pytest.fixture
def run(monkeypatch):
    """Runs the command against a daemon with these predictions, and returns its requests."""

    def run(*stops, as_json=False):
        predictions, asked = iter(stops), []

        def ask(_, request, about=None):
            assert (about == "fresh") == (request == "doctor")
            asked.append(request)
            if request == "rehearse":
                return msgspec.to_builtins(
                    Rehearsal(gateway="a", clients=1, carried={}, left={}, stop=next(predictions))
                )
            if request == "compare":
                raise DaemonRefusedError("this gateway has no charon")
            sound = {"findings": [], "digest": {"unix_s": 0}}
            return {"own": "a", "answers": {"a": sound, "b": sound}, "silent": ["c"]}

        monkeypatch.setattr(safe_stop, "ask", ask)
        monkeypatch.setattr(safe_stop, "run_drills", lambda _, owner: asked.append(f"drills of {owner}"))
        safe_stop.require_safe_stop(Path(), as_json=as_json)
        return asked

    return run


@pytest.mark.parametrize(
    "first",
    [SAFE, StopCost(safe=False, at_risk={"drill-failed": 1}), StopCost(safe=True, addresses={"x": "b"})],
)
def test_standbys_are_checked_before_the_answer(run, first, capsys):
    assert run(first, SAFE) == ["rehearse", "drills of a", "compare", "doctor", "members", "rehearse"]
    assert "Stopping a now is safe: 1 client would move to b.\nTested: " in capsys.readouterr().out


def test_idle_gateway_needs_no_standby(run):
    assert run(StopCost(safe=True)) == ["rehearse"]


@pytest.mark.parametrize("as_json", [False, True])
def test_fault_that_the_checks_find_fails_the_command(run, as_json, capsys):
    with pytest.raises(GossipsaError, match=r"NOT SAFE.*each fault"):
        run(SAFE, replace(SAFE, safe=False, faults=("b: no key",)), as_json=as_json)
    assert bool(capsys.readouterr().out) == as_json


def test_target_that_does_not_answer_makes_the_stop_unsafe(run):
    with pytest.raises(GossipsaError, match="NOT SAFE: c: it did not report"):
        run(SAFE, replace(SAFE, moved={"c": 1}))


def test_missing_prediction_gives_no_yes(run):
    with pytest.raises(GossipsaError, match="not checked"):
        run(None)
