"""A status describes only the clients that were asked for, and sends a long list in parts."""

import json
import time
from collections import Counter

import msgspec
import pytest
import trio

from gossipsa.cli.commands import main
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.daemon.admin import mesh_questions
from gossipsa.daemon.admin.admin import AdminRequests
from gossipsa.daemon.admin.mesh_questions import MeshQuestions
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.status import GatewayStatus
from tests.cli.small_gateway import STATUS
from tests.daemon.admin.test_admin import Daemon
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until


def requests_for(clients, reports=None):
    actions = msgspec.structs.replace(Daemon().actions, clients=lambda _: clients)
    return AdminRequests(actions, counts=Counts(), report=[].append if reports is None else reports.append)


@pytest.mark.parametrize("most", [None, 0, 1, 50, 64, 1_000])
async def test_the_parts_of_a_list_with_gaps_make_one_answer(most):
    clients = [*[None] * 70, *STATUS.clients, *[None] * 130, *STATUS.clients * 3]
    line, parts = json.dumps({"op": "status", "clients": {"most": most}}).encode(), []

    async def send(part):
        parts.append(bytes(part))

    parts.append(await requests_for(clients).answer(line, send))
    assert json.loads(b"".join(parts)) == json.loads(await requests_for(clients).answer(line))
    assert all(parts)
    assert most is not None or len(parts) > len(clients) / 64
    assert msgspec.json.decode(b"".join(parts), type=GatewayStatus).clients == (STATUS.clients * 4)[:most]
    assert max(part.count(b'"epoch"') for part in parts) <= 64


async def test_many_lists_at_once_make_no_longer_turn_than_one():
    turn, described = 0, Counter()

    class Turns(trio.abc.Instrument):
        def after_io_wait(self, timeout):
            nonlocal turn
            turn += 1

    def clients(_):
        for each in STATUS.clients * 10:
            described[turn] += 1
            yield each

    trio.lowlevel.add_instrument(Turns())
    requests = AdminRequests(msgspec.structs.replace(Daemon().actions, clients=clients), counts=Counts())
    async with trio.open_nursery() as nursery:
        for _ in range(8):
            nursery.start_soon(requests.answer, b'{"op": "status"}')
    assert (described.total(), max(described.values())) == (8 * 600, 64)


async def test_a_reader_that_leaves_ends_the_work_and_is_no_failure():
    clients, reports = iter(STATUS.clients * 10), []

    async def send(_):
        raise trio.BrokenResourceError

    await requests_for(clients, reports).answer(b'{"op": "status"}', send)
    assert (len(list(clients)), reports) == (600 - 64, [])


async def test_daemon_and_command_choose_the_same_clients(tmp_path):
    async def listed(host, choice=None):
        return msgspec.convert(await host.ask({"op": "status", "clients": choice}), GatewayStatus).clients

    async with running_mesh(tmp_path) as mesh:
        for host in mesh.hosts[:2]:
            every = await listed(host)
            one = every[1]
            texts = (one.identity.upper(), one.client[3:12], one.ike_spis, one.remote, *one.virtual_addresses)
            for text in (*texts, one.connection, "nobody", ""):
                for owned in (False, True):
                    choice = ClientChoice(text=text, owned=owned)
                    wanted = [each.client for each in every if choice.includes(each)]
                    assert [each.client for each in await listed(host, choice)] == wanted
                    assert owned or (one.client in wanted) == (text != "nobody")
        owner, troubled = mesh.hosts[0], ClientChoice(troubled=True)

        async def has_troubled(count):
            return len(await listed(owner, troubled)) == count

        await until(lambda: has_troubled(0))
        for index in (1, 2):
            await mesh.cut_power(index)
        await until(lambda: has_troubled(CLIENTS))


async def test_daily_commands_describe_only_the_clients_that_they_print(tmp_path, monkeypatch, capsys):
    described, describe = Counter(), Inspection._client_status

    async def typed(host, words):
        described.clear()
        await trio.to_thread.run_sync(main, [*words.split(), "--config", str(host.files.configuration)])
        return described.total()

    def counted(inspection, client):
        described[client] += 1
        return describe(inspection, client)

    async with running_mesh(tmp_path) as mesh:
        owner, standby, _ = mesh.hosts
        monkeypatch.setattr(Inspection, "_client_status", counted)
        assert await typed(owner, "clients client-0001") == await typed(owner, "status --client t-0001") == 1
        assert await typed(standby, "clients") == await typed(owner, "status --ready") == 0
        assert await typed(owner, "doctor") == 0
        monkeypatch.setattr("sys.stdout.isatty", lambda: True)
        assert await typed(owner, "status") == 0
        assert "client-0001" in capsys.readouterr().out


async def test_age_traffic_and_the_sessions_of_a_connection_follow_a_failover(tmp_path):
    begun_s = int(time.time())

    async def starts_with_traffic(hosts):
        answers = [await host.ask({"op": "status"}) for host in hosts]
        clients = (each for answer in answers for each in answer["clients"])
        return {it["client"]: it["started_s"] for it in clients if it["bytes_in"] and it["bytes_out"]}

    async def all_are_served(hosts):
        texts = [(await host.ask({"op": "metrics"}))["text"] for host in hosts]
        series = 'gossipsa_connection_sessions{connection="demo"} '
        sessions = sum(int(text.partition(series)[2].partition("\n")[0] or 0) for text in texts)
        return sessions == len(await starts_with_traffic(hosts)) == CLIENTS

    async with running_mesh(tmp_path) as mesh:
        await until(lambda: all_are_served(mesh.hosts))
        before = await starts_with_traffic(mesh.hosts)
        assert all(begun_s <= each <= time.time() for each in before.values())
        await mesh.cut_power(0)
        await until(lambda: all_are_served(mesh.hosts[1:]))
        assert await starts_with_traffic(mesh.hosts[1:]) == before


async def test_a_slow_rehearsal_of_another_gateway_is_awaited(tmp_path, monkeypatch):
    rehearse = MeshQuestions.rehearse

    async def slowly(questions, gateway):
        await trio.sleep(0.2)
        return await rehearse(questions, gateway)

    async with running_mesh(tmp_path) as mesh:
        monkeypatch.setattr(MeshQuestions, "rehearse", slowly)
        monkeypatch.setattr(mesh_questions, "_PATIENCE_S", 0.05)
        owner = mesh.hosts[0].files.name
        assert (await mesh.hosts[1].ask({"op": "rehearse", "about": owner}))["by"] == owner
