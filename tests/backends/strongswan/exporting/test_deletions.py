"""A real charon's deletions are reported with their cause, from its events or from the backlog."""

# ruff: noqa: F811 - fixtures

import signal
import socket
import time
from contextlib import asynccontextmanager

import pytest
import trio

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.exporting.stop_marker import take_stop_marker, write_stop_marker
from gossipsa.backends.strongswan.exporting.sweep import Sweep
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.inputs import Deletion, TerminationsFound
from gossipsa.ikev2.header import decode_header
from tests.backends.strongswan.exporting.test_agreement import QUIET
from tests.backends.strongswan.real_charon import SEGMENT_COUNT, connect, needs_charon
from tests.backends.strongswan.test_real_charon import (  # noqa: F401 - fixtures
    beside,
    client,
    following,
    gateway,
    held_socket,
    namespace,
)

GENTLY = {"ike": "rw", "timeout": "-1"}
FORCE = GENTLY | {"force": "yes"}


@asynccontextmanager
async def connected(gateway, client, held=None):
    await gateway.start()
    async with beside(gateway, inherited=held and held.dup()) as follower:
        follower.charon.follower.requests.is_followed = True
        await follower.charon.adopt_clients([])
        await connect(client, 0, QUIET)
        yield follower, *await follower.only_client()


async def deletion(follower):
    await follower.until(lambda: bool(follower.deletions))
    return follower.last_deletion


async def ask_in_vain(gateway, follower, until):
    await gateway.request("rekey", {"child": "net"})
    await follower.until(lambda: until in gateway.log)


async def stop(gateway):
    gateway.process.terminate()
    await trio.to_thread.run_sync(gateway.process.wait)


@needs_charon
@pytest.mark.parametrize("is_asking", [False, True])
async def test_forced_termination_is_reported_also_behind_an_overdue_request(gateway, client, is_asking):
    async with connected(gateway, client) as (follower, _, _):
        client.freeze()
        if is_asking:
            await ask_in_vain(gateway, follower, "retransmit 3")
        await gateway.request("terminate", FORCE)
        found = await deletion(follower)
    assert (found.how, found.has_sent_delete) == (Deletion.TERMINATED, not is_asking)


@needs_charon
async def test_no_forced_termination_of_many_is_missed(gateway, client):
    async with connected(gateway, client) as (follower, _, _):
        for count in range(1, 41):
            await gateway.request("terminate", FORCE)
            await follower.until(lambda count=count: len(follower.deletions) == count)
            await connect(client, 0, QUIET)
            await follower.only_client()
    assert list(follower.deletions.values()) == [Deletion.TERMINATED] * 40


@needs_charon
async def test_answered_delete_is_reported_with_gossipsas_reason(gateway, client):
    async with connected(gateway, client) as (follower, name, state):
        client.freeze()
        await follower.charon.delete_ike_sa(name, EndReason.DUPLICATE_ADDRESS)
        spis = state.ike_sa.spis
        response = spis.initiator + spis.responder + bytes.fromhex("2e202528 00000000 0000001c")
        follower.charon.follower.requests.hear(decode_header(response))
        client.process.send_signal(signal.SIGCONT)
        found = await deletion(follower)
    assert (found.how, found.reason) == (Deletion.ACKNOWLEDGED, EndReason.DUPLICATE_ADDRESS)


@needs_charon
async def test_clients_delete_is_reported(gateway, client):
    async with connected(gateway, client) as (follower, _, _):
        await client.request("terminate", {"ike": "c0"})
        assert (await deletion(follower)).how is Deletion.CLIENT


@needs_charon
async def test_timeout_is_reported(gateway, client):
    async with connected(gateway, client) as (follower, _, _):
        client.freeze()
        await ask_in_vain(gateway, follower, "giving up")
        assert (await deletion(follower)).how is Deletion.TIMEOUT


@needs_charon
@pytest.mark.parametrize("is_asking", [False, True])
async def test_initial_contact_replaces_the_session(gateway, client, is_asking):
    async with connected(gateway, client) as (follower, _, _):
        await client.kill()
        await client.start()
        if is_asking:
            await ask_in_vain(gateway, follower, "retransmit 1")
        await connect(
            client, 0, QUIET | {"unique": "replace", "remote": {"auth": "psk", "id": "gw.example.org"}}
        )
        found = await deletion(follower)
    assert (found.how, found.reason) == (Deletion.DROPPED, EndReason.REPLACED)


