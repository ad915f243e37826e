"""Who gets to see the page, and what it answers."""

import json
import re
import threading
from http.client import HTTPConnection
from importlib.resources import files
from typing import Any

import pytest

from gossipsa.cli.web.server import PageServer
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError
from gossipsa.errors import GossipsaError
from tests.cli.web.served import KEY, served
from tests.cli.web.told_mesh import HOSTILE, NAMES, ToldMesh


class Broken:
    """Something to play with."""

    def __init__(self) -> None:
        self.done: list[tuple[str, str]] = []

    def actions(self) -> dict[str, tuple[str, ...]]:
        return {"amsterdam": ("Kill",)}

    def act(self, action: str, gateway: str) -> None:
        if gateway not in NAMES:
            raise GossipsaError(f"no gateway {gateway}")
        self.done.append((action, gateway))


def ask(
    server: PageServer, path: str, *, method: str = "GET", host: str = "127.0.0.1", body: str | None = None
) -> tuple[int, str, dict[str, str]]:
    connection = HTTPConnection("127.0.0.1", server.server_address[1], timeout=10)
    connection.request(method, path, body=body, headers={"Host": host})
    response = connection.getresponse()
    answer = response.status, response.read().decode(), dict(response.getheaders())
    connection.close()
    return answer


def read(server: PageServer, path: str) -> Any:
    status, text, _ = ask(server, f"/{KEY}/{path}")
    assert status == 200, text
    return json.loads(text)


def test_page_is_for_who_has_the_key_and_comes_by_address() -> None:
    with served(ToldMesh().ask) as server:
        assert server.address == f"http://127.0.0.1:{server.server_address[1]}/{KEY}/"
        for host in ("127.0.0.1", "localhost:9000", "[::1]:7948", "192.0.2.1"):
            assert ask(server, f"/{KEY}/", host=host)[0] == 200
        for host in ("evil.example", "127.0.0.1.evil.example", "", "localhost.evil.example:7948"):
            status, text, _ = ask(server, f"/{KEY}/", host=host)
            assert (status, "by IP address or as localhost" in text) == (421, True)
        for path in ("/", "/outlook", "/other-key/", f"/{KEY}x/", "//", "/%00/"):
            status, text, _ = ask(server, path)
            assert (status, "access key in this URL is missing" in text) == (403, True)


def test_page_changes_nothing_and_takes_no_nonsense() -> None:
    with served(ToldMesh().ask) as server:
        status, _, headers = ask(server, f"/{KEY}/playground", method="POST", body="{}")
        assert (status, headers["Allow"]) == (405, "GET")
        assert read(server, "playground") is None
        assert ask(server, f"/{KEY}/", method="DELETE")[0] == 501
        for path, expected in (
            ("../../../etc/passwd", 404),
            ("server.py", 404),
            ("client?about=", 400),
            (f"client?about={'x' * 600}", 400),
            ("events?after=-1", 200),
            ("history?after=nan", 200),
            ("events?after=9999999999999999999999", 200),
        ):
            assert ask(server, f"/{KEY}/{path}")[0] == expected, path


def test_browser_is_told_to_run_nothing_but_the_page() -> None:
    with served(ToldMesh().ask) as server:
        status, text, headers = ask(server, f"/{KEY}/")
    assert status == 200
    assert "default-src 'none'; script-src 'self'" in headers["Content-Security-Policy"]
    assert "unsafe" not in headers["Content-Security-Policy"]
    assert (headers["Cache-Control"], headers["Referrer-Policy"]) == ("no-store", "no-referrer")
    assert not re.search(r"<script(?! type=\"module\" src=)|<style| on\w+=| style=|https?://", text)
    scripts = [
        each for each in files("gossipsa.cli.web").joinpath("assets").iterdir() if each.name.endswith(".js")
    ]
    assert {each.name for each in scripts} <= set(server.assets)
    for script in (each.read_text() for each in scripts):
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\b", script)


def test_names_come_as_text_and_keys_not_at_all() -> None:
    with served(ToldMesh(dead=("edinburgh",), held=2).ask) as server:
        outlook = read(server, "outlook")
        assert outlook["title"].startswith("Critical: clients without service")
        assert [sample["state"] for sample in read(server, "history?after=0")][:1] == ["critical"]
        assert HOSTILE in {client["identity"] for client in outlook["unserved"]}
        assert any(HOSTILE in row for row in read(server, "clients")["rows"])
        (film,) = read(server, "films")
        assert (film["gateway"], len(film["clients"])) == ("edinburgh", 40)
        (found,) = read(server, "client?about=client-0001%40example.org")["clients"]
        assert "client-0001@example.org is served by brussels" in found["headline"]
        events = read(server, "events?after=0")
        assert {event["level"] for event in events} == {"info", "warning"}
        assert read(server, f"events?after={events[-1]['number']}") == []


def test_daemon_that_does_not_answer_is_said() -> None:
    def refuse(op: str, **_: object) -> dict[str, Any]:
        raise DaemonUnreachableError(f"no gossipsa answers {op}")

    with served(refuse) as server:
        status, text, _ = ask(server, f"/{KEY}/outlook")
    assert (status, json.loads(text)) == (503, {"error": "no gossipsa answers members"})


def test_daemon_that_hangs_does_not_hang_the_server(monkeypatch) -> None:
    monkeypatch.setattr("gossipsa.cli.web.shared_answer.PATIENCE_S", 0.1)
    resumed = threading.Event()

    def hang(op: str, **arguments: object) -> dict[str, Any]:
        resumed.wait()
        return ToldMesh().ask(op, **arguments)

    with served(hang) as server:
        status, text, _ = ask(server, f"/{KEY}/outlook")
        resumed.set()
    assert (status, "the daemon has not answered" in text) == (504, True)


def test_url_without_its_final_slash_leads_to_the_page() -> None:
    with served(ToldMesh().ask) as server:
        status, _, headers = ask(server, f"/{KEY}")
    assert (status, headers["Location"]) == (302, f"/{KEY}/")


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ('{"action": "Kill", "gateway": "amsterdam"}', 200),
        ('{"action": "Kill", "gateway": "nowhere"}', 503),
        ('{"action": "Kill"}', 400),
        ("\xff", 400),
        ("x" * 5_000, 400),
    ],
)
def test_playground_does_what_was_clicked(body: str, status: int) -> None:
    playground = Broken()
    with served(ToldMesh().ask, playground) as server:
        assert read(server, "playground") == {"amsterdam": ["Kill"]}
        assert ask(server, f"/{KEY}/playground", method="POST", body=body)[0] == status
    assert playground.done == ([("Kill", "amsterdam")] if status == 200 else [])
