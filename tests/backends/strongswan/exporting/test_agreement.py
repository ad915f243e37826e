"""Records agree with a real charon, and getting there sends a quiet client nothing."""

# ruff: noqa: F811 - fixtures

import socket
import time
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ActivateIkeSa, ImportClient
from gossipsa.backends.strongswan.exporting import sweep as _sweep
from gossipsa.backends.strongswan.exporting.comparison import OTHER_PATH, UNKNOWN_KEYS
from gossipsa.backends.strongswan.importing.activation import Activator
from gossipsa.backends.strongswan.importing.import_plan import remote_address_message
from gossipsa.daemon.features.reauthentication.task import ATTACHMENT, GRACE_ATTACHMENT, ReauthenticationTask
from gossipsa.identifiers import ClientId, Endpoint
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.exporting.test_comparison import kernel_sas
from tests.backends.strongswan.real_charon import RealCharon, connect, eventually, needs_charon
from tests.backends.strongswan.test_real_charon import (  # noqa: F401 - fixtures
    beside,
    client,
    copies,
    gateway,
    held_socket,
    namespace,
    sa_states,
)

pytestmark = needs_charon

QUIET = {"mobike": "no"}
"""Without MOBIKE, a client does not report its addresses after it has connected."""


def requests_of(charon: RealCharon) -> list[str]:
    return [line for line in charon.log.splitlines() if "generating" in line and " request " in line]


def lose_messages(held: socket.socket) -> None:
    with suppress(BlockingIOError):
        while held.recv(65_535, socket.MSG_DONTWAIT):
            pass


async def test_resync_asks_a_client_only_once_it_sends(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, QUIET)
        _, first = await follower.only_client()
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: follower.state.ike_sa.spis != first.ike_sa.spis)
        await connect(client, 1, QUIET)
        await follower.until(lambda: [len(each.children) for each in follower.states.values()] == [1, 1])
        _, (name, replicated) = follower.states.items()
    async with beside(gateway) as follower:
        await follower.charon.adopt_clients([ImportClient(client=name, state=replicated)])
        await follower.until(lambda: bool(follower.states.keys() - {name}))
        (found,) = follower.states.keys() - {name}
        assert follower.states[found].ike_sa.virtual_addresses == first.ike_sa.virtual_addresses != ()
        assert follower.states[found].discrepancy == UNKNOWN_KEYS
        await follower.charon.compare_with_kernel(kernel_sas(first))
        await trio.sleep(1.5)
        assert requests_of(gateway) == []
        assert set((await sa_states(gateway)).values()) == {"ESTABLISHED"}

        await follower.charon.compare_with_kernel(kernel_sas(first, received=1))
        await follower.until(lambda: not follower.states[found].discrepancy)
        assert len(follower.states[found].children) == 1
        assert sum("CREATE_CHILD_SA" in line for line in requests_of(gateway)) == 1