@needs_charon
async def test_shutdown_is_no_termination(gateway, client):
    async with connected(gateway, client) as (follower, _, _):
        for number in (1, 2):
            await connect(client, number, QUIET)
        await follower.until(lambda: len(follower.states) == 3)
        await stop(gateway)
        await follower.until(lambda: not follower.states)
    assert list(follower.deletions.values()) == [Deletion.SHUTDOWN] * 3


@needs_charon
@pytest.mark.parametrize(
    ("steps", "how"),
    [
        ("force", Deletion.UNSEEN),
        ("force crash survivor", Deletion.UNSEEN),
        ("force crash announce", Deletion.UNSEEN),
        ("force announce stop", Deletion.UNSEEN),
        ("announce stop", Deletion.SHUTDOWN),
        ("stop", Deletion.SHUTDOWN),
        ("stop exited announce", Deletion.SHUTDOWN),
    ],
)
async def test_deletion_in_the_backlog_counts_unless_it_may_be_a_shutdown(
    gateway, client, steps, how, tmp_path
):
    held, marker = held_socket(), tmp_path / "marker"
    async with connected(gateway, client, held) as (_, name, state):
        client.freeze()
    for step in steps.split():
        if step == "force":
            await gateway.request("terminate", FORCE)
            await trio.sleep(0.3)
        elif step in ("announce", "exited"):
            write_stop_marker(marker, has_exited=step == "exited")
        elif step != "survivor":
            await (stop(gateway) if step == "stop" else gateway.kill())
            await gateway.start()
    charon = Charon.open(
        CharonSettings(vici_path=gateway.vici_path, segment_count=SEGMENT_COUNT), inherited=held
    )
    charon.follower.deletions.stop_marker = marker
    async with following(charon) as follower:
        await follower.until(lambda: bool(follower.daemon_events))
        await charon.adopt_clients(
            [ImportClient(client=name, state=state, has_daemons_sas="survivor" in steps)]
        )
        found = await deletion(follower)
    assert (found.client, found.how) == (name, how)
    assert found.age_ns > 200_000_000
    assert not marker.exists()


@needs_charon
@pytest.mark.parametrize(
    ("while_down", "afterwards", "how"),
    [
        ("force", "", Deletion.UNSEEN),
        ("rekey force", "", Deletion.UNSEEN),
        ("rekey", "", None),
        ("", "force", Deletion.TERMINATED),
        ("gently", "", Deletion.TERMINATED),
        ("", "quit", Deletion.CLIENT),
    ],
)
async def test_end_without_a_record_is_reported_by_the_recorded_ike_sa(
    gateway, client, monkeypatch, *, while_down, afterwards, how
):
    # The end comes before charon has repeated the IKE_SA.
    monkeypatch.setattr(Sweep, "want", lambda _: None)
    held = held_socket()
    async with connected(gateway, client, held) as (_, _, state):
        pass
    if "rekey" in while_down:
        await gateway.rekey_ike_sa("rw")
    if while_down.endswith(("force", "gently")):
        client.freeze()
        await gateway.request("terminate", FORCE if "force" in while_down else GENTLY)
    await trio.sleep(0.3)
    async with beside(gateway, inherited=held) as follower:
        await follower.charon.adopt_clients([])
        if afterwards == "force":
            await gateway.request("terminate", FORCE)
        elif afterwards == "quit":
            await client.request("terminate", {"ike": "c0"})

        def found():
            events = (each for each in follower.daemon_events if isinstance(each, TerminationsFound))
            return [(each.ike_sas, each.how) for each in events]

        await follower.until(lambda: bool(found()) or not how)
        await trio.sleep(0.5)
    assert found() == ([((state.ike_sa.spis,), how)] if how else [])


@pytest.mark.parametrize(("content", "stopped_s"), [(b"12.50 7.01\n", 12.5), (b"", None), (b"\xff", None)])
def test_stop_marker_is_read_once(tmp_path, content, stopped_s):
    (marker := tmp_path / "marker").write_bytes(content)
    assert [take_stop_marker(marker), take_stop_marker(marker)] == [stopped_s, None]


def test_message_that_an_older_release_has_left_gets_no_false_date():
    with socket.socket(type=socket.SOCK_DGRAM) as held, socket.socket(type=socket.SOCK_DGRAM) as charon:
        held.bind(("127.0.0.1", 0))
        charon.connect(held.getsockname())
        held.connect(charon.getsockname())
        charon.send(b"request")
        time.sleep(0.02)
        charon.send(b"deletion")
        link = HaSocket(held, receive_buffer_bytes=65_536)
        assert len(link.receive_batch()) == 2
    # The kernel dates all packets while any socket of the host asks for that.
    asked_s, deleted_s = link.arrivals_s
    assert asked_s is None or deleted_s is None or deleted_s - asked_s > 0.01
