"""The page in a real Chromium, by keyboard, with clients that have names of their own kind."""

import shutil

import pytest

from tests.cli.web.served import served
from tests.cli.web.told_mesh import HOSTILE, ToldMesh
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
        assert "37 of 40 clients taken over" in page.until(_TEXT, "#film-says")


def test_result_comes_first_details_on_request_and_the_map_widens_again() -> None:
    with served(ToldMesh(dead=("edinburgh",)).ask) as server, browser() as page:
        page.open(server.address, width=600, height=800)
        page.until("document.querySelector('#map').dataset.layout === 'column'")
        page.resize(width=1280, height=800)
        page.until("document.querySelector('#map').dataset.layout === 'row'")
        assert "40 of 40 clients failed over" in page.until(_TEXT, "#last")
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
        assert page.run(f"return {rows}") == ["", *["amsterdam, brussels, copenhagen, dublin"] * 3]
        page.until("!document.querySelector('#film').hidden")
        unnamed = """return [...document.querySelectorAll('button, input, select, [tabindex="0"]')]
            .filter((each) => !(each.labels?.length || each.textContent.trim() || each.ariaLabel))
            .map((each) => each.id)"""
        assert page.run(unnamed) == []
        assert page.run("return document.documentElement.scrollWidth - innerWidth") <= 0
