"""One gateway in a process of its own: the real core, real sockets, and clients that it is told to have.

Of the daemon it has the run loop, the mesh's UDP socket and the streams. It has no IKE daemon and no kernel:
clients and their changes come from here, and what the core wants done about them is not done.

Arguments: the configuration file; `anew` if all clients of an earlier process are still there. Commands, one
a line on standard input: `have N`, `change N`, `rekey N`, `recover`, `adopted N`, `longest`, `memory`, `cpu`,
`live`, `verdicts`. Answers are numbers, one JSON value a line.
"""

import gc
import os
import random
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from pathlib import Path

import msgspec
import trio

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.effects import (
    AdoptClients,
    CloseStream,
    Effect,
    OpenStream,
    ProbeIke,
    Report,
    SendDatagram,
    SendFrame,
)
from gossipsa.core.model.inputs import (
    ClientChanged,
    ClientsAdopted,
    IkeDaemonStarted,
    IkeProbeAnswered,
    Input,
    Started,
)
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.gathered_inputs import gather
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.daemon.process.collector import freeze_survivors
from gossipsa.daemon.run_loop import RunLoop
from gossipsa.daemon.transport.stream_listener import StreamLimits, StreamListener, open_listener
from gossipsa.daemon.transport.stream_sender import SenderLimits, StreamSender
from gossipsa.daemon.transport.udp import MeshSocket, open_udp
from gossipsa.daemon.transport.unread_datagrams import UnreadDatagrams
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, ClientId, Endpoint, GatewayName
from gossipsa.ipsec.security_association import ClientState
from tests.bench.state.clients import make_client
from tests.bench.state.process_memory import resident_bytes
from tests.client_states import after_a_rekey, after_a_request

_SHORT_MAX = 2_048
"""Clients without all their copies, above which no further change is made: an IKE daemon has its pace too."""
_LOOK_NS = 5_000_000
_PAUSE_S = 0.002
_AT_ONCE = 64
"""Clients made or changed before everything else has a turn."""
_REPLICAS = 2


class _TimedCore:
    """The core, and the most CPU time that one input took, give or take 5 ms: whoever waits for its
    beat waits as long.

    To read the CPU's clock costs as much as many an input does, and so it is read now and then.
    """

    def __init__(self, core: Gateway) -> None:
        self._core = core
        self.next_deadline_ns, self.can_wait = core.next_deadline_ns, core.can_wait
        self.longest_ns = 0
        self._read_ns = 0
        self._cpu_ns = 0

    def handle_all(self, events: Iterable[Input], *, now_ns: int) -> tuple[Effect, ...]:
        begun_ns = monotonic_ns()
        if begun_ns - self._read_ns > _LOOK_NS:
            self._read_ns, self._cpu_ns = begun_ns, time.thread_time_ns()
        effects = self._core.handle_all(events, now_ns=now_ns)
        if monotonic_ns() - begun_ns > _LOOK_NS:
            self.longest_ns = max(self.longest_ns, time.thread_time_ns() - self._cpu_ns)
        return effects


