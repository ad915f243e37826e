"""The page in a real Chromium, by keyboard, with clients that have names of their own kind."""

import shutil
import threading
import time

import pytest

from gossipsa.daemon.admin.admin_client import DaemonUnreachableError
from tests.cli.web.served import served
from tests.cli.web.told_mesh import HOSTILE, NAMES, ToldMesh
from tests.cli.web.web_driver import browser

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(shutil.which("chromedriver") is None, reason="needs Debian's chromium-driver"),
]

_TEXT = "document.querySelector(arguments[0])?.textContent"


def test_page_says_who_is_not_served_and_finds_a_client() -> None:
    with served(ToldMesh(dead=("edinburgh",), held=3).ask) as server, browser() as page:
        page.open(server.address, width=1280, height=900)
        page.until(f"{_TEXT}.startsWith('Critical: clients without service')", "#title")
        assert HOSTILE in page.until(_TEXT, "#unserved-rows")
        # From the top by keyboard alone: a link leads to the search.
        page.type("Tab", "Enter", HOSTILE, "Enter")
        assert f"{HOSTILE} is served by" in page.until(_TEXT, "#found h3")
        assert page.run("return document.querySelectorAll('main img, main script').length") == 0

        page.until("!document.querySelector('#film').hidden")
        page.run("document.querySelector('#film summary').focus()")
        page.type("Enter")
        page.until("document.querySelector('#film-time').value > 0")
        page.run("document.querySelector('#film-time').focus()")
        page.type("Home")
        assert "0 of 40 clients taken over" in page.until(_TEXT, "#film-says")
        page.type(*["Right"] * 110)
        assert page.until(_TEXT, "#film-says") == "1.0 s · edinburgh: 37 of 40 clients taken over, 3 lost"
        assert "in 1.0 s, 3 lost" in page.until(_TEXT, "#last")


def test_result_comes_first_details_on_request_and_the_map_widens_again() -> None:
    with served(ToldMesh(dead=("edinburgh",)).ask) as server, browser() as page:
        page.open(server.address, width=600, height=800)
        page.until("document.querySelector('#map').dataset.layout === 'column'")
        page.resize(width=1280, height=800)
        page.until("document.querySelector('#map').dataset.layout === 'row'")
        assert "edinburgh: stopped answering; 40 clients moved" in page.until(_TEXT, "#last")
        assert page.run("return document.querySelector('#last').getBoundingClientRect().bottom") < 400
        page.until(f"{_TEXT}.includes('gossipsa started')", "#events")
        assert "chose the replicas" not in page.until(_TEXT, "#events")
        page.run("document.querySelector('#events-filter').focus()")
        page.type("a")
        page.until(f"{_TEXT}.includes('chose the replicas for its clients (dublin)')", "#events")


@pytest.mark.parametrize("width", [360, 1280])
def test_everything_has_a_name_and_fits(width: int) -> None:
    mesh = ToldMesh(clients=2_000, dead=("edinburgh",), sites=2, findings=True)
    with served(mesh.ask) as server, browser() as page:
        page.open(server.address, width=width, height=800)
        page.until("document.querySelectorAll('#gateways .card').length === 5")
        assert page.run("return document.querySelectorAll('#gateways .site').length") == 2
        page.until("document.querySelectorAll('#clients tr').length === 200")
        page.until("document.querySelectorAll('#graphs .line').length === 4")
        assert page.run("return document.querySelectorAll('#warning-lines li').length") == 1
        page.run("document.querySelector('.card[data-key=brussels] h4 button').click()")
        assert page.until(_TEXT, "#map-says") == (
            "If brussels failed now: amsterdam would take over 1667 clients; "
            "copenhagen would take over 833 clients."
        )
        assert page.run("return document.querySelectorAll('#arrows .arrow').length") == 2
        assert "192.0.2.100" in page.until(_TEXT, ".card[data-key=amsterdam] .addresses")
        rows = "[...document.querySelectorAll('#events tr')].map((each) => each.lastChild.textContent)"
        page.until(f"{rows}.length === 4")
        survivors = "amsterdam, brussels, copenhagen, dublin"
        assert page.run(f"return {rows}") == [survivors, survivors, "", survivors]
        page.until("!document.querySelector('#film').hidden")
        unnamed = """return [...document.querySelectorAll('button, input, select, [tabindex="0"]')]
            .filter((each) => !(each.labels?.length || each.textContent.trim() || each.ariaLabel))
            .map((each) => each.id)"""
        assert page.run(unnamed) == []
        search(page, "x" * 512)
        assert page.run("return document.documentElement.scrollWidth - innerWidth") <= 0


def search(page, text):
    """Returns what the page says about the search, and about the table."""
    page.run(
        "const it = document.querySelector('#find-text'); it.value = arguments[0]; it.focus()", text[:-1]
    )
    page.type(text[-1], "Enter")
    page.until(f"!{_TEXT}.startsWith('Asking')", "#found-says")
    return page.until(_TEXT, "#found-says"), page.until(_TEXT, "#clients-says")


