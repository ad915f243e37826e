"""A rolling upgrade of a mesh on loopback, with processes of both releases: there, and back again.

    python -m tests.releases.rolling_upgrade [--gateways 16] [--clients 8] [--release COMMIT]

One gateway has clients, which send packets all the time; the others keep their copies. Each of these is
upgraded: the new release takes the place of the old one as soon as it is ready. Then the one with clients is,
which has new ones from then on: unlike a real kernel, its in-memory one ends with it. Then all of them go
back in the same order, by `gossipsa restart --program`.
"""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import msgspec
import trio

from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from tests.releases.absence import Caller
from tests.releases.earlier_release import LATEST, Release
from tests.releases.gateway_process import ROOT, WITHIN_S, Gateway

_PACKET_INTERVAL_S = 0.2
_ASKED_EVERY_S = 0.2
_WRONG = {
    "gateway-failed": "gateways taken for dead",
    "takeover-begun": "takeovers begun",
    "record-refused": "copies refused",
}
HARMLESS = {
    "unknown session",
    "unexpected welcome",
    "stranger",
    "nobody asked",
    "unsolicited answer",
}
"""Refusals: sessions with an earlier instance, and answers to it."""


class Findings(msgspec.Struct, frozen=True, kw_only=True):
    """What came of an upgrade."""

    wrong: dict[str, int]
    """How often what must not happen; all zero after a good upgrade."""
    refusals: frozenset[str]
    silences_s: tuple[tuple[float, ...], tuple[float, ...]]
    """For how long each gateway gave no answer: on the way there, and on the way back."""


async def upgrade(
    directory: Path,
    earlier: Release,
    *,
    gateways: int,
    clients: int,
    settings: str = "",
    say: Callable[[str], None] = lambda _: None,
) -> Findings:
    """From an earlier release to this one, and back. `settings` are further tables. Raises NoHistoryError."""
    source = earlier.source()
    addresses = LoopbackAddresses(os.urandom)
    *files, caller = write_mesh(directory, count=gateways + 1, addresses=addresses, draw=os.urandom)
    for each in files:
        each.configuration.write_text(each.configuration.read_text() + settings)
    owner, *others = mesh = [Gateway(each) for each in files]
    calls = Caller(caller)
    silences_s: tuple[list[float], list[float]] = ([], [])
    moved = 0
    try:
        # One after the other: started at once they would be late for each other.
        for gateway in mesh:
            await gateway.start(source)
        await _see_each_other(mesh)
        for turn, program in enumerate((None, earlier.program)):
            with ExitStack() as stack:
                async with trio.open_nursery() as nursery:
                    served = await _connect(
                        owner, addresses, range(turn * clients, (turn + 1) * clients), stack, nursery
                    )
                    for number, gateway in enumerate(others, start=1):
                        silences_s[turn].append(await _restart(gateway, program, calls, gateways - 1))
                        await _until(partial(owner.has_copies, {"2": clients}))
                        say(f"{number} of {gateways} {'back' if turn else 'upgraded'}")
                    await _see_each_other(mesh)
                    moved += sum(bool(client.moves) for client in served)
                    nursery.cancel_scope.cancel()
            silences_s[turn].append(await _restart(owner, program, calls, gateways - 1))
        await _see_each_other(mesh)
    finally:
        for gateway in mesh:
            gateway.kill()
    return _findings(mesh, moved, silences_s)


async def _connect(
    owner: Gateway, addresses: LoopbackAddresses, numbers: range, stack: ExitStack, nursery: trio.Nursery
) -> Sequence[Client]:
    sockets = stack.enter_context(ClientSockets())
    clients = []
    for number in numbers:
        name, state = await owner.offer(number, await sockets.open(addresses.client(number)))
        clients.append(Client(client=name, state=state))
    await _until(partial(owner.has_copies, {"2": len(clients)}))
    nursery.start_soon(exchange_packets, clients, sockets.sockets, _PACKET_INTERVAL_S)
    return clients


async def _restart(gateway: Gateway, program: Path | None, calls: Caller, others: int) -> float:
    """With this release, or a program of another one. Returns for how long it gave no answer."""
    async with calls.calling(gateway.files.mesh):
        if program is None:
            await gateway.replace(ROOT)
        else:
            await gateway.restart(program)
    await _until(partial(gateway.sees, others))
    return calls.longest_s


async def _see_each_other(mesh: Sequence[Gateway]) -> None:
    for gateway in mesh:
        await _until(partial(gateway.sees, len(mesh) - 1))


async def _until(condition: Callable[[], Awaitable[bool]]) -> None:
    """Asks seldom: all daemons may share one processor with us."""
    with trio.fail_after(WITHIN_S):
        while not await condition():  # noqa: ASYNC110
            await trio.sleep(_ASKED_EVERY_S)


def _findings(mesh: Sequence[Gateway], moved: int, silences_s: Sequence[Sequence[float]]) -> Findings:
    events = [gateway.events() for gateway in mesh]
    wrong = {what: sum(found[event, ""] for found in events) for event, what in _WRONG.items()}
    return Findings(
        wrong={**wrong, "clients moved": moved},
        refusals=frozenset(
            detail for found in events for event, detail in found if event == "message-refused"
        ),
        silences_s=(tuple(silences_s[0]), tuple(silences_s[1])),
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.releases.rolling_upgrade")
    parser.add_argument("--gateways", type=int, default=16)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--release", type=Release, default=LATEST, metavar="COMMIT", help="the earlier one")
    parser.add_argument("--keep", action="store_true", help="leave the logs where they are, and say where")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="upgrade-"))
    try:
        run = partial(upgrade, gateways=options.gateways, clients=options.clients, say=_say)
        found = trio.run(run, directory, options.release)
    finally:
        if options.keep:
            print(f"logs: {directory}")
        else:
            shutil.rmtree(directory)
    for what, count in found.wrong.items():
        print(f"{what}: {count}")
    print(f"refused: {', '.join(sorted(found.refusals)) or 'nothing'}")
    for way, silences_s in zip(("there", "back"), found.silences_s, strict=True):
        print(
            f"{way}: each gateway silent for {median(silences_s):.2f} s "
            f"({min(silences_s):.2f} to {max(silences_s):.2f})"
        )
    return 1 if any(found.wrong.values()) else 0


def _say(what: str) -> None:
    print(what, flush=True)


if __name__ == "__main__":
    sys.exit(main())
