"""What running daemons on loopback report about each other's faults."""

import os
import time
from functools import partial
from ipaddress import ip_address

import msgspec
import trio

from gossipsa.backends.memory.ike_daemon import MemoryIkeDaemon
from gossipsa.cli.commands import main
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.core.model.inputs import IkeDaemonStarted, IkeDaemonStopped
from gossipsa.daemon import service
from gossipsa.daemon.health.summary import assess
from gossipsa.daemon.health.watch import HealthWatch
from gossipsa.daemon.state.state_files import read_gateways, read_stopped
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.key_files import trust_list_text
from gossipsa.status import AddressStatus, GatewayStatus
from gossipsa.wire.authority import revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment_key import make_enrolment_key
from tests.authorities import AUTHORITY, DAY_S, TRUST
from tests.backends.strongswan.real_charon import GATEWAY_ADDRESS, needs_charon
from tests.backends.strongswan.test_real_charon import gateway as gateway  # noqa: PLC0414
from tests.backends.strongswan.test_real_charon import namespace as namespace  # noqa: PLC0414
from tests.daemon.test_enrolled_mesh import install, mesh, sees
from tests.daemon.test_three_gateways import CLIENTS, _power_up, running_mesh, until


async def says(host, text):
    health = assess(msgspec.convert(await host.ask({"op": "status"}), GatewayStatus))
    return any(text in line for line in (health.summary, *(each.cause for each in health.reasons)))


async def remembers(host, count):
    return len(read_gateways(host.files.configuration.with_suffix(".state")) or ()) == count


def key_for(count):
    now_s = int(time.time())
    times = {"issued_s": now_s, "closes_s": now_s + 60, "not_after_s": now_s + 99 * DAY_S}
    return make_enrolment_key(
        TRUST, AUTHORITY, seed=os.urandom(32), serial=os.urandom(8), names=["*"], gateways_max=count, **times
    )


async def started(files, nursery):
    hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
    for host in hosts:
        await host.start()
    return hosts


async def test_dead_gateway_is_missed_after_restarts_until_it_is_revoked(tmp_path, nursery):
    files = mesh(tmp_path, 3)
    for each in files:
        install(each)
    first, second, dead = await started(files, nursery)
    await until(partial(remembers, first, 2))
    for host in (dead, first, second):
        await host.kill()
    await first.start()
    await second.start()
    await until(partial(says, first, "Degraded: 2 of 3 gateways up"))

    newer = revoke(TRUST, AUTHORITY, names=(dead.files.name,), now_s=int(time.time()))
    (tmp_path / "trust").write_bytes(trust_list_text(encode(newer)))
    await first.reload()
    await until(partial(says, first, "Healthy: 2 of 2 gateways up"))


async def test_stopped_gateway_is_remembered_apart_until_it_is_revoked(tmp_path, nursery):
    async def has_stopped(count):
        return len(read_stopped(first.files.configuration.with_suffix(".state"))) == count

    files = mesh(tmp_path, 2)
    for each in files:
        install(each)
    first, stopped = await started(files, nursery)
    await until(partial(remembers, first, 1))
    await stopped.stop()
    await until(partial(has_stopped, 1))
    await until(partial(remembers, first, 0))
    await first.kill()
    await first.start()
    await first.ask({"op": "status"})
    assert await has_stopped(1)

    newer = revoke(TRUST, AUTHORITY, names=(stopped.files.name,), now_s=int(time.time()))
    (tmp_path / "trust").write_bytes(trust_list_text(encode(newer)))
    await first.reload()
    await first.ask({"op": "status"})
    await until(partial(has_stopped, 0))


async def test_gateway_that_left_and_is_silent_counts_as_down(tmp_path, monkeypatch):
    def probing_watch(inspection, **options):
        return HealthWatch(inspection, **options | {"has_ike_daemons": True})

    monkeypatch.setattr(service, "HealthWatch", probing_watch)
    async with running_mesh(tmp_path) as running:
        survivor = running.hosts[0]
        await running.hosts[2].stop()
        await until(partial(says, survivor, "probably shut down"))
        assert await says(survivor, "Degraded: 2 of 3 gateways up")
        await until(partial(remembers, survivor, 2))


async def test_used_up_key_is_named_on_both_sides(tmp_path, nursery):
    files, key = mesh(tmp_path, 2), key_for(1)
    for each in files:
        install(each, key)
    first, second = await started(files, nursery)
    cause = f"{files[1].name} at {files[1].mesh}: its enrolment key is used up"
    await until(partial(says, first, f"refuses {cause}"))
    await until(partial(says, first, f"is refused by {cause}"))
    assert await sees(second)


