"""Real daemons log their sessions, and the commands find them."""

import json
import os
import sqlite3
import threading
from contextlib import closing
from ipaddress import IPv4Address
from random import Random

import pytest
import trio
from msgspec.structs import replace

from gossipsa.cli.commands import main
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.sessions import database, exchange, search
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import Identity
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until

USER = "client-0000.demo"


@pytest.fixture
def run(capsys):
    async def run(host, *words, status=0):
        capsys.readouterr()
        arguments = [words[0], "--config", str(host.files.configuration), *words[1:]]
        assert await trio.to_thread.run_sync(main, arguments) == status
        return "".join(capsys.readouterr())

    return run


def file_of(host):
    return load_configuration(host.files.configuration).state_directory / "sessions.db"


async def listed(host, **wanted):
    return await host.ask({"op": "sessions", "search": wanted})


async def await_states(host, *expected, **wanted):
    found = {}

    async def matches():
        found.update(await listed(host, **wanted))
        return sorted((each["state"], each["reason"]) for each in found["sessions"]) == sorted(expected)

    try:
        await until(matches, within_s=30)
    except trio.TooSlowError:
        pytest.fail(f"{host.files.name} has {found}")
    return found


async def log_in(host, index, *, remote="127.0.0.9", **fields):
    """Offer a client, or a new state of it. Its keys are never used."""
    endpoint, random = Endpoint(IPv4Address(remote), 4500), Random(index)
    client, state = invent_client(index=index, client=endpoint, gateway=host.files.ike, draw=random.randbytes)
    await host.offer(client, replace(state, ike_sas=(replace(state.ike_sa, **fields),)))
    return client.hex()


async def test_survivor_knows_the_end_and_the_moves_and_a_reboot_keeps_them(tmp_path, run):
    async with running_mesh(tmp_path) as mesh:
        owner, *standbys = mesh.hosts
        await run(owner, "disconnect", USER)
        await mesh.cut_power(0)
        await until(lambda: _true(mesh.moved_clients() == CLIENTS - 1))
        found = await await_states(standbys[0], ("ended", "disconnect"), *[("current", "")] * (CLIENTS - 1))
        ended, *moved = found["sessions"]
        assert (ended["identity"], len(ended["legs"])) == (USER, 1)
        assert ended["start"] < ended["end"]
        assert found["gaps"] == {owner.files.name: "it is down or cut off"}
        assert all(each["legs"][0]["gateway"] == owner.files.name and each["start"] for each in moved)
        assert all(len(each["legs"]) == 2 for each in moved)

        await mesh.cut_power(2)
        await standbys[0].stop()
        await standbys[0].start()
        (address,) = ended["virtual_ips"]
        for words in (["sessions", "--virtual-ip", address, "--at", "today"], ["explain", address]):
            text = await run(standbys[0], *words)
            assert USER in text
            assert "the operator ended the session with gossipsa disconnect" in text
        assert "before that time:\nUSER" in await run(standbys[0], "sessions", USER, "--since", "0s")
        assert "No session matches" in await run(standbys[0], "sessions", address, "--until", "1h")
    assert file_of(standbys[0]).stat().st_mode & 0o777 == 0o600
    lines = [each for each in owner.events.getvalue().splitlines() if f"identity={USER}" in each]
    assert len(lines) == 2
    assert all(f"virtual_ips={address} remote_address=127." in each for each in lines)
    assert "reason=disconnect" in lines[1]


async def test_session_that_nobody_saw_end_gets_no_end_time_or_reason(tmp_path, run):
    async with running_mesh(tmp_path) as mesh:
        await await_states(mesh.hosts[1], *[("current", "")] * CLIENTS)
        await until(lambda: _true(file_of(mesh.hosts[1]).with_name("gateways").exists()))
        for host in mesh.hosts:
            await host.kill()
        await mesh.hosts[1].start()
        found = await await_states(mesh.hosts[1], *[("unknown", "unknown")] * CLIENTS)
        assert all(each["end"] is None and each["last_seen"] >= each["start"] for each in found["sessions"])
        assert len(found["gaps"]) == 2
        assert "No session matches" in await run(mesh.hosts[1], "sessions", "--current")


