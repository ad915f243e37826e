"""A gateway's key files and admin socket, for commands that need no whole daemon."""

import contextlib
import io
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import trio

from gossipsa.cli.commands import main
from gossipsa.daemon.admin.admin import AdminActions, AdminRequests, AdminServer
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.status import ClientStatus, GatewayStatus, IdentityStatus, MemberStatus
from gossipsa.wire.trust import decode_trust_list

STATUS = GatewayStatus(
    name="a",
    boot="0011223344",
    identity=IdentityStatus(
        mesh="m", site="s", zone="z", serial="00", ends_s=1_900_000_000, ends_in_s=86_400, trust_version=3
    ),
    members=(
        MemberStatus(
            name="b",
            state="failed",
            boot="5566778899",
            incarnation=1,
            round_trip_ms=80.25,
            estimate_ms=81.55,
            closed=("stream",),
            heard_ms_ago=1500.0,
            site="berlin",
            zone="germany",
            address="192.0.2.20:7946",
            level=2,
            is_older=True,
        ),
    ),
    clients=tuple(
        ClientStatus(
            client=f"{number:032x}",
            role="owner",
            owner="a",
            epoch="1.00",
            sequence=1,
            remote="10.0.1.2:4500",
            virtual_addresses=("10.99.0.1",),
            children=1,
            replicas=("b",),
            acknowledged=1,
        )
        for number in range(60)
    ),
    copies={"1": 60},
    copies_since_s={"1": 12.3},
    counts={"gateway-failed": 1},
)


@contextlib.contextmanager
def daemon_answering(
    path: Path, *, status: Callable[[], GatewayStatus] = lambda: STATUS
) -> Iterator[list[str]]:
    """A daemon's admin socket, served from a thread; gives what was asked of it."""
    asked: list[str] = []
    stop = trio.Event()
    ready = threading.Event()
    token: list[trio.lowlevel.TrioToken] = []

    async def take_trust(trust_list: bytes) -> None:
        asked.append(f"trust list version {decode_trust_list(trust_list).version}")

    async def drain(draining: bool) -> str:
        await trio.lowlevel.checkpoint()
        asked.append("drain" if draining else "undrain")
        return "" if draining else "disk full"

    actions = AdminActions(
        status=status,
        metrics=lambda: "gossipsa_up 1\n",
        leave=lambda: asked.append("leave"),
        trust=take_trust,
        drain=drain,
        offer=None,
    )

    async def serve() -> None:
        server = AdminServer(path, AdminRequests(actions, counts=Counts()))
        token.append(trio.lowlevel.current_trio_token())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.run)
            ready.set()
            await stop.wait()
            nursery.cancel_scope.cancel()
        server.close()

    thread = threading.Thread(target=trio.run, args=(serve,))
    thread.start()
    try:
        assert ready.wait(10)
        yield asked
    finally:
        token[0].run_sync_soon(stop.set)
        thread.join()


def enrol(config: Path, *, name: str = "a", days: str = "365") -> None:
    """Everything from nothing to a configuration that `check` likes."""
    directory = config.parent
    key, trust = str(directory / "authority.key"), str(directory / "trust")
    unsealed = "--no-passphrase"
    if not (directory / "trust").exists():
        assert main(["authority", "init", "--mesh", "m", "--key", key, "--trust", trust, unsealed]) == 0
    if not (directory / "a.key").exists():
        assert main(["genkey", "--config", str(config)]) == 0
    request = read_request(directory / "a.key")
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        arguments = ["--key", key, "--trust", trust, "--name", name, "--days", days, "--request", request]
        assert main(["authority", "issue", *arguments, "--site", "s", "--zone", "z"]) == 0
    (directory / "a.identity").write_text(printed.getvalue())


def read_request(key_file: Path) -> str:
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        assert main(["request", "--key", str(key_file)]) == 0
    return printed.getvalue().strip()


def authority_files(directory: Path) -> tuple[str, ...]:
    return ("--key", str(directory / "authority.key"), "--trust", str(directory / "trust"))
