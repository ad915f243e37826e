"""The chaos lab's language and its random histories. Needs no kernel."""

import pytest

from tests.lab.acceptance.chaos.draw import draw, of_cell
from tests.lab.acceptance.chaos.history import ACTIONS, FIXED, History, HistoryError


@pytest.mark.parametrize("name", FIXED)
def test_a_fixed_history_is_valid(name):
    assert History(FIXED[name].read_text()).steps


@pytest.mark.parametrize("clients", [1, 8, 50])
def test_a_drawn_history_is_reproduced_by_its_seed_and_by_its_text(clients):
    history = draw(1, clients=clients, faults=40)
    assert history.steps == draw(1, clients=clients, faults=40).steps == History(history.text).steps
    assert len(history.clients) == clients


def test_every_action_is_drawn():
    assert {step.verb for step in draw(1, clients=8, faults=100).steps} >= ACTIONS.keys()


def test_the_ending_repairs_faults_and_tests_each_connected_client():
    history = History(f"{of_cell('reboot.owner').text}terminate laptop s*\nfault drain.owner")
    before = len(history.steps)
    history.add_ending()
    added = [step.text for step in history.steps[before:] if step.verb != "wait"]
    assert added == ["repair", "wake phone", "talk tablet phone", "rekey tablet phone", "check"]


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("client phone", "unused name"),
        ("client tv loud", "unknown trait"),
        ("clients 50 tv", "at most 50"),
        ("wake phone", "it is awake"),
        ("roam phone", "no-mobike"),
        ("sleep tv*", "not declared"),
        ("fault power-cut", "unknown fault"),
        ("repair", "no fault"),
        ("wait -1", "wait SECONDS"),
    ],
)
def test_a_wrong_line_is_named(line, text):
    with pytest.raises(HistoryError, match=f"line 2.*{text}"):
        History(f"client phone no-mobike\n{line}")
