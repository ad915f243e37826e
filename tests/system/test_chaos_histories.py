"""The chaos lab's language and its random histories. Needs no kernel."""

import re

import pytest

from tests.lab.acceptance.chaos.cells import LAYOUTS, chains
from tests.lab.acceptance.chaos.draw import MESHES, NOT_DRAWN_ACTIONS, draw
from tests.lab.acceptance.chaos.history import ACTIONS, FIXED, MEETING, History, HistoryError
from tests.lab.acceptance.chaos.mistakes import playable_mistakes
from tests.lab.acceptance.manual import DOCS
from tests.lab.acceptance.matrix.faults import FAULTS, cells_of


@pytest.mark.parametrize("name", FIXED)
def test_a_fixed_history_is_valid(name):
    assert History(FIXED[name].read_text()).steps


@pytest.mark.parametrize("mesh", MESHES)
@pytest.mark.parametrize("clients", [1, 8, 50])
def test_a_drawn_history_is_reproduced_by_its_seed_and_by_its_text(clients, mesh):
    history, again = (draw(1, clients=clients, faults=40, mesh=mesh) for _ in range(2))
    assert history.steps == again.steps == History(history.text).steps
    assert history.excerpt(len(history.steps)).steps == history.steps
    assert len(history.clients) == clients


def test_every_action_is_drawn():
    steps = draw(1, clients=8, faults=400, mesh="mixed").steps
    assert {*ACTIONS, "reload", "failback", "upgrade"} - {each.verb for each in steps} == {*NOT_DRAWN_ACTIONS}
    assert {each.meets.verb for each in steps if each.meets} == set(MEETING)


def test_every_mistake_is_drawn():
    steps = draw(1, clients=2, faults=600, mesh="pair").steps
    assert {each.arguments[0] for each in steps if each.verb == "mistake"} == set(playable_mistakes("pair"))


def test_some_seeds_run_without_the_slowdown_and_so_do_their_excerpts():
    assert [draw(seed, clients=1, faults=1).excerpt(1).is_timed for seed in range(4)] == [
        False,
        True,
        True,
        True,
    ]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_chains_play_each_cell_once(layout):
    steps = [step for history in chains(layout, cells_of(layout)).values() for step in history.steps]
    assert sorted(each.arguments[0] for each in steps if each.verb == "fault") == sorted(cells_of(layout))


def faults_by_row():
    """Return the names of the faults that test each row of docs/limits.md, by the row's bold words."""
    page = (DOCS / "internals/chaos.md").read_text()
    section = page.partition("\n## The fault matrix\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| ([^|]+) \| (`.+) \|$", section, re.MULTILINE)
    return {row: re.findall(r"`([a-z-]+)`", names) for row, names in rows}


def test_the_manual_has_a_row_for_each_fault():
    names = [name for names in faults_by_row().values() for name in names]
    assert sorted(names) == sorted(fault.name for fault in FAULTS)


def test_the_manual_has_the_limit_of_each_fault():
    rows = re.findall(r"^\| \*\*(.+?):?\*\*.* \| (\w+) \|$", (DOCS / "limits.md").read_text(), re.MULTILINE)
    names = faults_by_row()
    assert {name: limit for row, limit in rows for name in names[row]} == {
        fault.name: "none" if fault.is_unsafe else f"{fault.outage_max_s:g}" for fault in FAULTS
    }


def test_an_excerpt_keeps_the_faults_and_what_its_clients_did():
    history = History(
        "clients 2 pc\nroam pc*\nidle pc2\nfault pause.owner while rekey pc2\nrepair\nsleep pc1"
    )
    assert [each.text for each in history.excerpt(3, ["pc1"]).steps] == ["roam pc1", "fault pause.owner"]


def test_the_ending_repairs_faults_and_tests_each_connected_client():
    history = History(
        "client laptop\nclient tablet\nclient phone\nsleep phone\nterminate l*\nfault drain.owner"
    )
    added = [step.text for step in history.ending() if step.verb != "wait"]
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
        ("layout sites", "first line"),
        ("upgrade alpha", "previous"),
        ("client tv site ipv6", "only for road warriors"),
        ("fault pause.owner while idle phone", "can meet"),
        ("repair", "no fault"),
        ("wait -1", "wait SECONDS"),
    ],
)
def test_a_wrong_line_is_named(line, text):
    with pytest.raises(HistoryError, match=f"line 2.*{text}"):
        History(f"client phone no-mobike\n{line}")
