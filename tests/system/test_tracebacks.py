"""An unexpected exception in a daemon or client agent fails its scenario. Needs no kernel."""

import traceback

import msgspec
import pytest

from gossipsa.daemon.events.event_log import EventLine, format_text
from gossipsa.daemon.request_boundary import RequestBoundary
from tests.lab import run
from tests.lab.laboratory import CLEAR_TEXT_FILE
from tests.lab.tracebacks import first_traceback

_STARTED = '{"level":"info","event":"daemon-started"}\n'


def _traceback(error):
    try:
        raise error
    except Exception:
        return traceback.format_exc()


@pytest.fixture
def run_logging(tmp_path, monkeypatch):
    """Return a function that runs a scenario which only appends a text to a log."""

    def run_logging(log, text):
        def scenario(results):
            (results / CLEAR_TEXT_FILE).write_text("[]")
            (results / log).parent.mkdir(exist_ok=True)
            with (results / log).open("a") as file:
                file.write(text)
            return {}

        monkeypatch.setitem(run.SCENARIOS, "logging", scenario)
        run.run("logging", tmp_path)

    return run_logging


@pytest.mark.parametrize("log", ["logs/gossipsa-a.log", "client-helper.log", "pods/a-gossipsa.log"])
@pytest.mark.parametrize("error", [KeyError(), ExceptionGroup("tasks", [KeyError()])])
def test_a_traceback_before_a_restart_fails_only_that_run(run_logging, log, error):
    with pytest.raises(SystemExit, match=f"(?s)KeyError.*{log}"):
        run_logging(log, _STARTED + _traceback(error) + _STARTED)
    run_logging(log, _STARTED)


def test_an_earlier_release_is_exempt(run_logging):
    run_logging("logs/earlier-gossipsa-a.log", _traceback(KeyError()))


def test_a_caught_exception_is_found_in_both_log_formats():
    reports = []
    with RequestBoundary("admin request", reports.append):
        raise KeyError
    line = EventLine(time=0, monotonic_ns=0, level="error", event=reports[0].event, detail=reports[0].detail)
    for text in (format_text(line), msgspec.json.encode(line).decode()):
        assert first_traceback(_STARTED + text) == text
