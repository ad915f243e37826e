"""A request or connection that fails ends only itself."""

import errno
import json
import resource
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from unittest import mock

import msgspec
import pytest
import trio
import trio.testing

from gossipsa.core.model.effects import Report
from gossipsa.daemon.admin.admin import AdminRequests
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.metrics.metrics_server import serve_metrics
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.daemon.transport.single_frames import SingleFrames
from gossipsa.daemon.transport.stream_sender import SenderLimits, StreamSender
from gossipsa.daemon.transport.udp import MeshSocket
from gossipsa.daemon.transport.unread_datagrams import UnreadDatagrams
from gossipsa.identifiers import Endpoint, GatewayName
from tests.daemon.admin.test_admin import Daemon, ask, serving
from tests.daemon.test_three_gateways import until

KEY = "5ec2e7"
LOOPBACK = ip_address("127.0.0.1")


def fail() -> str:
    raise ValueError(f"bad key {KEY}")


@contextmanager
def no_free_descriptors() -> Iterator[None]:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


async def test_failure_in_a_group_is_reported_and_cancellation_passes() -> None:
    reports: list[Report] = []

    async def fail_when_cancelled() -> None:
        try:
            await trio.sleep_forever()
        finally:
            fail()

    with trio.CancelScope() as scope:
        with RequestBoundary("request", reports.append):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fail_when_cancelled)
                scope.cancel()
                await trio.sleep_forever()
        pytest.fail("the cancellation was swallowed")
    assert [(each.event, "ValueError" in each.detail) for each in reports] == [("request-failed", True)]
    with pytest.raises(KeyboardInterrupt), RequestBoundary("request", reports.append):
        raise KeyboardInterrupt


async def test_admin_request_that_fails_is_answered_and_reported_without_the_message() -> None:
    reports: list[Report] = []
    actions = msgspec.structs.replace(Daemon().actions, metrics=fail)
    requests = AdminRequests(actions, counts=Counts(), report=reports.append)
    answer = json.loads(await requests.answer(b'{"op": "metrics"}'))
    (report,) = reports
    assert answer == {"error": report.detail}
    assert report.detail.startswith("admin request failed: ValueError at gossipsa.daemon.admin.admin:")
    assert KEY not in report.detail


async def test_admin_request_that_never_finishes_is_answered(autojump_clock: trio.testing.MockClock) -> None:
    actions = msgspec.structs.replace(Daemon().actions, restart=lambda _: trio.Event().wait())
    answer = await AdminRequests(actions, counts=Counts()).answer(b'{"op": "restart"}')
    assert "did not finish within 60 s" in json.loads(answer)["error"]


async def test_admin_client_that_does_not_read_loses_only_its_connection(
    tmp_path: Path, mock_clock: trio.testing.MockClock
) -> None:
    daemon, path = Daemon(), tmp_path / "admin.sock"
    daemon.requests = AdminRequests(
        msgspec.structs.replace(daemon.actions, metrics=lambda: "x" * (4 << 20)), counts=daemon.counts
    )
    async with serving(path, daemon), await trio.open_unix_socket(path) as stream:
        await stream.send_all(b'{"op": "metrics"}\n')
        await trio.lowlevel.wait_readable(stream.socket)
        mock_clock.jump(61)
        await trio.testing.wait_all_tasks_blocked()
        assert b"\n" not in b"".join([chunk async for chunk in stream])
        assert (await ask(path, {"op": "status"}))["name"] == "a"


async def test_metrics_request_that_fails_leaves_the_server_running() -> None:
    reports: list[Report] = []
    with socket.create_server((str(LOOPBACK), 0)) as free:
        listen = Endpoint(LOOPBACK, free.getsockname()[1])
    collect = mock.Mock(side_effect=[OSError(errno.EMFILE, "message"), ()])

    async def scrape() -> bytes:
        async with await trio.open_tcp_stream(str(LOOPBACK), listen.port) as stream:
            await stream.send_all(b"GET /metrics HTTP/1.1\r\n\r\n")
            return await stream.receive_some()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(lambda: serve_metrics(listen, collect, report=reports.append))
        await trio.testing.wait_all_tasks_blocked()
        assert await scrape() == b""
        assert (await scrape()).startswith(b"HTTP/1.1 200")
        nursery.cancel_scope.cancel()
    assert ["OSError (Too many open files)" in each.detail for each in reports] == [True]


async def test_connections_to_gateways_survive_a_lack_of_descriptors() -> None:
    counts = Counts()
    frames, streams = (
        SingleFrames(counts=counts),
        StreamSender(limits=SenderLimits(), counts=counts, report=lambda *_: None),
    )

    async def reaches(count: Count, number: int) -> None:
        async def has_reached() -> bool:
            return counts[count] >= number

        await until(has_reached)

    with socket.create_server((str(LOOPBACK), 0)) as other:
        destination = Endpoint(LOOPBACK, other.getsockname()[1])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(frames.run)
            nursery.start_soon(streams.run)
            await trio.testing.wait_all_tasks_blocked()
            with no_free_descriptors():
                frames.send(destination, b"lost")
                streams.send(GatewayName("b"), destination, b"queued")
                await reaches(Count.STREAM_CONNECTS_FAILED, 2)
            await reaches(Count.FRAMES_SENT, 1)
            assert frames.in_flight() == 0
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize("code", [errno.ENOKEY, errno.EDESTADDRREQ, errno.ESRCH, errno.ENODEV])
def test_any_error_of_a_route_loses_one_datagram(code: int) -> None:
    counts = Counts()
    udp = mock.Mock(family=socket.AF_INET, sendto=mock.Mock(side_effect=OSError(code, "")))
    MeshSocket(udp, unread=UnreadDatagrams(counts=counts), counts=counts).send(Endpoint(LOOPBACK, 9), b"x")
    assert counts[Count.DATAGRAMS_UNSENT] == 1
