"""`gossipsa addresses` asks the running daemon, and refuses what would cost clients."""

import threading

import msgspec
import pytest
import trio

from gossipsa.cli.commands import main
from gossipsa.daemon.admin import AdminActions, AdminRequests, AdminServer
from gossipsa.daemon.counts import Counts
from gossipsa.status import AddressStatus, GatewayStatus, IdentityStatus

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
IDENTITY = IdentityStatus(
    mesh="m", site="s", zone="z", serial="00", ends_s=1, ends_in_s=86_400 * 300, trust_version=1
)
STATUS = GatewayStatus(
    name="a",
    boot="00",
    identity=IDENTITY,
    members=(),
    clients=(),
    copies={},
    counts={},
    addresses=(HELD, FAR),
)


@pytest.fixture
def daemon(tmp_path):
    """Its configuration, and what it was asked for."""
    (tmp_path / "gossipsa.toml").write_text('[admin]\nsocket = "a.sock"\n')
    asked, ready, stop, token = [], threading.Event(), trio.Event(), []
    status = [STATUS]

    async def address(*words):
        asked.append(words)
        if words[1] == "move":
            moved = msgspec.structs.replace(HELD, holder=words[2])
            status[0] = msgspec.structs.replace(STATUS, addresses=(moved, FAR))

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
