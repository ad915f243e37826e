"""Running daemons get malformed admin requests, and malformed answers from another gateway.

The daemons run on loopback in a thread of their own. Hypothesis and the commands run in the test's thread.
"""

import base64
import contextlib
import copy
import io
import json
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from gossipsa.cli import main
from gossipsa.cli.common.asking import ask
from gossipsa.cli.web.watch import MeshWatch
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.daemon.admin.mesh_questions import MeshQuestions
from gossipsa.wire.codec import encode
from tests.cli.web.told_mesh import ToldMesh
from tests.daemon.recorders import make_client
from tests.daemon.test_three_gateways import Mesh, running_mesh, until

pytestmark = pytest.mark.alone

FORGED = "\x1b[2J\x9b\u202e\nforged line"
EDGES = (
    None,
    True,
    -1,
    2**63,
    2**64,
    10**400,
    1e300,
    -1e18,
    "",
    "\0",
    "x" * 600,
    FORGED,
    [],
    [[]],
    {},
    {"a": 1},
)
VALUES = st.sampled_from(EDGES) | st.text(max_size=8) | st.integers()
QUICKLY = partial(settings, deadline=None, database=None, suppress_health_check=list(HealthCheck))


class Gateways:
    """Three daemons. The operator asks the second one. The first one serves the clients, and can misbehave.

    Attributes:
        change: makes the first gateway's answer out of the topic and its honest answer as decoded JSON.
    """

    def __init__(self, mesh: Mesh) -> None:
        self.faulty = mesh.hosts[0].files.name
        self.asked = mesh.hosts[1]
        self.change: Callable[[str, Any], object] = lambda _, answer: answer

    def send(self, line: bytes) -> dict[str, Any]:
        with socket.socket(socket.AF_UNIX) as stream:
            stream.settimeout(30)
            stream.connect(str(self.asked.files.admin_socket))
            stream.sendall(line + b"\n")
            with stream.makefile("rb") as answers:
                return json.loads(answers.readline())

    def run(self, *arguments: str) -> str:
        """Both outputs of a command."""
        output = io.StringIO()
        with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
            main([*arguments, "--config", str(self.asked.files.configuration)])
        return output.getvalue()

    def assert_running(self) -> None:
        assert ask_daemon(self.asked.files.admin_socket, {"op": "summary"})["name"] == self.asked.files.name


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gateways]:
    started: Future[Gateways] = Future()
    ended: Future[None] = Future()
    stop = threading.Event()
    honest = MeshQuestions.answer

    async def answer(questions: MeshQuestions, question: AskGateway) -> object:
        gateways, told = started.result(), await honest(questions, question)
        if questions._inspection.name != gateways.faulty:
            return told
        return gateways.change(question.topic, json.loads(msgspec.json.encode(told)))

    async def serve(directory: Path) -> None:
        async with running_mesh(directory) as mesh:
            started.set_result(Gateways(mesh))
            await trio.to_thread.run_sync(stop.wait, abandon_on_cancel=True)

    def run() -> None:
        try:
            ended.set_result(trio.run(serve, tmp_path_factory.mktemp("mesh")))
        except BaseException as error:
            (ended if started.done() else started).set_exception(error)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MeshQuestions, "answer", answer)
        # The tests ask faster than a gateway is allowed to.
        patch.setattr("gossipsa.daemon.admin.mesh_questions._BURST", 1_000_000)
        patch.setattr("tests.daemon.test_three_gateways.PACKET_INTERVAL_S", 1.0)
        threading.Thread(target=run).start()
        gateways = started.result()
        yield gateways
        stop.set()
        ended.result()


@pytest.fixture
def gateways(running: Gateways) -> Iterator[Gateways]:
    async def faulty_one_answers() -> bool:
        return running.faulty in (await running.asked.ask({"op": "members"}))["answers"]

    trio.run(until, faulty_one_answers)
    yield running
    running.change = lambda _, answer: answer


