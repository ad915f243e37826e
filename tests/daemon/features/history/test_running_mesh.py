"""Real daemons predict a stop, and record what happened."""

import os

import pytest
import trio

from gossipsa.cli.commands import main
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.service_address import add_service_address
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.history import ledger
from gossipsa.daemon.features.history.entries import Account
from tests.daemon.features.stops.test_stop_drain import prepare_stop, set_limit
from tests.daemon.test_three_gateways import CLIENTS, _power_up, running_mesh, until


async def run(host, *words):
    return await trio.to_thread.run_sync(main, [*words, "--config", str(host.files.configuration)])


async def await_history(host, *expected, within_s=30):
    found = []

    async def matches():
        entries = (await host.ask({"op": "history"}))["entries"]
        found[:] = [(each["cause"], each["moved"], each["lost"]) for each in entries]
        return found == list(expected)

    try:
        await until(matches, within_s=within_s)
    except trio.TooSlowError:
        pytest.fail(f"{host.files.name} has {found}")


async def test_failover_is_one_entry_that_outlasts_all_daemons(tmp_path, capsys):
    entry = ("stopped answering", CLIENTS, 0)
    async with running_mesh(tmp_path) as mesh:
        await mesh.cut_power(0)
        for host in mesh.hosts[1:]:
            await await_history(host, entry)
        for host in mesh.hosts[1:]:
            await host.stop()
        await host.start()
        await await_history(host, entry)
        for words in (["status"], ["history", "--since", "1h"], ["events", "--since", "yesterday"]):
            assert await run(host, *words) == 0
    assert capsys.readouterr().out.count("stopped answering") == 2