class BenchedGateway:
    """The core and its network.

    Args:
        is_anew: the clients of an earlier process are all there.
    """

    def __init__(self, file: Path, *, is_anew: bool) -> None:
        self._is_anew = is_anew
        self._adopted = 0
        self._verdicts = 0
        self._begun_s = time.monotonic()
        configuration = load_configuration(file)
        self._settings = configuration.gateway
        self.core = Gateway(
            settings=configuration.gateway,
            keyring=configuration.keyring(unix_s=int(time.time())),
            boot=BootId(os.urandom(BOOT_ID_BYTES)),
            random=random.Random(os.urandom(16)),
            entropy=os.urandom,
        )
        counts = Counts()
        unread = UnreadDatagrams(counts=counts)
        self._mesh = MeshSocket(open_udp(configuration.listen), unread=unread, counts=counts)
        self._listener = StreamListener(
            open_listener(configuration.listen),
            limits=StreamLimits(connections_max=64),
            counts=counts,
            report=lambda _: None,
        )
        self._streams = StreamSender(limits=SenderLimits(), counts=counts, report=lambda *_: None)
        self._timed_core = _TimedCore(self.core)
        self._loop = RunLoop(
            self._timed_core, unread=unread, carry_out=self._carry_out, clock_ns=monotonic_ns
        )
        self._clients: dict[ClientId, ClientState] = {}
        self._live: set[GatewayName] = set()

    async def run(self) -> None:
        inputs = self._loop.inputs
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._loop.run)
            nursery.start_soon(self._streams.run)
            nursery.start_soon(self._mesh.receive, self._loop.wake)
            nursery.start_soon(self._listener.run, inputs)
            await inputs.send(Started())
            async for line in _lines():
                verb, _, number = line.partition(" ")
                print(msgspec.json.encode(await self._obey(verb, int(number or 0))).decode(), flush=True)
            nursery.cancel_scope.cancel()

    async def _obey(self, verb: str, number: int) -> float:
        match verb:
            case "have":
                made = []
                for index in range(number):
                    made.append(self._make(index))
                    if index % _AT_ONCE == 0:
                        await trio.lowlevel.checkpoint()
                return await self._timed(number, made.__getitem__)
            case "change" | "rekey":
                clients = list(self._clients)
                after = after_a_request if verb == "change" else after_a_rekey
                return await self._timed(
                    number, lambda index: self._change(clients[index % len(clients)], after)
                )
            case "recover":
                return await self._recovered()
            case "adopted":
                await _until(lambda: self._adopted >= number and not self.core.short_of_copies)
                return time.monotonic() - self._begun_s
            case "longest":
                longest_ns, self._timed_core.longest_ns = self._timed_core.longest_ns, 0
                return longest_ns / 1e9
            case "memory":
                gc.collect()
                return resident_bytes()
            case "cpu":
                return time.process_time()
            case "live":
                return len(self._live)
            case "verdicts":
                return self._verdicts
        raise ValueError(f"no such command: {verb}")

    async def _recovered(self) -> float:
        """Seconds from when a second replica is there again until it has acknowledged all."""
        await _until(lambda: len(self._live) >= _REPLICAS)
        begun_s = time.monotonic()
        await _until(lambda: not self.core.short_of_copies)
        return time.monotonic() - begun_s

    async def _timed(self, count: int, make: Callable[[int], Input]) -> float:
        """Seconds until all copies of all changes are acknowledged."""
        begun_s = time.monotonic()
        for start in range(0, count, _AT_ONCE):
            # As the daemon passes on what a busy IKE daemon tells.
            for gathered in gather([make(index) for index in range(start, min(start + _AT_ONCE, count))]):
                await self._loop.inputs.send(gathered)
            await _until(lambda: self._loop.waiting() <= _AT_ONCE and self.core.short_of_copies <= _SHORT_MAX)
        await _until(lambda: not self._loop.waiting() and not self.core.short_of_copies)
        return time.monotonic() - begun_s

    def _make(self, index: int) -> Input:
        gateway = Endpoint(self._settings.ike_addresses[0], self._settings.ike_port)
        client, state = make_client(index, gateway=gateway, draw=os.urandom)
        self._clients[client] = state
        return ClientChanged(client=client, state=state)

    def _change(self, client: ClientId, after: Callable[[ClientState], ClientState]) -> Input:
        state = self._clients[client] = after(self._clients[client])
        return ClientChanged(client=client, state=state)

    def _carry_out(self, effects: Sequence[Effect]) -> list[Input]:
        follow: list[Input] = []
        for effect in effects:
            match effect:
                case SendDatagram(destination=destination, data=data):
                    self._mesh.send(destination, data)
                case SendFrame(to=str(to), destination=destination, data=data):
                    self._streams.send(to, destination, data)
                case OpenStream(to=to, destination=destination):
                    self._streams.open(to, destination)
                case CloseStream(to=to):
                    self._streams.close(to)
                case Report(event="gateway-alive", gateway=str(name)):
                    self._live.add(name)
                case Report(event="client-adopted"):
                    self._adopted += 1
                case Report(event="gateway-failed" | "gateway-left", gateway=str(name)):
                    self._live.discard(name)
                    self._verdicts += 1
                case ProbeIke(gateway=gateway, address=address):
                    # Whoever dies here dies alone: its IKE daemon and its clients go on.
                    follow.append(IkeProbeAnswered(gateway=gateway, address=address))
                case AdoptClients(clients=clients):
                    asked = tuple(client for client, _ in clients)
                    here, absent = (asked, ()) if self._is_anew else ((), asked)
                    follow += [
                        ClientsAdopted(clients=here, absent=absent, counters=()),
                        IkeDaemonStarted(resumed=False),
                    ]
        return follow


async def _until(holds: Callable[[], bool]) -> None:
    """The core tells nobody of its copies: they are looked at."""
    while True:
        if holds():
            return
        await trio.sleep(_PAUSE_S)


async def _lines() -> AsyncIterator[str]:
    received = b""
    stream = trio.lowlevel.FdStream(os.dup(sys.stdin.fileno()))
    async for chunk in stream:
        *lines, received = (received + chunk).split(b"\n")
        for line in lines:
            yield line.decode()


if __name__ == "__main__":
    freeze_survivors()
    trio.run(BenchedGateway(Path(sys.argv[1]), is_anew="anew" in sys.argv[2:]).run)
