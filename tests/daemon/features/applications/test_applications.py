"""The Python client against real daemons on loopback."""

import socket
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
import trio
from trio.to_thread import run_sync

from gossipsa import api
from gossipsa.cli.common.asking import ask
from gossipsa.cli.inspect.client_account import particulars
from gossipsa.cli.inspect.explain import find
from gossipsa.cli.web.watch import MeshWatch
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.applications import requests as applications
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until

_ROOT = Path(__file__).parents[4]
_EXAMPLE = _ROOT / "examples" / "visit_counter.py"
_NAME = "example.visits"


def test_the_manual_shows_the_example_as_it_is() -> None:
    assert f"```python\n{_EXAMPLE.read_text()}```" in (_ROOT / "docs/reference/applications.md").read_text()


def test_without_a_daemon_the_error_says_so(tmp_path: Path) -> None:
    with pytest.raises(api.DaemonNotRunningError):
        api.AdminClient(tmp_path / "admin.sock").clients()


def test_listing_clients_gives_up_on_a_stalled_daemon(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as stalled:
        stalled.bind(str(tmp_path / "admin.sock"))
        stalled.listen()
        with pytest.raises(api.DaemonUnreachableError):
            api.AdminClient(tmp_path / "admin.sock", timeout_s=0.1).clients()


async def test_the_example_counts_a_failover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    watched, listening = set(), OwnedClients.listening
    monkeypatch.setattr(
        OwnedClients, "listening", lambda self, each: watched.add(self) or listening(self, each)
    )
    async with running_mesh(tmp_path) as mesh, trio.open_nursery() as nursery:
        gateways = [api.AdminClient(host.files.admin_socket) for host in mesh.hosts]
        for host in mesh.hosts:
            command = [sys.executable, str(_EXAMPLE), str(host.files.admin_socket)]
            await nursery.start(partial(trio.run_process, command, stdout=subprocess.DEVNULL, check=False))

        async def counted(owners: list[api.AdminClient], visits: bytes) -> bool:
            clients = [client for owner in owners for client in await run_sync(owner.clients)]
            return [client.attachments for client in clients] == [{_NAME: visits}] * CLIENTS

        async def replicated() -> bool:
            return (
                len(watched) == len(gateways)
                and await counted(gateways[:1], b"1")
                and await mesh.hosts[0].copies() == {"2": CLIENTS}
            )

        await until(replicated, within_s=60)
        await mesh.cut_power(0)
        await until(partial(counted, gateways[1:], b"2"), within_s=30)
        nursery.cancel_scope.cancel()


async def test_attachments_are_set_watched_explained_and_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_mesh(tmp_path) as mesh:
        owner, replica = (api.AdminClient(host.files.admin_socket) for host in mesh.hosts[:2])
        events = owner.watch(reconnect=True)

        async def next_event() -> api.Event:
            with trio.fail_after(30):
                return await run_sync(next, events, abandon_on_cancel=True)

        snapshot = await next_event()
        assert (len(snapshot.clients), snapshot.fell_behind) == (CLIENTS, False)
        client = snapshot.clients[0]

        assert await run_sync(owner.attach, client, "a", b"\x1b[2J") == 2
        assert (await next_event()).client.attachments == {"a": b"\x1b[2J"}
        (found,), _ = await run_sync(find, mesh.hosts[1].files.configuration, client.id)
        assert ("Attachment", "a (4 bytes): 0x1b5b324a") in list(particulars(found))
        assert found.without_attachments == ()
        page = MeshWatch(partial(ask, mesh.hosts[1].files.configuration))
        (shown,) = (await run_sync(page.explain, client.id))["clients"]
        assert ("Attachment", "a (4 bytes)") in shown["particulars"]

        with pytest.raises(api.AttachmentError, match="has 1025 bytes, but the limit is 1024"):
            owner.attach(client, "b", bytes(1025))
        with pytest.raises(api.DaemonRefusedError, match="reserved"):
            await run_sync(owner.attach, client, "gossipsa.radius", b"")
        with pytest.raises(api.DaemonRefusedError, match="does not serve"):
            await run_sync(replica.attach, client, "b", b"")
        await run_sync(owner.attach, client, "b", bytes(1024))
        with pytest.raises(api.DaemonRefusedError, match="would have 2052 bytes"):
            await run_sync(owner.attach, client, "c", bytes(1024))
        await run_sync(owner.detach, client.id, "b")
        assert [set((await next_event()).client.attachments) for _ in range(2)] == [{"a", "b"}, {"a"}]

        with monkeypatch.context() as patch:
            patch.setattr(applications, "BEHIND_MAX", 0)
            await run_sync(owner.attach, client, "a", b"late")
            snapshot = await next_event()
        assert snapshot.fell_behind
        assert {"a": b"late"} in [each.attachments for each in snapshot.clients]

        await mesh.hosts[0].stop()
        await mesh.hosts[0].start()
        snapshot = await next_event()
        assert (len(snapshot.clients), snapshot.fell_behind) == (CLIENTS, True)
        assert await run_sync(owner.attachments, client) == {"a": b"late"}

        await mesh.hosts[0].ask({"op": "move", "client": client.id})
        while not isinstance(event := await next_event(), api.Left):
            pass
        assert (event.client.id, event.cause) == (client.id, "moved")
        events.close()