async def test_clients_without_any_copy_are_lost_although_no_takeover_begins(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        owner, *others = mesh.hosts
        for host in others:
            await host.stop()
            file = trio.Path(host.files.configuration)
            await file.write_text(
                (await file.read_text()).replace("[gateway]\n", "[gateway]\ncapacity = 0\n")
            )
            await host.start()

        async def has_no_copies():
            states = set((await owner.members()).values())
            return states == {"alive"} and await owner.copies() == {"0": CLIENTS}

        await until(has_no_copies)
        await trio.sleep(2)
        await mesh.cut_power(0)
        await await_history(others[1], ("stopped answering", 0, CLIENTS))
        assert (await others[1].ask({"op": "summary"}))["last_failover"]["lost_is_complete"]


async def test_failure_of_all_gateways_has_lost_an_unknown_number(tmp_path, capsys):
    async with running_mesh(tmp_path) as mesh, trio.open_nursery() as nursery:
        files = mesh.hosts[0].files
        mark = trio.Path(load_configuration(files.configuration).state_directory / "serving")
        await until(mark.exists)
        for index in (2, 1, 0):
            await mesh.cut_power(index)
        host, _ = await nursery.start(_power_up, files, nursery)
        await host.start()
        await await_history(host, ("restarted without its clients", 0, 0))
        assert await run(host, "history") == 0
        assert not (await host.ask({"op": "summary"}))["last_failover"]["lost_is_complete"]
        assert "gossipsa_last_failover_lost_is_complete 0" in (await host.ask({"op": "metrics"}))["text"]
        nursery.cancel_scope.cancel()
    assert " unknown " in capsys.readouterr().out


async def test_daemon_that_crashes_and_finds_its_clients_again_makes_no_entry(tmp_path, monkeypatch):
    monkeypatch.setattr("gossipsa.daemon.features.history.task._JOINING_S", 1)
    async with running_mesh(tmp_path) as mesh:
        owner = mesh.hosts[0]
        mark = trio.Path(load_configuration(owner.files.configuration).state_directory / "serving")
        await until(mark.exists)
        await owner.kill()
        await owner.start()
        boot = (await owner.ask({"op": "summary"}))["boot"]

        async def is_marked_again():
            return await mark.read_text() == boot

        await until(is_marked_again)
        await await_history(owner)
        await owner.stop()
        assert not await mark.exists()


async def test_full_history_reaches_another_gateway(tmp_path):
    accounts = [Account(author="a", origin="b", time=60.0 * each) for each in range(ledger.ACCOUNTS_MAX)]
    async with running_mesh(tmp_path) as mesh:
        host = mesh.hosts[2]
        await host.stop()
        directory = load_configuration(host.files.configuration).state_directory
        (directory / "history").write_bytes(ledger.encode(accounts))
        await host.start()
        await await_history(mesh.hosts[1], *[("", 0, 0)] * len(accounts))


async def test_stop_does_what_was_predicted_and_an_absent_gateway_learns_of_it(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        owner, standby, absent = mesh.hosts
        await absent.stop()

        async def is_safe():
            return await run(owner, "status", "--safe-to-stop") == 0

        await until(is_safe)
        assert (await owner.ask({"op": "rehearse"}))["stop"]["moved"] == {standby.files.name: CLIENTS}
        with monkeypatch.context() as patch:
            # The daemon stops before its next regular exchange.
            patch.setattr("gossipsa.daemon.features.history.task._GATHERING_S", 3)
            await prepare_stop(owner)
            await owner.stop()
        await absent.start()
        await await_history(absent, ("strongSwan stopped or restarted", CLIENTS, 0))


@pytest.mark.parametrize("fault", [pytest.param("no-standby", marks=pytest.mark.long), "no-drain"])
async def test_stop_that_moves_nothing_is_predicted_and_recorded(tmp_path, capsys, fault):
    async with running_mesh(tmp_path) as mesh:
        owner = mesh.hosts[0]
        if fault == "no-drain":
            await set_limit(owner, 0)
        else:
            for host in mesh.hosts[1:]:
                await host.ask({"op": "drain"})

        async def is_predicted():
            return (await owner.ask({"op": "rehearse"}))["stop"]["lost"] == {fault: CLIENTS}

        await until(is_predicted)
        assert [
            await run(owner, *each.split()) for each in ("status --safe-to-stop", "status", "rehearse")
        ] == [1, 0, 0]
        outcome = await prepare_stop(owner)
        assert outcome["clients"] == CLIENTS
        await await_history(
            mesh.hosts[1], (f"strongSwan stopped or restarted ({outcome['detail']})", 0, CLIENTS)
        )
    assert "".join(capsys.readouterr()).count("6 clients would be disconnected") == 3


@pytest.mark.long
async def test_client_that_does_not_answer_is_lost(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        monkeypatch.setattr(mesh.clients[0], "_receive_ike", lambda *_: None)
        await mesh.cut_power(0)
        # The client counts as lost once both standbys have tried it, for 15 s each.
        await await_history(mesh.hosts[1], ("stopped answering", CLIENTS - 1, 1), within_s=44)


@pytest.mark.long
async def test_each_quick_move_has_its_entry(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        for _ in range(2):
            assert await run(mesh.hosts[0], "rehearse", "--for-real", "client-0001.demo") == 0
        await await_history(mesh.hosts[2], *[("moved by the operator", 1, 0)] * 4)


@pytest.mark.long
async def test_address_that_is_taken_after_a_blackout_has_an_entry(tmp_path):
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom)
    address = str(add_service_address(files, addresses).address)
    directory = load_configuration(files[0].configuration).state_directory
    directory.mkdir(exist_ok=True)
    move = Account(author=files[1].name, origin=files[0].name, time=1, cause="earlier", addresses=(address,))
    (directory / "history").write_bytes(ledger.encode([move]))
    async with trio.open_nursery() as nursery:
        host, _ = await nursery.start(_power_up, files[0], nursery)
        await host.start()
        cause = "no gateway held the address after a restart"
        await await_history(host, ("earlier", 0, 0), (cause, 0, 0))
        nursery.cancel_scope.cancel()
