"""A real charon's unanswered DELETE ends the session, and its rekey of the IKE_SA is never aborted."""

# ruff: noqa: F811 - fixtures

import hashlib
import signal
import socket
from contextlib import asynccontextmanager

import pytest
import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa, ImportClient
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.ike_daemon import UNINTERRUPTIBLE
from gossipsa.core.model.inputs import Deletion
from gossipsa.ikev2.header import decode_header
from tests.backends.strongswan.exporting.test_agreement import QUIET
from tests.backends.strongswan.real_charon import connect, needs_charon
from tests.backends.strongswan.test_real_charon import (  # noqa: F401 - fixtures
    beside,
    client,
    gateway,
    held_socket,
    namespace,
)

pytestmark = needs_charon

TERMINATE = ("terminate", {"ike": "rw", "timeout": "-1"})


@asynccontextmanager
async def with_sleeper(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        follower.charon.follower.requests.is_followed = True
        await connect(client, 0, QUIET)
        name, _ = await follower.only_client()
        client.freeze()
        yield follower, name


@pytest.mark.parametrize(
    "earlier", [None, {"child": "net"}, {"ike": "rw"}], ids=["active", "queued", "rekeying"]
)
async def test_unanswered_delete_ends_the_session(gateway, client, earlier):
    async with with_sleeper(gateway, client) as (follower, name):
        if earlier:
            await gateway.request("rekey", earlier)
            await follower.until(lambda: "retransmit 1" in gateway.log)
        await gateway.request(*TERMINATE)
        await follower.until(lambda: bool(follower.deletions))
        assert follower.deletions == {name: Deletion.TERMINATED}
        assert "giving up" not in gateway.log


async def test_delete_is_found_when_the_client_moves(gateway, client):
    async with with_sleeper(gateway, client) as (follower, name):
        await gateway.request(*TERMINATE)
        await follower.until(lambda: follower.state.ike_sa.message_id_initiator > 0)
        await follower.charon.forget_clients([name])
        await follower.until(lambda: follower.deletions == {name: Deletion.TERMINATED})


async def test_radius_disconnect_request_ends_a_sleepers_session(gateway, client):
    gateway.plugins += " md5 eap-radius"
    gateway.ha += "\neap-radius {\n dae {\n enable = yes\n listen = 127.0.0.1\n secret = shared\n }\n }"
    async with with_sleeper(gateway, client) as (follower, name):
        user = b"\x01\x10c0@example.org"
        header = b"\x28\x01" + (20 + len(user)).to_bytes(2)
        request = header + hashlib.md5(header + bytes(16) + user + b"shared").digest() + user
        with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server, trio.fail_after(10):
            await server.sendto(request, ("127.0.0.1", 3799))
            assert (await server.recv(4096))[0] == 41, "Disconnect-ACK"
        await follower.until(lambda: follower.deletions == {name: Deletion.TERMINATED})


@pytest.mark.parametrize("sees_response_first", [False, True])
async def test_rekey_of_the_ike_sa_completes_in_spite_of_a_repair(gateway, client, sees_response_first):
    async with with_sleeper(gateway, client) as (follower, name):
        before = follower.state.ike_sa.spis
        await gateway.start_ike_rekey("rw")
        await follower.until(lambda: "retransmit 1" in gateway.log)
        if sees_response_first:
            response = before.initiator + before.responder + bytes.fromhex("2e202428 00000000 0000001c")
            follower.charon.follower.requests.hear(decode_header(response))
        [answer] = await follower.charon.activate_clients(
            [ActivateIkeSa(client=name, message_id_initiator=9)]
        )
        assert str(answer) == UNINTERRUPTIBLE
        if not sees_response_first:  # After a response, the core itself waits with this.
            await follower.charon.expect_requests([ExpectRequest(client=name, message_id=9)])
        client.process.send_signal(signal.SIGCONT)
        await follower.until(lambda: follower.state.ike_sa.spis != before and "IKE_SA deleted" in gateway.log)
        assert not follower.deletions


async def test_only_session_that_ended_while_gossipsa_was_stopped_is_reported(gateway, client):
    await gateway.start()
    held = held_socket()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0, QUIET)
        name, state = await follower.only_client()
    await gateway.request("terminate", {"ike": "rw"})
    async with beside(gateway, inherited=held) as follower:
        await trio.sleep(0.1)
        assert await follower.charon.adopt_clients([ImportClient(client=name, state=state)]) == ()
        assert name in follower.deletions


async def test_delete_that_begins_during_the_last_listing_is_found(gateway, client, monkeypatch):
    await gateway.start()
    async with beside(gateway) as follower:
        requests = follower.charon.follower.requests
        requests.is_followed = True
        await connect(client, 0, QUIET)
        await connect(client, 1, QUIET)
        await follower.until(lambda: follower.charon.follower.table.client_count == 2)
        names = list(follower.charon.follower.table.clients())
        client.freeze()
        take = requests._take

        async def take_and_terminate_the_other(*arguments):
            monkeypatch.undo()
            await take(*arguments)
            await gateway.request(*TERMINATE)

        monkeypatch.setattr(requests, "_take", take_and_terminate_the_other)
        await gateway.request("terminate", {"ike-id": "1", "timeout": "-1"})
        await follower.charon.forget_clients(names)
        await follower.until(lambda: follower.deletions == dict.fromkeys(names, Deletion.TERMINATED))