def places(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """The path of every value in decoded JSON. Of a list only the first and the last item."""
    yield path
    if isinstance(value, dict):
        for key, item in value.items():
            yield from places(item, (*path, key))
    elif isinstance(value, list) and value:
        for index in sorted({0, len(value) - 1}):
            yield from places(value[index], (*path, index))


def replaced(answer: Any, place: int, value: object) -> object:
    holder = {"answer": copy.deepcopy(answer)}
    paths = list(places(holder))[1:]
    *parents, last = paths[place % len(paths)]
    parent: Any = holder
    for key in parents:
        parent = parent[key]
    parent[last] = value
    return holder["answer"]


def forged(value: Any, *, but: frozenset[str] = frozenset({"epoch", "role", "owner", "check"})) -> Any:
    """Control characters in every text that validation leaves free."""
    if isinstance(value, dict):
        return {key: item if key in but else forged(item) for key, item in value.items()}
    if isinstance(value, list):
        return [forged(item) for item in value]
    return FORGED if isinstance(value, str) else value


def assert_is_plain(output: str) -> None:
    assert all(line.isprintable() and not line.startswith("forged") for line in output.split("\n")), output


ARGUMENTS = {
    "offer": ("client", "state"),
    "trust": ("trust",),
    "renew": ("identities",),
    "address": ("address", "action", "to"),
    "explain": ("about", "alone"),
    "rehearse": ("about", "alone"),
    "move": ("client",),
    "call-back": ("client", "about"),
    "events": ("since", "alone"),
    "restart": ("program",),
    "status": ("alone", "clients"),
}


@st.composite
def requests(draw: st.DrawFn) -> bytes:
    """PEER stands for another gateway's name."""
    op = draw(st.sampled_from(sorted(ARGUMENTS)))
    values = VALUES | st.just("PEER") | st.dictionaries(st.just("PEER"), VALUES)
    return json.dumps(
        {"op": op, **{name: draw(values) for name in ARGUMENTS[op] if draw(st.booleans())}}
    ).encode()


@st.composite
def damaged_offers(draw: st.DrawFn) -> bytes:
    state = bytearray(encode(make_client(draw(st.integers(1, 200)))[1]))
    state[draw(st.integers(0, len(state) - 1))] = draw(st.integers(0, 255))
    client = draw(st.binary(min_size=16, max_size=16)).hex()
    return json.dumps({"op": "offer", "client": client, "state": base64.b64encode(state).decode()}).encode()


@QUICKLY(max_examples=80)
@given(line=requests() | damaged_offers() | st.binary().map(lambda data: data.replace(b"\n", b"")))
@example(line=b'{"op": "events", "since": {"PEER": 18446744073709551616}}')
@example(line=b'{"op": "explain", "about": "\\ud800"}')
@example(line=b'{"op": "events", "since": ' + b"[" * 100_000)
def test_daemon_answers_any_admin_request(gateways: Gateways, line: bytes) -> None:
    answer = gateways.send(line.replace(b"PEER", gateways.faulty.encode()))
    assert "admin request failed" not in answer.get("error", "")
    gateways.assert_running()


def commands_for(topic: str, gateways: Gateways) -> list[tuple[str, ...]]:
    return {
        "status": [("members",)],
        "explain": [("explain", "client-0001")],
        "rehearse": [("rehearse", gateways.faulty)],
        "events": [("events",)],
        "doctor": [("doctor",)],
    }.get(topic, [])


def with_an_outage(topic: str, answer: Any, name: str) -> Any:
    """A healthy mesh has no takeovers and no unserved clients to report."""
    if topic not in ("takeovers", "unserved"):
        return answer
    told = ToldMesh(names=(name, "dead"), dead=("dead",), clients=2, held=1).ask(topic)
    return json.loads(json.dumps(told["answers"][name]))


def show_page(gateways: Gateways) -> None:
    watch = MeshWatch(partial(ask, gateways.asked.files.configuration))
    msgspec.json.encode((watch.outlook(), watch.events(0), watch.explain("client-0001")))


@QUICKLY(max_examples=30)
@given(
    topic=st.sampled_from(["status", "explain", "rehearse", "events", "doctor", "unserved", "takeovers"]),
    place=st.integers(0, 1_000),
    value=VALUES,
)
def test_commands_and_page_survive_any_answer(
    gateways: Gateways, topic: str, place: int, value: object
) -> None:
    def change(asked: str, answer: Any) -> object:
        if asked != topic:
            return answer
        changed = replaced(with_an_outage(topic, answer, gateways.faulty), place, value)
        return msgspec.Raw(json.dumps(changed).encode())

    gateways.change = change
    for command in commands_for(topic, gateways):
        assert_is_plain(gateways.run(*command))
    show_page(gateways)


@pytest.mark.parametrize("topic", ["status", "explain", "rehearse", "events", "doctor"])
def test_texts_of_another_gateway_are_escaped(gateways: Gateways, topic: str) -> None:
    gateways.change = lambda _, answer: forged(answer)
    for command in commands_for(topic, gateways):
        output = gateways.run(*command)
        assert topic == "rehearse" or "\\x1b[2J" in output, output
        assert "invalid answer" not in output
        assert_is_plain(output)
        assert_is_plain(gateways.run(*command, "--json"))


def test_gateway_cannot_report_events_under_another_name(gateways: Gateways) -> None:
    event = {"number": 1, "ago_s": 0, "event": "invented", "own": gateways.asked.files.name, "detail": FORGED}
    gateways.change = lambda _, answer: {**answer, "events": [event]}
    assert f" {gateways.faulty}: invented (\\x1b[2J" in gateways.run("events")
    (told,) = (line for line in gateways.run("events", "--json").splitlines() if "invented" in line)
    assert (json.loads(told)["own"], json.loads(told)["detail"]) == (gateways.faulty, FORGED)


@pytest.mark.parametrize(
    "answer",
    [
        b"[]",
        b'{"boot": 1, "events": []}',
        b'{"boot": "", "events": [{"number": 18446744073709551616, "ago_s": 0, "event": "", "own": ""}]}',
        b'{"boot": "", "events": [{"number": 1, "ago_s": 1e300, "event": "", "own": ""}]}',
        b'{"boot": ' + b"[" * 100_000,
    ],
    ids=["no object", "type", "number", "age", "nesting"],
)
def test_invalid_answer_is_left_out_with_a_note(gateways: Gateways, answer: bytes) -> None:
    gateways.change = lambda *_: msgspec.Raw(answer)
    output = gateways.run("events")
    assert f"warning: invalid answer from {gateways.faulty}: it was ignored" in output
    assert f"{gateways.asked.files.name}: " in output


def test_gateway_that_fails_to_answer_refuses_and_keeps_running(gateways: Gateways) -> None:
    gateways.change = lambda *_: 1 // 0
    assert gateways.send(b'{"op": "members"}')["silent"] == [gateways.faulty]
    gateways.change = lambda _, answer: answer
    assert gateways.send(b'{"op": "members"}')["silent"] == []
