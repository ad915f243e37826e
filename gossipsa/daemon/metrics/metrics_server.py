"""Serves metrics over HTTP, for Prometheus to read at /metrics."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.declarations import Family
from gossipsa.daemon.metrics.metrics import PROCESS_PREFIX, process_families, render_text
from gossipsa.daemon.request_boundary import RequestBoundary, log_failure
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Endpoint

_CONNECTIONS_MAX = 16
_REQUEST_BYTES_MAX = 16_384
_PATIENCE_S = 10.0


class MetricsUnavailableError(GossipsaError):
    """The metrics address cannot be bound."""


async def serve_as_configured(
    configured: Callable[[], Endpoint | None],
    collect: Callable[[], Iterable[Family]],
    *,
    reloaded: Callable[[], Awaitable[None]],
    report: Callable[[Report], None],
) -> None:
    """Serve metrics at the configured address, if any, and move to the new one if a reload changes it."""

    async def serve(listen: Endpoint) -> None:
        try:
            await serve_metrics(listen, collect, report=report)
        except MetricsUnavailableError as error:
            report(Report(event="metrics-failed", detail=str(error)))

    while True:
        listen = configured()
        async with trio.open_nursery() as nursery:
            if listen is not None:
                nursery.start_soon(serve, listen)
            while configured() == listen:
                await reloaded()
            nursery.cancel_scope.cancel()


async def serve_metrics(
    listen: Endpoint,
    collect: Callable[[], Iterable[Family]],
    *,
    report: Callable[[Report], None] = log_failure,
) -> None:
    """Serve metrics until cancelled. They are collected for each request, so are never stale.

    Raises:
        MetricsUnavailableError: the address cannot be bound.
    """
    try:
        listeners = await trio.open_tcp_listeners(listen.port, host=str(listen.address))
    except OSError as error:
        raise MetricsUnavailableError(f"{listen}: {error.strerror}") from None
    free = trio.Semaphore(_CONNECTIONS_MAX)
    await trio.serve_listeners(partial(_serve, collect=collect, free=free, report=report), listeners)


async def _serve(
    stream: trio.SocketStream,
    *,
    collect: Callable[[], Iterable[Family]],
    free: trio.Semaphore,
    report: Callable[[Report], None],
) -> None:
    """Answers one request, whatever path it asks for."""
    async with stream:
        try:
            free.acquire_nowait()
        except trio.WouldBlock:
            return
        try:
            with (
                RequestBoundary("metrics request", report),
                suppress(trio.BrokenResourceError),
                trio.move_on_after(_PATIENCE_S),
            ):
                method = await _read_method(stream)
                if method:
                    await stream.send_all(_answer(method, collect))
        finally:
            free.release()


async def _read_method(stream: trio.SocketStream) -> bytes:
    """Read the request's headers and return its method; empty if they are incomplete or too long."""
    request = b""
    while b"\r\n\r\n" not in request:
        chunk = await stream.receive_some(_REQUEST_BYTES_MAX)
        request += chunk
        if not chunk or len(request) > _REQUEST_BYTES_MAX:
            return b""
    return request.partition(b" ")[0]


def _answer(method: bytes, collect: Callable[[], Iterable[Family]]) -> bytes:
    status, body = "405 Method Not Allowed", b""
    if method in (b"GET", b"HEAD"):
        status = "200 OK"
        body = (render_text(collect()) + render_text(process_families(), prefix=PROCESS_PREFIX)).encode()
    head = (
        f"HTTP/1.1 {status}\r\n"
        "Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\n"
        "Connection: close\r\n\r\n"
    )
    return head.encode() + (b"" if method == b"HEAD" else body)