async def test_revoked_seed_stays_out_under_another_name(tmp_path, nursery):
    files, key = mesh(tmp_path, 2), key_for(2)
    for each in files:
        install(each, key)
    good, revoked = await started(files, nursery)
    await until(partial(remembers, good, 1))
    await revoked.kill()
    await good.kill()
    newer = revoke(TRUST, AUTHORITY, names=(files[1].name,), now_s=int(time.time()))
    (tmp_path / "trust").write_bytes(trust_list_text(encode(newer)))
    text = files[1].configuration.read_text()
    files[1].configuration.write_text(text.replace(f'name = "{files[1].name}"', 'name = "spare"'))
    install(files[1], key, name="spare")
    await revoked.start()
    await good.start()
    await until(partial(says, good, f"refuses spare at {files[1].mesh}: its enrolment key was closed"))
    assert await sees(good)


async def test_duplicate_name_is_named(tmp_path, nursery):
    original, twin = files = mesh(tmp_path, 2)
    text = twin.configuration.read_text()
    twin.configuration.write_text(text.replace(f'name = "{twin.name}"', f'name = "{original.name}"'))
    install(original)
    install(twin, name=original.name)
    for host in await started(files, nursery):
        await until(partial(says, host, "both hosts have the same name"))


async def test_peer_reports_a_stopped_ike_daemon_and_its_return(tmp_path, nursery, monkeypatch):
    files = mesh(tmp_path, 2)
    for each in files:
        install(each)
    (standby,) = await started(files[:1], nursery)
    send, events = trio.open_memory_channel(4)
    monkeypatch.setattr(MemoryIkeDaemon, "events", lambda _: events)
    await send.send(IkeDaemonStarted(resumed=False))
    await started(files[1:], nursery)
    await until(partial(says, standby, "Healthy: 2 of 2"))
    await send.send(IkeDaemonStopped())
    await until(partial(says, standby, "charon is not running"))
    assert await says(standby, "Critical")
    await send.send(IkeDaemonStarted(resumed=False))
    await until(partial(says, standby, "Healthy: 2 of 2"))


async def test_peer_reports_clients_that_another_gateway_cannot_serve(tmp_path, monkeypatch):
    async with running_mesh(tmp_path) as running:
        name = running.hosts[1].files.name
        monkeypatch.setattr(Inspection, "count_unserved", lambda it: int(it.name == name))
        for host in running.hosts:
            await until(partial(says, host, "Critical: clients without service"))


async def test_ikev1_peer_is_counted_as_unprotected(tmp_path, monkeypatch):
    peer = Ikev1Peer(
        client=bytes(16),
        spis=IkeSpis(initiator=b"i" * 8, responder=b"r" * 8),
        connection="legacy",
        identity="branch",
        local=ip_address("192.0.2.1"),
        remote=Endpoint(ip_address("192.0.2.7"), 500),
        virtual_addresses=(),
        inbound_spis=(1,),
    )
    monkeypatch.setattr(MemoryIkeDaemon, "ikev1_peers", lambda _: (peer,), raising=False)
    async with running_mesh(tmp_path) as running:
        owner = running.hosts[0]
        await until(partial(says, owner, f"1 of {CLIENTS + 1} local clients unprotected"))
        assert (await owner.roles())[peer.client.hex()] == "owner"
        assert (await owner.ask({"op": "rehearse"}))["left"] == {"ikev1": 1}
        found = await owner.ask({"op": "explain", "about": "branch"})
        assert [len(each["clients"]) for each in found["answers"].values()] == [1, 1, 1]


@needs_charon
async def test_address_without_a_live_holder_is_critical_once_it_is_silent(gateway, tmp_path, monkeypatch):
    files = mesh(tmp_path, 2)
    for each in files:
        install(each)
        text = each.configuration.read_text()
        each.configuration.write_text(text.replace("[ike]", "[ike]\nprobe_port = 500"))
    # The in-memory kernel has no service addresses.
    known = AddressStatus(address=GATEWAY_ADDRESS, holder="absent")
    monkeypatch.setattr(Inspection, "addresses_without_live_holder", lambda _: [ip_address(known.address)])
    monkeypatch.setattr(Inspection, "_addresses", lambda *_: (known,))
    await gateway.start()
    async with trio.open_nursery() as nursery:
        standby, _ = await started(files, nursery)
        await until(partial(says, standby, "Healthy: 2 of 2"))
        await gateway.kill()
        await until(partial(says, standby, "Critical: service address down"))
        nursery.cancel_scope.cancel()


async def test_gateway_is_ready_in_a_degraded_mesh_but_not_alone(tmp_path, capsys):
    async with running_mesh(tmp_path) as running:
        standby = running.hosts[1]
        command = ["status", "--ready", "--config", str(standby.files.configuration)]

        async def is_ready():
            return await trio.to_thread.run_sync(main, command) == 0

        await running.cut_power(2)
        await until(partial(says, standby, "2 of 3 gateways up"))
        await until(is_ready)
        ready, rest = capsys.readouterr().out.splitlines()
        assert ready.startswith(f"Ready: {standby.files.name} runs ")
        assert "Degraded: 2 of 3 gateways up" in rest
        await running.hosts[0].stop()
        await until(partial(says, standby, "no standby"))
        assert not await is_ready()
