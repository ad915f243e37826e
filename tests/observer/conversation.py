"""Records docs/internals/protocol-conversation.md: packets between a daemon and the observer, decoded.

`python -m tests.observer.conversation` records the page; the test decodes it again.
"""

import asyncio
import base64
import os
import re
import subprocess
import sys
import tempfile
import textwrap
from collections import deque
from collections.abc import Iterable
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from examples.observer.form import unpack
from examples.observer.identity import Keys, prefixed, read_files
from examples.observer.introductions import INTRODUCTION_BYTES, Endpoint
from examples.observer.kinds import State
from examples.observer.noise import Handshake, open_sealed, public_key
from examples.observer.observer import Observer
from examples.observer.sessions import DATAGRAM, FRAME
from examples.observer.sockets import Sockets
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs" / "internals" / "protocol-conversation.md"
GATEWAY, OBSERVER = "amsterdam", "brussels"
MESH = "demo"
_RECORDED_S = 7.0
_HEAD = """# A recorded conversation

Use these packets as test vectors for an implementation of the [mesh protocol](protocol.md). They were
recorded while `{observer}`, an [observer](../../examples/observer), joined the gateway `{gateway}` in a mesh
named `{mesh}`. A test decodes them with both implementations, and `python -m tests.observer.conversation`
makes a new recording.

Each section shows the decoded payload, then the packet in hexadecimal. In the decoded payload, a byte string
of more than 16 bytes is shortened to its first eight bytes and its length. Introductions are padded with
zeros to 640 bytes; the padding is not shown. These secrets decrypt all packets, and are used nowhere else:

| Secret | Value |
|---|---|
"""
_NAMES = {
    (1, 5): "introduction", (1, 6): "answer", (2, 1): "hello", (2, 2): "welcome",
    (2, 3): "encrypted datagram", (2, 4): "encrypted frame",
}  # fmt: skip


class Packet(NamedTuple):
    sender: str
    data: bytes


class Secrets(NamedTuple):
    """What opens the conversation."""

    gateway: bytes
    observer: bytes
    ephemeral: bytes
    """Of the observer's hello."""


class Reader:
    """Opens the packets of one session."""

    def __init__(self, secrets: Secrets, hello: bytes, welcome: bytes) -> None:
        ours, theirs = Keys(secrets.observer).exchange, Keys(secrets.gateway).exchange
        prologue = b"".join(map(prefixed, (MESH, OBSERVER, GATEWAY)))
        heard = Handshake(prologue, initiates=False, own=theirs, peer=public_key(ours), ephemeral=bytes(32))
        self.greeting = heard.read(hello[10:])
        said = Handshake(
            prologue, initiates=True, own=ours, peer=public_key(theirs), ephemeral=secrets.ephemeral
        )
        assert said.write(self.greeting) == hello[10:]
        self.answer = said.read(welcome[10:])
        keys = said.split()
        self._keys = {unpack(self.answer)[0]: keys[0], unpack(self.greeting)[0]: keys[1]}

    def open(self, packet: bytes) -> bytes | None:
        """The payload; None if it is of another session."""
        key = self._keys.get(packet[2:10])
        counter = int.from_bytes(packet[10:18], "big") | (packet[1] == FRAME) << 63
        return None if key is None else open_sealed(key, counter, packet[18:])

    def read(self, packet: bytes) -> Any:
        """What is said in a packet of any kind."""
        match packet[0], packet[1]:
            case 1, _:
                return unpack(packet[4 : 4 + int.from_bytes(packet[2:4], "big")])
            case _, 1:
                return unpack(self.greeting)
            case _, 2:
                return unpack(self.answer)
        payload = self.open(packet)
        return unpack(payload) if payload else payload


def find(packets: Iterable[Packet], kind: int) -> bytes:
    """The first packet of a kind."""
    return next(packet.data for packet in packets if packet.data[:2] == bytes((2, kind)))


def render(secrets: Secrets, packets: list[Packet]) -> str:
    """The page."""
    reader = Reader(secrets, find(packets, 1), find(packets, 2))
    lines = [_HEAD.format(gateway=GATEWAY, observer=OBSERVER, mesh=MESH).rstrip("\n")]
    for what, secret in zip(_SECRETS, secrets, strict=True):
        lines.append(f"| {what} | `{secret.hex()}` |")
    for number, (sender, data) in enumerate(packets, start=1):
        other = OBSERVER if sender == GATEWAY else GATEWAY
        lines += ["", f"## {number}. {sender} to {other}: {_NAMES[data[0], data[1]]}", ""]
        lines += textwrap.wrap(show(reader.read(data)), 110, initial_indent="    ", subsequent_indent="    ")
        lines += [
            "",
            "```",
            *textwrap.wrap(data.rstrip(b"\0").hex() if data[0] == 1 else data.hex(), 110),
            "```",
        ]
    return "\n".join(lines) + "\n"


_SECRETS = (
    f"private key file of `{GATEWAY}`",
    f"private key file of `{OBSERVER}`",
    f"ephemeral X25519 key of `{OBSERVER}`'s hello",
)


def show(value: Any) -> str:
    match value:
        case bytes():
            return value.hex() or "empty" if len(value) <= 16 else f"{value[:8].hex()}..({len(value)})"
        case str():
            return f'"{value}"'
        case bool() | None:
            return str(value).lower()
        case list():
            return "[" + ", ".join(map(show, value)) + "]"
    return str(value)


