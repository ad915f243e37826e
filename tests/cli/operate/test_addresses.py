"""`gossipsa addresses` asks the running daemon, and refuses what would cost clients."""

import threading

import msgspec
import pytest
import trio

from gossipsa.cli.commands import main
from gossipsa.cli.operate import address_move as _address_move
from gossipsa.daemon.admin.admin import AdminActions, AdminRequests, AdminServer
from gossipsa.daemon.admin.mesh_questions import MeshAnswer
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.status import AddressStatus, GatewayStatus, IdentityStatus
from tests.daemon.doctor.test_mesh_checks import ALIVE

HELD = AddressStatus(
    address="198.51.100.1",
    home="a",
    holder="a",
    since_s=7_300,
    reason="home",
    takers=("b", "c"),
    state="held",
    clients=3,
    kept={"b": 3, "c": 2},
)
FAR = AddressStatus(address="198.51.100.2", home="b", holder="b", since_s=5, reason="taken", takers=("a",))
ORPHAN = AddressStatus(address="198.51.100.3", home="c", holder="c", takers=("a",))
IDENTITY = IdentityStatus(
    mesh="m", site="s", zone="z", serial="00", ends_s=1, ends_in_s=86_400 * 300, trust_version=1
)
STATUS = GatewayStatus(
    name="a",
    boot="00",
    identity=IDENTITY,
    members=(ALIVE, msgspec.structs.replace(ALIVE, name="c", state="left")),
    clients=(),
    copies={},
    counts={},
    addresses=(HELD, FAR, ORPHAN),
)


@pytest.fixture
def arrivals():
    """The address's clients and waiting clients that the new holder reports, one pair for each query."""
    return [(3, 0)]


@pytest.fixture
def afterwards():
    """What changes in the former holder's status with the move."""
    return {}


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(_address_move, "_POLL_S", 0.01)
    monkeypatch.setattr(_address_move, "_SETTLED_S", 0.2)


@pytest.fixture
def daemon(tmp_path, arrivals, afterwards):
    """Its configuration, and what it was asked for."""
    (tmp_path / "gossipsa.toml").write_text('[admin]\nsocket = "a.sock"\n')
    asked, ready, stop, token = [], threading.Event(), trio.Event(), []
    status = [STATUS]

    async def address(*words):
        asked.append(words)
        if words[1] == "move":
            moved = msgspec.structs.replace(HELD, holder=words[2])
            status[0] = msgspec.structs.replace(STATUS, addresses=(moved, FAR), **afterwards)
        if words[1] == "take":
            taken = msgspec.structs.replace(ORPHAN, holder="a", state="held", clients=2, waiting=0)
            status[0] = msgspec.structs.replace(STATUS, addresses=(HELD, FAR, taken))

    class Mesh:
        async def ask_mesh(self, topic, **_):
            clients, waiting = arrivals.pop(0) if len(arrivals) > 1 else arrivals[0]
            there = msgspec.structs.replace(status[0].addresses[0], clients=clients, waiting=waiting)
            return MeshAnswer(answers={there.holder: msgspec.structs.replace(STATUS, addresses=(there,))})

    async def nothing(*_):
        return ""

    actions = AdminActions(
        status=lambda: status[0],
        metrics=str,
        leave=lambda: None,
        trust=nothing,
        drain=nothing,
        offer=None,
        address=address,
        questions=Mesh(),
    )

    async def serve():
        server = AdminServer(tmp_path / "a.sock", AdminRequests(actions, counts=Counts()))
        token.append(trio.lowlevel.current_trio_token())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.run)
            ready.set()
            await stop.wait()
            nursery.cancel_scope.cancel()
        server.close()

    thread = threading.Thread(target=trio.run, args=(serve,))
    thread.start()
    assert ready.wait(10)
    yield ["--config", str(tmp_path / "gossipsa.toml")], asked
    token[0].run_sync_soon(stop.set)
    thread.join()


def test_list_shows_who_holds_each_address_and_who_is_next(daemon, capsys):
    assert main(["addresses", *daemon[0]]) == 0
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert lines[1] == ["198.51.100.1", "a", "2", "h", "home", "gateway", "a", "b,", "c", "3"]
    assert lines[2] == ["198.51.100.2", "b", "5", "s", "failover", "b", "a", "-"]