def test_search_finds_whatever_the_table_shows_and_tab_passes_the_table() -> None:
    mesh = ToldMesh()

    def ask(op, **arguments):
        answer = mesh.ask(op, **arguments)
        return answer | {"clients": answer["clients"][:150]} if op == "status" else answer

    with served(ask) as server, browser() as page:
        page.open(server.address, width=1280, height=900)
        page.until("document.querySelectorAll('#clients tr').length === 150")
        page.run("document.querySelector('#find-text').focus()")
        page.type("Tab", "Tab", "Down", "Down", "Enter")
        assert page.until(_TEXT, "#found h3").startswith("client-0050@")
        page.type("Tab")
        assert page.run("return document.activeElement.id") == "events-filter"
        for text, matches in (
            ("198.51.100.9:4500", 1),
            ("ient-001", 10),
            ("dublin", 30),
            ("client-0199@example.org", 1),
        ):
            found, table = search(page, text)
            assert not found.startswith("No client")
            assert f"Matches: {matches}." in table
        search(page, "ent-0042")
        assert page.until(_TEXT, "#found h3").startswith("client-0042@")
        assert search(page, "nobody")[0] == (
            "No client “nobody” was found on 5 gateways. “gossipsa sessions” lists past sessions."
        )


def test_found_client_follows_a_failover_and_a_name_stays_text() -> None:
    mesh = ToldMesh()

    def ask(op, **arguments):
        return mesh.ask(op, **arguments)

    with served(ask) as server, browser() as page:
        page.open(server.address, width=1280, height=900)
        search(page, HOSTILE)
        assert page.until(_TEXT, "#found h3").startswith(f"{HOSTILE} is served by copenhagen")
        mesh = ToldMesh(dead=("copenhagen",), held=1)
        page.until(f"{_TEXT}.includes('is served by edinburgh')", "#found h3")
        for place in ("#clients", "#events", "#unserved-rows"):
            page.until(f"{_TEXT}.includes(arguments[1])", place, HOSTILE)
        assert page.run("return document.querySelectorAll('img').length") == 0


def test_page_says_within_seconds_which_part_hangs() -> None:
    mesh, running = ToldMesh(), threading.Event()
    running.set()
    with served(lambda op, **it: running.wait() and mesh.ask(op, **it)) as server, browser() as page:
        page.open(server.address, width=1280, height=900)
        search(page, HOSTILE)
        page.until(f"{_TEXT} === '● live'", "#freshness")
        running.clear()
        paused_s = time.monotonic()
        page.until(f"{_TEXT}.includes('old')", "#freshness")
        assert time.monotonic() - paused_s < 8
        page.until(f"{_TEXT}.includes('the daemon has not answered')", "#lines")
        page.until(f"{_TEXT}.includes('As of')", "#found-age")
        assert page.until(_TEXT, ".card .state") == "? unknown"
        running.set()
        page.until("document.title.includes('Healthy')")

        page.hide()
        page.until("document.hidden && /\\d:\\d\\d Healthy/.test(document.title)")
        running.clear()
        server.watch.outlook = running.wait
        page.until("document.title.includes('no connection')")
        running.set()


class PoweredOff:
    """A playground whose gateways are all down, and take long to start."""

    def __init__(self):
        self.started = []

    def ask(self, op, **_):
        raise DaemonUnreachableError("no gateway is reachable")

    def actions(self):
        return {name: ("Kill",) if name in self.started else ("Start",) for name in NAMES}

    def act(self, action, gateway):
        self.started.append(gateway)


def test_dead_playground_can_be_started_by_mouse_or_keyboard_on_a_phone() -> None:
    mesh = PoweredOff()
    with served(mesh.ask, mesh) as server, browser() as page:
        page.open(server.address.removesuffix("/"), width=360, height=640)
        page.until(f"{_TEXT} === 'Critical: no gateway answers'", "#title")
        assert "charon" not in page.until(_TEXT, "#lines")
        assert page.until(_TEXT, ".card .state") == "✕ down"
        page.double_click(".card[data-key=amsterdam] .acts button")
        page.until(f"{_TEXT} === '… starting'", ".card .state")
        page.run("document.querySelector('.card[data-key=edinburgh] .acts button').focus()")
        page.type("Enter")
        page.until(f"{_TEXT} === 'Kill'", ".card[data-key=edinburgh] .acts")
        assert mesh.started == ["amsterdam", "edinburgh"]
        assert page.run("return document.activeElement.closest('.card').dataset.key") == "edinburgh"
        assert page.run("return document.querySelector('#map-says').getBoundingClientRect().top") >= 0
        assert page.run("return document.querySelector('nav a').offsetHeight") >= 44
