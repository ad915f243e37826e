"""Starts the traffic programs inside namespaces and reads what they wrote."""

import dataclasses
import itertools
import json
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.lab import topology
from tests.lab.forks import Fork, fork_module
from tests.lab.waiting import wait_until


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class PingLog:
    """Every ping from one client, or to it, in the order sent.

    Attributes:
        client: its virtual address.
        sent_us, received_us: microseconds of the wall clock; received is None where no reply came.
    """

    client: str
    sent_us: tuple[int, ...]
    received_us: tuple[int | None, ...]

    @property
    def lost(self) -> int:
        return sum(received is None for received in self.received_us)

    def lost_between(self, start_ns: int, end_ns: int) -> int:
        """Count the pings sent in [start, end) that got no reply."""
        return sum(
            received is None and start_ns <= sent * 1000 < end_ns
            for sent, received in zip(self.sent_us, self.received_us, strict=True)
        )

    def silence_s(self, start_ns: int, end_ns: int) -> float:
        """Return the longest time without a reply that begins or ends in [start, end], in seconds.

        With steady pings every I seconds it is about I when nothing is lost. Ends of the log bound it.
        """
        replies = sorted(received for received in self.received_us if received is not None)
        times = [start_ns // 1000, *(t for t in replies if start_ns <= t * 1000 <= end_ns), end_ns // 1000]
        return max((later - earlier for earlier, later in itertools.pairwise(times)), default=0) / 1e6

    def first_reply_from_ns(self, wall_ns: int) -> int | None:
        """Return when the first reply at or after wall_ns came."""
        later = [
            received for received in self.received_us if received is not None and received * 1000 >= wall_ns
        ]
        return min(later) * 1000 if later else None


class Pings:
    """A running `pings` program: from some clients' addresses in a namespace, or to them from the server."""

    def __init__(
        self,
        namespace: str,
        clients: Sequence[str],
        *,
        interval_ms: int,
        output: Path,
        backwards: bool = False,
    ) -> None:
        self._output = output
        options = [
            "--servers",
            f"{topology.SERVER_ADDRESS},{topology.SERVER_ADDRESS_6}",
            "--interval-ms",
            str(interval_ms),
            "--output",
            str(output),
            *(["--backwards"] if backwards else []),
        ]
        self._process = _start(namespace, "pings", [*options, *clients])

    def stop(self) -> dict[str, PingLog]:
        """End it and return its log by the client's address."""
        _end(self._process, "the pings")
        return {
            client: PingLog(
                client=client,
                sent_us=tuple(sent for sent, _ in entries),
                received_us=tuple(received for _, received in entries),
            )
            for client, entries in json.loads(self._output.read_text()).items()
        }


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class StreamResult:
    """How a TCP connection fared: messages sent, echoed in order, when, and the error that ended it."""

    sent: int
    echoed: int
    echo_times_us: tuple[int, ...]
    error: str | None


class Stream:
    """A running TCP connection from a virtual address to the server."""

    def __init__(self, namespace: str, source: str, *, interval_ms: int, output: Path) -> None:
        self._output = output
        self._server = echo_server(topology.SERVER, topology.SERVER_ADDRESS)
        wait_until(_server_listens, timeout_s=20, what="the echo server to listen")
        options = ["send", "--server", topology.SERVER_ADDRESS, "--source", source]
        options += ["--interval-ms", str(interval_ms), "--output", str(output)]
        self._sender = _start(namespace, "stream", options)
        wait_until(_server_is_connected, timeout_s=30, what="the stream to connect")

    def stop(self) -> StreamResult:
        _end(self._sender, "the stream")
        self._server.kill()
        self._server.wait()
        result = json.loads(self._output.read_text())
        return StreamResult(**{**result, "echo_times_us": tuple(result["echo_times_us"])})


class Requests:
    """A running `requests` program: one TCP connection after another."""

    def __init__(self, namespace: str, source: str, server: str, *, interval_ms: int, output: Path) -> None:
        self._output = output
        options = ["--server", server, "--source", source]
        options += ["--interval-ms", str(interval_ms), "--output", str(output)]
        self._process = _start(namespace, "requests", options)

    def stop(self) -> list[int]:
        """End it and return when answers came, by the wall clock."""
        _end(self._process, "the requests")
        answers: list[int] = json.loads(self._output.read_text())
        return answers


def echo_server(namespace: str, address: str) -> Fork:
    """Start the server of `Stream` and `Requests`; whoever starts it kills it."""
    return _start(namespace, "stream", ["serve", "--address", address])


def sources_answered(namespace: str, sources: Sequence[str], server: str) -> list[str]:
    """Return those addresses of a namespace that get an answer from an echo server now."""
    program = [sys.executable, "-m", "tests.lab.traffic.every_source", "--server", server]
    answered: list[str] = json.loads(topology.in_namespace(namespace, [*program, *sources]))
    return answered


def all_answered_at(logs: Iterable[PingLog], end_ns: int) -> bool:
    """Return whether every log has a reply in the last half second before `end_ns`, or later."""
    return all(log.first_reply_from_ns(end_ns - 500_000_000) is not None for log in logs)


def lost_in_total(logs: Iterable[PingLog]) -> int:
    return sum(log.lost for log in logs)


def _start(namespace: str, program: str, options: Sequence[str]) -> Fork:
    return fork_module(namespace, f"tests.lab.traffic.{program}", options)


def _end(process: Fork, what: str) -> None:
    process.terminate()
    wait_until(lambda: process.poll() is not None, timeout_s=30, what=f"{what} to end")
    if process.returncode != 0:
        raise RuntimeError(f"{what} ended with status {process.returncode}")


def _server_listens() -> bool:
    return ":7007" in topology.in_namespace(topology.SERVER, ["ss", "--tcp", "--listening", "--numeric"])


def _server_is_connected() -> bool:
    established = ["ss", "--tcp", "--numeric", "--no-header", "state", "established", "sport", "=", ":7007"]
    return bool(topology.in_namespace(topology.SERVER, established).strip())