def test_move_goes_to_the_first_taker_and_waits_for_it(daemon, capsys):
    assert main(["addresses", "move", "198.51.100.1", *daemon[0]]) == 0
    assert daemon[1] == [("198.51.100.1", "move", "b")]
    assert capsys.readouterr().out.endswith("Moved 198.51.100.1 to b.\n")


def test_move_that_would_lose_clients_needs_to_be_forced(daemon, capsys):
    move = ["addresses", "move", "198.51.100.1", "--to", "c", *daemon[0]]
    assert main(move) == 1
    assert "1 client would have to reconnect" in capsys.readouterr().err
    assert daemon[1] == []
    assert main([*move, "--force"]) == 0


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (["move"], "needs a service address"),
        (["pin", "198.51.100.9"], "is not a service address"),
        (["pin", "198.51.100.2"], "held by b"),
        (["move", "198.51.100.2", "--force"], "Run this command on that gateway"),
        (["move", "198.51.100.3"], "addresses move 198.51.100.3 --force"),
        (["move", "198.51.100.3", "--force", "--to", "b"], "on the gateway that should take it"),
        (["rehearse", "198.51.100.1", "--to", "d"], "d is not a standby"),
    ],
)
def test_what_cannot_be_done_is_refused_with_its_reason(daemon, capsys, words, reason):
    assert main(["addresses", *words, *daemon[0]]) == 1
    assert reason in capsys.readouterr().err
    assert daemon[1] == []


def test_pin_and_rehearse(daemon, capsys):
    assert main(["addresses", "rehearse", "198.51.100.1", *daemon[0]]) == 0
    assert "would move to b with 3 of its 3 clients" in capsys.readouterr().out
    assert main(["addresses", "pin", "198.51.100.1", *daemon[0]]) == 0
    assert daemon[1] == [("198.51.100.1", "pin", "")]
    assert "A failure, a failed check or a shutdown still does" in capsys.readouterr().out


def test_move_waits_for_the_clients(daemon, arrivals, capsys):
    arrivals[:0] = [(0, 0), (3, 2)]
    assert main(["addresses", "move", "198.51.100.1", *daemon[0]]) == 0
    assert arrivals == [(3, 0)]
    assert capsys.readouterr().out.startswith("Moving 198.51.100.1 to b with 3 of its 3 clients.")


@pytest.mark.parametrize(("arrivals", "afterwards"), [([(3, 2), (1, 0)], {})])
def test_clients_may_log_off_during_a_move(daemon, capsys):
    assert main(["addresses", "move", "198.51.100.1", *daemon[0]]) == 0
    assert "2 sessions ended during the move" in capsys.readouterr().out


def test_request_that_the_holder_has_ignored_is_repeated(monkeypatch):
    requests = []

    def status(_):
        moved = msgspec.structs.replace(FAR, holder="a", state="held")
        return msgspec.structs.replace(STATUS, addresses=(moved if len(requests) > 1 else FAR,))

    monkeypatch.setattr(_address_move, "_ASKING_S", 0.05)
    monkeypatch.setattr(_address_move, "own_status", status)
    monkeypatch.setattr(_address_move, "ask", lambda _, op, **__: requests.append(op))
    _address_move._wait_until_held(None, FAR.address, "a", asked="b")
    assert requests == ["request-address"] * 2


def test_a_move_waits_for_copies_that_are_on_their_way():
    views = (msgspec.structs.replace(HELD, kept={"b": copies}) for copies in range(4))
    assert _address_move.await_copies(views.__next__, next(views), "b").kept == {"b": 3}


@pytest.mark.parametrize(
    ("arrivals", "afterwards"),
    [
        ([(3, 2)], {}),
        ([(1, 0)], {"unconfirmed": 2}),
        ([(1, 0)], {"boot": "01"}),
    ],
)
def test_move_that_loses_clients_fails(daemon, capsys, monkeypatch):
    monkeypatch.setattr(_address_move, "_TIMEOUT_S", 0.3)
    assert main(["addresses", "move", "198.51.100.1", "--force", *daemon[0]]) == 1
    out, err = capsys.readouterr()
    assert "Moved" not in out
    assert "2 clients have no service" in err


@pytest.mark.parametrize("to", [[], ["--to", "a"]])
def test_standby_takes_the_address_of_an_absent_holder_by_force(daemon, capsys, to):
    assert main(["addresses", "move", "198.51.100.3", "--force", *to, *daemon[0]]) == 0
    assert daemon[1] == [("198.51.100.3", "take", "")]
    assert "two holders" in capsys.readouterr().err
