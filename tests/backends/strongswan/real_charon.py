"""Real charons in a network namespace of their own, for tests on machines without kernel ESP.

ESP is charon's own (plugin kernel-libipsec, on a TUN device), which wants UDP encapsulation. A gateway and a
client share the namespace, at different addresses and ports.
"""

import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path

import pytest
import trio

from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.backends.strongswan.settings import IKE_SA_TABLE_SIZE
from gossipsa.backends.strongswan.vici.sa_listing import ListedIkeSa
from gossipsa.backends.strongswan.vici.vici import ViciCommands, ViciConnection
from gossipsa.backends.strongswan.vici.vici_codec import ViciArguments, ViciMessage
from gossipsa.ipsec.security_association import IkeSpis

CHARON = Path("/usr/lib/ipsec/charon")
GATEWAY_ADDRESS = "10.255.0.1"
CLIENT_ADDRESS = "10.255.0.2"
INNER_ADDRESS = "10.253.0.1"
INNER_NETWORK = "10.253.0.0/24"
POOL = "10.254.0.0/24"
LEASES = ("10.254.0.1", "10.254.0.2", "10.254.0.3")
"""What the first clients of a gateway get as virtual addresses."""
SEGMENT_COUNT = 16

_VICI_TIMEOUT_NS = 20 * 10**9
_IKE_PROPOSALS = ["aes128-sha256-x25519"]
_ESP_PROPOSALS = ["aes128gcm16-x25519", "aes128gcm16"]

needs_charon = pytest.mark.skipif(
    os.geteuid() != 0
    or not CHARON.exists()
    or not (CHARON.parent / "plugins/libstrongswan-ha.so").exists()
    or not (CHARON.parent / "plugins/libstrongswan-kernel-libipsec.so").exists()
    or not Path("/dev/net/tun").exists()
    or shutil.which("ip") is None,
    reason="needs root, TUN, iproute2, and strongSwan with the plugins ha and kernel-libipsec",
)


@contextmanager
def network_namespace() -> Iterator[None]:
    """Put this thread, and the processes it starts, into a fresh network namespace."""
    before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        try:
            os.unshare(os.CLONE_NEWNET)
        except OSError as error:
            pytest.skip(f"no new network namespace: {error.strerror}")
        try:
            # Idle worker threads are still in the former namespace, and would open sockets there.
            trio._core._thread_cache.THREAD_CACHE._idle_workers.clear()
            for command in (
                "ip link set lo up",
                f"ip address add {GATEWAY_ADDRESS}/32 dev lo",
                f"ip address add {CLIENT_ADDRESS}/32 dev lo",
                # kernel-libipsec wants to route from an address inside the traffic selector.
                f"ip address add {INNER_ADDRESS}/32 dev lo",
                *(f"ip address add {address}/32 dev lo" for address in LEASES),
            ):
                subprocess.run(command.split(), check=True)
            yield
        finally:
            # trio starts processes from worker threads, and those made meanwhile stay in the namespace.
            trio._core._thread_cache.THREAD_CACHE._idle_workers.clear()
            os.setns(before, os.CLONE_NEWNET)
    finally:
        os.close(before)