@pytest.mark.long
async def test_client_that_no_standby_reaches_waits_and_is_then_lost(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        for host in mesh.hosts[1:]:
            await host.stop()
            text = host.files.configuration.read_text()
            short = "[takeover]\nhold_ms = 2000\nhold_retry_ms = 1000\nredirect_retransmit_ms = [250, 250]\n"
            host.files.configuration.write_text(text.replace("[takeover]\n", short))
            await host.start()
            await until(lambda host=host: _has_copies(host))
        monkeypatch.setattr(mesh.clients[0], "_receive_ike", lambda *_: None)
        await mesh.cut_power(0)
        await await_states(mesh.hosts[1], ("waiting", ""), user=USER)
        (lost,) = (await await_states(mesh.hosts[1], ("ended", "not-taken-over"), user=USER))["sessions"]
        assert lost["end"] is None


async def test_restart_and_drain_leave_each_session_one_row(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        owner = mesh.hosts[0]
        before = await await_states(owner, *[("current", "")] * CLIENTS)
        await owner.stop()
        await owner.start()
        await until(lambda: _is_protected(owner))
        await owner.ask({"op": "drain"})
        await until(lambda: _has_no_clients(owner))
        after = await await_states(owner, *[("current", "")] * CLIENTS)
    assert [each["start"] for each in after["sessions"]] == [each["start"] for each in before["sessions"]]
    assert all(len(each["legs"]) == 2 for each in after["sessions"])


async def test_session_of_a_client_that_logs_in_again_after_a_failure_was_lost(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        monkeypatch.setattr(mesh.clients[0], "_receive_ike", lambda *_: None)
        await mesh.cut_power(0)
        await until(lambda: _true(mesh.moved_clients() == CLIENTS - 1))
        await log_in(mesh.hosts[1], 0)
        await await_states(mesh.hosts[2], ("ended", "not-taken-over"), ("current", ""), user=USER)


async def test_roaming_client_is_one_row_that_each_address_finds_in_its_own_time(tmp_path, run):
    async with running_mesh(tmp_path) as mesh:
        for remote in ("127.0.0.7", "127.0.0.8", "127.0.0.9"):
            client = await log_in(mesh.hosts[0], 100, remote=remote)
            await await_states(mesh.hosts[1], ("current", ""), remote=remote)
            await trio.sleep(0.1)
        (session,) = (await listed(mesh.hosts[1], about=client[:9]))["sessions"]
        first, second, _ = session["legs"]
        assert first["remote_address"] == "127.0.0.7"
        at = {"since": second["time"] + 0.05, "until": second["time"] + 0.05}
        found = [await listed(mesh.hosts[2], remote=f"127.0.0.{each}", **at) for each in (7, 8, 9)]
        assert [len(each["sessions"]) for each in found] == [0, 1, 0]
        assert "127.0.0.8 (+2)" in await run(mesh.hosts[1], "sessions", "127.0.0.8")
        assert (await run(mesh.hosts[1], "explain", "client-0100")).count("Then:") == 2
        for command in ("sessions", "explain"):
            assert "client-0100" in await run(mesh.hosts[1], command, "127.0.0.9:4500")
        assert "in the future" in await run(mesh.hosts[1], "sessions", "--at", "2099-01-01", status=1)


async def test_limit_keeps_the_latest_sessions_of_all_gateways(tmp_path, monkeypatch):
    monkeypatch.setattr(search, "FOUND_MAX", 5)
    async with running_mesh(tmp_path) as mesh:
        clients = [await log_in(mesh.hosts[index % 3], 100 + index, connection="b") for index in range(12)]
        for limit in (3, 11, 12, 50):
            found = await listed(mesh.hosts[0], connection="b", limit=limit)
            assert {each["client"] for each in found["sessions"]} == set(clients[-limit:])
            assert found["more"] == (limit < 12)


NAMES = ("\x1b[2Jx\nroot\x9b\u202e", "'; DROP TABLE sessions; --", 'a"%_\\', "nul\0byte", "10.77.0.1", "%")


async def test_name_stays_text(tmp_path, run):
    async with running_mesh(tmp_path) as mesh:
        host = mesh.hosts[0]
        for index, data in enumerate((*map(str.encode, NAMES), b"\xff\xfe")):
            await log_in(host, 100 + index, remote_eap_identity=Identity(2, data))
        for name in (*NAMES, "0xfffe"):
            found = json.loads(await run(host, "sessions", "--json", f"--user={name}"))
            assert [each["identity"] for each in found["sessions"]] == [name]
        text = await run(host, "sessions")
        assert len(text.splitlines()) == 1 + CLIENTS + len(NAMES) + 1
        # The escaped form that the terminal shows finds the session too.
        text += await run(host, "explain", r"\x1b[2Jx\nroot\x9b\u202e")
        text += await run(host, "sessions", "--json") + await run(host, "sessions", os.fsdecode(b"\xff"))
        assert not (await listed(host, user="client-0100"))["sessions"]
        assert (await listed(host, about="client-0100"))["sessions"]
    assert (text + host.events.getvalue()).replace("\n", "").isprintable()


async def test_disk_that_hangs_delays_no_failover_and_the_log_catches_up(tmp_path, monkeypatch):
    is_working, connect = threading.Event(), sqlite3.connect
    monkeypatch.setattr(exchange, "_PATIENCE_S", 0.5)
    monkeypatch.setattr(sqlite3, "connect", lambda *a, **k: is_working.wait(60) and connect(*a, **k))
    try:
        async with running_mesh(tmp_path) as mesh:
            await mesh.cut_power(0)
            await until(lambda: _true(mesh.moved_clients() == CLIENTS))
            assert (await listed(mesh.hosts[1]))["gaps"][
                mesh.hosts[2].files.name
            ] == "it did not answer in time"
            is_working.set()
            await await_states(mesh.hosts[1], *[("current", "")] * CLIENTS)
    finally:
        is_working.set()


async def test_damaged_log_is_set_aside_and_current_sessions_return(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        host = mesh.hosts[1]
        await listed(host)
        file_of(host).write_bytes(os.urandom(1 << 16))
        found = await listed(host)
        assert len(found["sessions"]) == CLIENTS
        await until(lambda: _has_rows(host, CLIENTS))
        assert file_of(host).with_suffix(".db.damaged").exists()
    assert host.events.getvalue().count("event=session-log-failed") == 1


async def test_setting_turns_the_log_off_and_on(tmp_path, run):
    async with running_mesh(tmp_path) as mesh:
        host = mesh.hosts[1]
        text = host.files.configuration.read_text()
        host.files.configuration.write_text(text.replace("[log]\n", "[log]\nsession_days = 0\n"))
        await host.reload()
        await until(lambda: _true(not file_of(host).exists()))
        assert f"{host.files.name} may be missing: its session log is turned off" in await run(
            host, "sessions"
        )
        host.files.configuration.write_text(text)
        await host.reload()
        await until(lambda: _has_rows(host, CLIENTS))


async def test_traffic_writes_nothing(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        await await_states(mesh.hosts[0], *[("current", "")] * CLIENTS)
        await trio.sleep(1.5)
        stored = []
        monkeypatch.setattr(database, "_store", lambda _, change: stored.append(change))
        before = mesh.packet_counts()
        await trio.sleep(2.5)
        await listed(mesh.hosts[0])
        assert mesh.served_since(before)
        assert stored == []


async def _true(value):
    return value


async def _is_protected(host):
    return await host.copies() == {"2": CLIENTS}


async def _has_no_clients(host):
    return "owner" not in (await host.roles()).values()


async def _has_copies(host):
    return len(await host.roles()) == CLIENTS


async def _has_rows(host, count):
    await listed(host)
    if not file_of(host).exists():
        return False
    with closing(sqlite3.connect(file_of(host))) as db:
        return db.execute("SELECT count(*) FROM sessions").fetchone() == (count,)