def parse(page: str) -> tuple[Secrets, list[Packet]]:
    """Secrets and packets as they stand on the page."""
    secrets = Secrets(*map(bytes.fromhex, re.findall(r"^\|.*\| `([0-9a-f]{64})` \|$", page, re.MULTILINE)))
    found = re.findall(r"^## \d+\. (\w+) to .*?```\n(.*?)```", page, re.MULTILINE | re.DOTALL)
    packets = [Packet(sender, bytes.fromhex(data)) for sender, data in found]
    return secrets, [
        packet._replace(data=packet.data.ljust(INTRODUCTION_BYTES, b"\0")) if packet.data[0] == 1 else packet
        for packet in packets
    ]


class _Outgoing(deque[tuple[Endpoint, int, bytes]]):
    """Notes what is sent."""

    def __init__(self, packets: list[Packet]) -> None:
        super().__init__()
        self._packets = packets

    def append(self, sent: tuple[Endpoint, int, bytes]) -> None:
        self._packets.append(Packet(OBSERVER, sent[2]))
        super().append(sent)


class _Recorded(Observer):
    """Notes what it says and hears."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self.packets: list[Packet] = []
        self.outgoing = _Outgoing(self.packets)

    def hear(self, packet: bytes, source: Endpoint | None, now_s: float) -> None:
        self.packets.append(Packet(GATEWAY, packet))
        super().hear(packet, source, now_s)


def _chosen(secrets: Secrets, packets: list[Packet]) -> list[Packet]:
    """Of packets that say the same kind of thing the shortest one."""
    reader = Reader(secrets, find(packets, 1), find(packets, 2))
    chosen: dict[object, Packet] = {}
    for packet in packets:
        kind, said = packet.data[:2], ""
        if kind[0] == 2 and kind[1] in (DATAGRAM, FRAME):
            payload = reader.open(packet.data)
            if payload is None:
                continue
            match unpack(payload) if payload else [0]:
                case [1, [_, [], updates]]:
                    # Of claims alone: a goodbye.
                    if not updates or updates[0][3] != State.LEFT:
                        continue
                    said = "goodbye"
                case [1, [_, messages, _]]:
                    said = str([message[0] for message in messages])
                case message:
                    said = str(message[0])
        elif packet.data not in (find(packets, 1), find(packets, 2)) and kind not in (
            b"\x01\x05",
            b"\x01\x06",
        ):
            continue
        key = (packet.sender, kind, said)
        if key not in chosen or len(packet.data) < len(chosen[key].data):
            chosen[key] = packet
    return sorted(chosen.values(), key=packets.index)


async def _record() -> tuple[Secrets, list[Packet]]:
    random = Random("a conversation")
    ephemerals = []

    def draw(count: int) -> bytes:
        drawn = random.randbytes(count)
        if count == 32:
            ephemerals.append(drawn)
        return drawn

    with tempfile.TemporaryDirectory() as directory:
        gateway, own = write_mesh(
            Path(directory), count=2, addresses=LoopbackAddresses(os.urandom), draw=random.randbytes
        )
        # It is to be called, and to call nobody.
        configuration = gateway.configuration.read_text()
        gateway.configuration.write_text(configuration.replace(f', "{own.mesh}"', ""))
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "gossipsa", "run", "--config", str(gateway.configuration),
            cwd=ROOT, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        try:
            key, identity = (own.configuration.with_suffix(f".{kind}") for kind in ("key", "identity"))
            known = read_files(key, identity, Path(directory) / "trust")
            here, there = (Endpoint(str(each.mesh.address), each.mesh.port) for each in (own, gateway))
            observer = _Recorded(known, own=here, seeds=[there], draw=draw)
            stop = asyncio.Event()
            asyncio.get_running_loop().call_later(_RECORDED_S, stop.set)
            await Sockets(observer, here, lambda _now_s: None).run(stop)
        finally:
            process.terminate()
            await process.wait()
        seeds = [_seed(each.configuration.with_suffix(".key")) for each in (gateway, own)]
    hello = next(
        packet for packet in observer.packets if packet[1][:2] == b"\x02\x01" and packet[0] == OBSERVER
    )
    ephemeral = next(each for each in ephemerals if public_key(each) == hello.data[10:42])
    secrets = Secrets(*seeds, ephemeral)
    index = unpack(_greeting_of(secrets, hello.data))[0]
    welcome = next(packet for packet in observer.packets if packet.data[:10] == b"\x02\x02" + index)
    handshakes = [hello, welcome]
    packets = [
        packet
        for packet in observer.packets
        if packet.data[:2] not in (b"\x02\x01", b"\x02\x02") or packet in handshakes
    ]
    return secrets, _chosen(secrets, packets)


def _greeting_of(secrets: Secrets, hello: bytes) -> bytes:
    own, peer = Keys(secrets.gateway).exchange, public_key(Keys(secrets.observer).exchange)
    prologue = b"".join(map(prefixed, (MESH, OBSERVER, GATEWAY)))
    return Handshake(prologue, initiates=False, own=own, peer=peer, ephemeral=bytes(32)).read(hello[10:])


def _seed(file: Path) -> bytes:
    return base64.b64decode(file.read_text())


if __name__ == "__main__":
    PAGE.write_text(render(*asyncio.run(_record())))