@dataclass(kw_only=True)
class RealCharon:
    """One charon process after another, with the same configuration."""

    directory: Path
    ike_port: int
    ike_nat_port: int
    plugins: str = ""
    ha: str = ""
    logs_keys: bool = False
    """Those of CHILD_SAs."""
    loads: list[tuple[str, ViciArguments]] = field(default_factory=list)
    """Commands that configure it after each start."""
    process: subprocess.Popen[bytes] | None = None

    @property
    def vici_path(self) -> Path:
        return self.directory / "charon.vici"

    @property
    def log(self) -> str:
        return (self.directory / "charon.log").read_text()

    def last_logged_key(self, name: str) -> bytes:
        """Return the last key of a name in the log, which has 16 bytes a line."""
        found = b""
        for line in self.log.rpartition(f" {name} => ")[2].splitlines()[1:]:
            dumped = re.search(r" {2}\d+: ((?:[0-9A-F]{2} )+) ", line)
            if dumped is None:
                break
            found += bytes.fromhex(dumped[1])
        return found

    async def start(self) -> None:
        """Start it and load its configuration."""
        run = self.directory / "run"
        run.mkdir(parents=True, exist_ok=True)
        (run / "charon.pid").unlink(missing_ok=True)
        self.vici_path.unlink(missing_ok=True)
        configuration = self.directory / "strongswan.conf"
        configuration.write_text(self._configuration())
        self.process = subprocess.Popen(  # noqa: ASYNC220 - outlives the caller, and starts at once
            ["unshare", "--mount", "sh", "-c", f"mount --bind {run} /run && exec {CHARON}"],
            env={**os.environ, "STRONGSWAN_CONF": str(configuration)},
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        async with self.vici() as vici:
            for command, arguments in self.loads:
                await vici.request(command, arguments)
        # 100 ms after its TUN device appears, each charon sends a MOBIKE update on all its IKE_SAs.
        await trio.sleep(0.25)

    def freeze(self) -> None:
        """Return once all its threads have stopped. On a busy host, some run on for a while after SIGSTOP."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WNOWAIT)

    async def kill(self) -> None:
        """Kill it outright."""
        if self.process is not None:
            self.process.send_signal(signal.SIGKILL)
            await trio.to_thread.run_sync(self.process.wait)
            self.process = None

    @asynccontextmanager
    async def vici(self) -> AsyncIterator[ViciConnection]:
        """A connection to it, as soon as it answers."""
        with trio.fail_after(10):
            while True:
                try:
                    connection = await ViciConnection.connect(self.vici_path, timeout_ns=_VICI_TIMEOUT_NS)
                    break
                except CharonUnavailableError:
                    await trio.sleep(0.01)
        try:
            yield connection
        finally:
            connection.close()

    async def request(self, command: str, arguments: ViciArguments) -> ViciMessage:
        async with self.vici() as vici:
            return await vici.request(command, arguments)

    async def ike_sas(self) -> list[ListedIkeSa]:
        commands = ViciCommands(self.vici_path, timeout_ns=_VICI_TIMEOUT_NS)
        try:
            return list((await CharonListing(commands, listing_sas_max=0).ike_sas()).values())
        finally:
            commands.close()

    async def start_ike_rekey(self, connection: str) -> set[IkeSpis]:
        """Rekey by ID, and return the old SPIs. By name, charon's search can also find the new IKE_SA."""
        old = [each for each in await self.ike_sas() if each.connection == connection]
        for each in old:
            await self.request("rekey", {"ike-id": each.unique_id})
        return {each.spis for each in old}

    async def rekey_ike_sa(self, connection: str) -> None:
        """Wait for the old IKE_SA's deletion: HA messages announce the new one before the peer has it."""
        old = await self.start_ike_rekey(connection)

        async def is_replaced() -> bool:
            return old.isdisjoint(each.spis for each in await self.ike_sas())

        await eventually(is_replaced)

    def _configuration(self) -> str:
        return f"""
charon {{
    load_modular = no
    load = random nonce aes sha1 sha2 hmac kdf gcm curve25519 kernel-libipsec kernel-netlink socket-default \
vici {self.plugins}
    install_routes = no
    install_virtual_ip = no
    dos_protection = no
    ikesa_table_size = {IKE_SA_TABLE_SIZE}
    port = {self.ike_port}
    port_nat_t = {self.ike_nat_port}
    delete_rekeyed_delay = 1
    retransmit_timeout = 0.2
    plugins {{
        vici {{
            socket = unix://{self.vici_path}
        }}
        {self.ha}
    }}
    filelog {{
        test {{
            path = {self.directory}/charon.log
            default = 1
            chd = {4 if self.logs_keys else 1}
            time_format = %s
            time_add_ms = yes
            flush_line = yes
        }}
    }}
}}
"""


def gateway(directory: Path, *, pool: str = "leases") -> RealCharon:
    """Build a gateway that accepts every client.

    Args:
        pool: "leases", loaded by VICI, or "marks", of the plugin ha; both have the same addresses.
    """
    ha = f"""ha {{
            local = 127.0.0.2
            remote = 127.0.0.1
            monitor = no
            resync = yes
            fifo_interface = no
            segment_count = {SEGMENT_COUNT}
            pools {{
                marks = {POOL}
            }}
        }}"""
    return RealCharon(
        directory=directory,
        ike_port=500,
        ike_nat_port=4500,
        plugins="ha",
        ha=ha,
        loads=[
            _shared_key(),
            ("load-pool", {"leases": {"addrs": POOL}}),
            (
                "load-conn",
                {
                    "rw": {
                        "local_addrs": [GATEWAY_ADDRESS],
                        "pools": [pool],
                        "proposals": _IKE_PROPOSALS,
                        "encap": "yes",
                        "local": {"auth": "psk", "id": "gw.example.org"},
                        "remote": {"auth": "psk"},
                        "children": {"net": {"local_ts": [INNER_NETWORK], "esp_proposals": _ESP_PROPOSALS}},
                    }
                },
            ),
        ],
    )


def client(directory: Path) -> RealCharon:
    """Build a client host, with a connection named by its number for each client."""
    return RealCharon(directory=directory, ike_port=1500, ike_nat_port=1501, loads=[_shared_key()])


def move_client() -> None:
    """Take the client's address away, so that it goes on from another one of the namespace's."""
    subprocess.run(f"ip address delete {CLIENT_ADDRESS}/32 dev lo".split(), check=True)


def address_in(segment: int) -> str:
    """Return an address for a client that charon has in this HA segment."""
    candidates = (IPv4Address("10.255.2.0") + number for number in range(256))
    return next(str(each) for each in candidates if segment_of(each, segment_count=SEGMENT_COUNT) == segment)


async def first_message(host: RealCharon) -> bytes:
    """Have a client connect to nobody, and return what it sends first."""
    with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as nobody:
        await nobody.bind((GATEWAY_ADDRESS, 0))
        _, port = nobody.getsockname()
        await connect(host, 99, {"remote_port": str(port)}, waits=False)
        message: bytes = await nobody.recv(65_535)
    await host.request("terminate", {"ike": "c99", "force": "yes", "timeout": "-1"})
    # To ports other than 500 with the non-ESP marker (RFC 3948 section 2.2).
    return message.removeprefix(bytes(4))


async def begin_to_connect(message: bytes, addresses: Sequence[str]) -> None:
    """Send a first message to the gateway from each of some addresses, as slow clients do."""
    commands = "".join(f"address add {address}/32 dev lo\n" for address in addresses)
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)  # noqa: ASYNC221 - short
    for number, address in enumerate(addresses, start=1):
        with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as newcomer:
            await newcomer.bind((address, 0))
            # With an SPI of its own.
            await newcomer.sendto(number.to_bytes(8, "big") + message[8:], (GATEWAY_ADDRESS, 500))