@pytest.mark.long
async def test_resync_finds_a_client_that_has_roamed(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, first = await follower.only_client()
        real_charon.move_client()
        await follower.until(lambda: follower.state.ike_sa.remote != first.ike_sa.remote)
    async with beside(gateway) as restarted:
        restarted.charon._follower.session.has_named_segments = True
        await restarted.charon.adopt_clients([])
        await restarted.until(lambda: bool(restarted.states))
        assert restarted.state.ike_sa.remote == follower.state.ike_sa.remote
        assert gateway.log.count("resyncing HA segment") == 1


@pytest.mark.long
async def test_resync_waits_for_a_passive_import(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, QUIET)
        (copy,) = copies((await follower.only_client())[1], 1)
        await follower.charon.import_clients([copy])
        follower.charon._follower.want_resync()
        await follower.until(lambda: len(follower.charon._follower.resync.due) == 1)
        assert (await sa_states(gateway))[copy.state.ike_sa.spis] == "PASSIVE"
        await follower.charon.activate_clients([ActivateIkeSa(client=copy.client, message_id_initiator=1)])
        await follower.until(lambda: follower.charon.counters.get("resyncs") == 1)
        assert requests_of(gateway) == []


@pytest.mark.long
async def test_missed_rekey_and_deletion_are_noticed(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    held = held_socket()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0, QUIET)
        name, state = await follower.only_client()
    await client.request("rekey", {"child": "c0"})
    await follower.until(lambda: "CHILD_SA closed" in gateway.log)
    lose_messages(held)
    async with beside(gateway, inherited=held) as follower:
        await follower.charon.adopt_clients([ImportClient(client=name, state=state)])
        await follower.until(lambda: bool(follower.states) and follower.state.discrepancy == UNKNOWN_KEYS)
        (gone,) = copies(state, 1)
        follower.charon._table.adopt(gone.client, gone.state)
        follower.charon._follower.sweep.want()
        await follower.until(lambda: follower.charon._table.clients() == (name,))
        assert "resyncs" not in follower.charon.counters


async def test_difference_from_the_kernel_is_repaired_or_reported(
    gateway: RealCharon, client: RealCharon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_sweep, "KERNEL_S", 0)
    await gateway.start()
    async with beside(gateway) as follower:
        await follower.charon.adopt_clients([])
        await connect(client, 0, QUIET)
        name, real = await follower.only_client()
        wrong = replace(real, ike_sas=(replace(real.ike_sa, conditions=real.ike_sa.conditions & ~15),))
        follower.charon._table.amend(name, wrong)
        # As in the daemon, comparisons repeat. A listing skips a client that has sent a request meanwhile.
        with trio.fail_after(10):
            while (
                repaired := follower.charon._table.state(name)
            ).ike_sa.conditions != real.ike_sa.conditions:
                await follower.charon.compare_with_kernel(kernel_sas(real))
                await trio.sleep(0.05)
        assert repaired == real.with_message_ids(
            initiator=repaired.ike_sa.message_id_initiator, responder=repaired.ike_sa.message_id_responder
        )

        for in_kernel, discrepancy in ((real, ""), (wrong, OTHER_PATH), (real, "")):
            with trio.fail_after(10):
                await follower.charon.compare_with_kernel(kernel_sas(in_kernel))
                while follower.state.discrepancy != discrepancy:
                    await follower.charon.compare_with_kernel(kernel_sas(in_kernel))
                    await trio.sleep(0.05)


async def test_new_port_during_the_flip_is_kept(
    gateway: RealCharon, client: RealCharon, monkeypatch: pytest.MonkeyPatch
) -> None:
    """ESP in user space reports no new port, so the test makes charon's change and its event."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, QUIET)
        (copy,) = copies((await follower.only_client())[1], 1)
        sa, flip = copy.state.ike_sa, Activator._flip
        new = Endpoint(sa.remote.address, 20_000)

        async def rebind_and_flip(activator: Activator, segment: int, formats: Any) -> None:
            monkeypatch.undo()
            (listed,) = (each for each in await gateway.ike_sas() if each.spis == sa.spis)
            await activator._send([remote_address_message(sa, new)], formats)
            section = {"initiator-spi": sa.spis.initiator.hex(), "responder-spi": sa.spis.responder.hex()}
            section |= {"state": listed.state, "remote-host": str(listed.remote.address), "remote-port": "1"}
            event = {"local-host": str(sa.local.address), "local-port": str(sa.local.port)}
            event |= {"remote-host": str(new.address), "remote-port": str(new.port)}
            await follower.charon._follower._take_vici("ike-update", {**event, "rw": section})
            await flip(activator, segment, formats)

        async def is_active_at_new_port() -> bool:
            return ("ESTABLISHED", new) in [(each.state, each.remote) for each in await gateway.ike_sas()]

        follower.charon._follower.session.has_named_segments = True
        await follower.charon.import_clients([copy])
        monkeypatch.setattr(Activator, "_flip", rebind_and_flip)
        await follower.charon.activate_clients([ActivateIkeSa(client=copy.client, message_id_initiator=1)])
        await eventually(is_active_at_new_port)
        assert follower.states[copy.client].ike_sa.remote == new


@pytest.mark.long
async def test_imported_client_keeps_its_deadline_for_reauthentication(
    gateway: RealCharon, client: RealCharon, monkeypatch: pytest.MonkeyPatch
) -> None:
    gateway.loads[-1][1]["rw"] |= {"reauth_time": "1h", "over_time": "5s", "rand_time": "0"}
    await gateway.start()
    (gateway.directory / "swanctl.conf").write_text("connections {\n rw {\n over_time = 5s\n }\n}\n")
    monkeypatch.setenv("SWANCTL_DIR", str(gateway.directory))
    async with beside(gateway) as follower, trio.open_nursery() as nursery:
        await connect(client, 0, QUIET)
        name, state = await follower.only_client()
        (copy,) = copies(state, 1)
        await follower.charon.import_clients([copy])
        await follower.charon.activate_clients([ActivateIkeSa(client=copy.client, message_id_initiator=1)])
        deadline_s = int(time.time())
        attached = {
            name: {},
            copy.client: {ATTACHMENT: deadline_s.to_bytes(8), GRACE_ATTACHMENT: (7).to_bytes(8)},
        }

        async def attach(client: ClientId, key: str, value: bytes) -> None:
            attached[client][key] = value

        records = [SimpleNamespace(client=c, state=state, attachment=a.get) for c, a in attached.items()]
        owned = SimpleNamespace(records=lambda: records, attach=attach, listen=lambda _: None)
        clock = "gossipsa.daemon.features.reauthentication.task.is_clock_synchronised"
        monkeypatch.setattr(clock, lambda _: False)
        await ReauthenticationTask(follower.charon, owned).start(nursery)
        await trio.sleep(3.2)
        assert "did not reauthenticate" not in gateway.log
        monkeypatch.setattr(clock, lambda _: True)
        await follower.until(lambda: "did not reauthenticate as requested" in gateway.log)
        assert requests_of(gateway) == []
        await follower.until(lambda: "sending DELETE for IKE_SA" in gateway.log)
        assert time.time() >= deadline_s + 7
        assert (await sa_states(gateway))[state.ike_sa.spis] == "ESTABLISHED"
        assert int.from_bytes(attached[name][ATTACHMENT]) == pytest.approx(deadline_s + 3_600, abs=5)
        assert int.from_bytes(attached[name][GRACE_ATTACHMENT]) == 5
        nursery.cancel_scope.cancel()
