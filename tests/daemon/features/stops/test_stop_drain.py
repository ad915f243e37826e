"""Real daemons drain before a stop of strongSwan. tests/system/test_stops.py adds systemd and addresses."""

import trio

from gossipsa.backends.memory.kernel import MemoryKernel
from gossipsa.cli.commands import EXIT_FAILED, main
from gossipsa.core.drain import DrainReason
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.features.stops.stop_notices import Phase, StopNotices
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until


async def request(host, *, restarting=False):
    return await host.ask({"op": "drain-for-stop", "restarting": restarting})


async def prepare_stop(host, *, restarting=False):
    async def is_done():
        return (await request(host, restarting=restarting))["done"]

    await until(is_done, within_s=30)
    return await request(host)


async def run_hook(host):
    command = ["drain", "--for-stop", "--config", str(host.files.configuration)]
    return await trio.to_thread.run_sync(main, command)


async def reasons(host):
    return (await host.ask({"op": "summary"}))["draining_because"]


async def set_limit(host, limit_ms):
    file = host.files.configuration
    file.write_text(file.read_text().replace("[gateway]", f"[gateway]\ndrain_on_stop_ms = {limit_ms}"))
    await host.reload()


async def test_clients_have_moved_when_the_hook_returns_and_the_drain_is_not_the_operators(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        owner = mesh.hosts[0]
        assert await run_hook(owner) == 0
        assert mesh.moved_clients() == CLIENTS
        await owner.ask({"op": "undrain"})
        assert await reasons(owner) == [DrainReason.STOPPING.value]
        await owner.stop()
        assert await run_hook(owner) == EXIT_FAILED
        await owner.start()
        assert await reasons(owner) == []


async def test_cancelled_stop_ends_its_drain_and_keeps_the_operators(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as mesh:
        standby = mesh.hosts[1]
        await standby.ask({"op": "drain"})
        await prepare_stop(standby)
        assert len(await reasons(standby)) == 2
        monkeypatch.setattr("gossipsa.daemon.features.stops.stop_drain._KEPT_S", 0)

        async def has_ended():
            return await reasons(standby) == [DrainReason.OPERATOR.value]

        await until(has_ended)


async def test_stop_waits_until_a_slow_kernel_has_removed_the_clients(tmp_path, monkeypatch):
    delete_routes, may_delete = MemoryKernel.delete_routes, trio.Event()

    async def delete_late(kernel, destinations):
        await may_delete.wait()
        return await delete_routes(kernel, destinations)

    async def have_moved():
        return mesh.moved_clients() == CLIENTS

    async with running_mesh(tmp_path) as mesh:
        owner = mesh.hosts[0]
        monkeypatch.setattr(MemoryKernel, "delete_routes", delete_late)
        await request(owner)
        await until(have_moved)
        await trio.sleep(2)
        assert not (await request(owner))["done"]
        may_delete.set()
        assert (await prepare_stop(owner))["clients"] == 0


async def test_limit_of_zero_moves_nothing(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        await set_limit(mesh.hosts[0], 0)
        assert (await prepare_stop(mesh.hosts[0]))["clients"] == CLIENTS
        assert await reasons(mesh.hosts[0]) == []


async def test_stop_waits_for_a_standby_that_reboots(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        owner, rebooting, gone = mesh.hosts
        for host in (gone, rebooting):
            await prepare_stop(host, restarting=host is rebooting)
            await host.stop()

        async def is_waiting():
            return (await request(owner))["detail"] == f"waiting for {rebooting.files.name} to return"

        await until(is_waiting)
        await rebooting.start()
        assert (await prepare_stop(owner))["clients"] == 0
        assert list((await rebooting.roles()).values()) == ["owner"] * CLIENTS


async def test_rebooted_standby_is_still_awaited_if_its_charon_starts_late(autojump_clock):
    notices = StopNotices(None, tell=None)
    notices.hear(HeardFromGateway("b", AskGateway(number=0, topic="stopping", subject="restarting")))
    for seconds, in_service, awaited in [
        (40, [], {"b"}),
        (3, ["b"], {"b"}),
        (9, [], {"b"}),
        (20, ["b"], set()),
    ]:
        await trio.sleep(seconds)
        notices.expire(in_service=in_service)
        assert notices.senders(Phase.RESTARTING) == awaited


async def test_wait_for_a_standby_ends_at_the_limit(tmp_path, capsys):
    async with running_mesh(tmp_path) as mesh:
        for host in mesh.hosts[1:]:
            await prepare_stop(host, restarting=True)
        await set_limit(mesh.hosts[0], 500)
        assert await run_hook(mesh.hosts[0]) == EXIT_FAILED
    assert "6 clients did not move before the stop: the time limit of 0.5 s" in capsys.readouterr().err


async def test_gateways_that_stop_at_once_leave_the_clients_with_the_remaining_one(tmp_path):
    async with running_mesh(tmp_path) as mesh:
        async with trio.open_nursery() as nursery:
            for host in mesh.hosts[:2]:
                nursery.start_soon(prepare_stop, host)
        last = mesh.hosts[2]
        assert list((await last.roles()).values()) == ["owner"] * CLIENTS
        assert (await prepare_stop(last))["detail"] == "no standby is available"