async def connect(
    host: RealCharon, number: int, settings: ViciArguments | None = None, *, waits: bool = True
) -> None:
    """Connect a client to the gateway.

    Args:
        settings: more of its connection.
        waits: until it is connected.
    """
    name = f"c{number}"
    connection: ViciArguments = {
        "local_addrs": [CLIENT_ADDRESS, "%any"],
        "remote_addrs": [GATEWAY_ADDRESS],
        "local_port": "1500",
        "remote_port": "500",
        "vips": ["0.0.0.0"],
        "proposals": _IKE_PROPOSALS,
        "encap": "yes",
        "local": {"auth": "psk", "id": f"{name}@example.org"},
        "remote": {"auth": "psk", "id": "gw.example.org"},
        "children": {name: {"remote_ts": [INNER_NETWORK], "esp_proposals": _ESP_PROPOSALS}},
        **(settings or {}),
    }
    await host.request("load-conn", {name: connection})
    await host.request("initiate", {"child": name, "ike": name, "timeout": "10000" if waits else "-1"})


async def eventually(condition: Callable[[], Awaitable[bool]]) -> None:
    """Wait until a condition comes to hold."""
    with trio.fail_after(10):
        while not await condition():  # noqa: ASYNC110 - charon sets no trio.Event
            await trio.sleep(0.02)


def _shared_key() -> tuple[str, ViciArguments]:
    return ("load-shared", {"type": "IKE", "data": "a key of tests only"})
