"""What the replication of connections costs: at the owner, and when entries are written in a takeover.

Each measurement runs in a network namespace of its own. The owner is a real daemon with two replicas. Its
SAs are in the in-memory kernel, so that no ESP is needed, but the connections and their entries are real.
"""

import json
import os
import runpy
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from unittest import mock

import trio
from rich.table import Table

from gossipsa.backends.netlink.framing import NETLINK_NETFILTER
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import GatewayProcess, comes_true, run_gateways
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.core.model.flows import Flow
from gossipsa.daemon.features.conntrack import flow_keeper
from gossipsa.daemon.features.conntrack.table import ConntrackTable
from gossipsa.identifiers import Endpoint
from tests.bench.takeover.measure import BenchError, _know_each_other, cpu_s
from tests.flow_samples import flow

RATE = 1_000
ENTRIES = 50_000
_CLIENTS = 100
_LOAD_S = 20
_OPEN_AT_ONCE = 400
"""Each connection stays open for 0.4 s, so that its start and its end are both replicated."""
_ROUNDS = 3
_IP_BIND_ADDRESS_NO_PORT = 24
"""Without it, the search for a free port limits the rate."""
_MODULE = "tests.bench.connections"
_SET_UP = """ip link set lo up
nft 'table ip t { chain c { type nat hook postrouting priority 100; ct state invalid; }; }'
exec "$@"
"""


def connections_table() -> Table:
    """Measure both figures. Needs root and nftables."""
    owner, written = _in_namespace("owner"), _in_namespace("write")
    table = Table("", "gossipsa", "compared with", "result", "goal", title="Replication of connections")
    table.add_row(
        f"{owner['rate']:,.0f} new TCP connections a second, CPU of the owner",
        f"{owner['busy']:.1%} of a core",
        f"{owner['idle']:.1%} when idle",
        f"{owner['busy'] - owner['idle']:.1%}",
        "at most 10%",
    )
    table.add_row(
        f"Writing {ENTRIES:,} entries with NAT",
        f"{written['gossipsa']:.2f} s",
        f"{written['plain']:.2f} s in a plain struct loop",
        f"{written['gossipsa'] / written['plain']:.2f} times",
        "at most 2 times",
    )
    return table


def _in_namespace(what: str) -> dict[str, float]:
    command = ["unshare", "--net", "sh", "-ec", _SET_UP, "sh", sys.executable, "-m", _MODULE, what]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise BenchError(
            f"the benchmark of connections, which needs root and nftables, failed: {done.stderr[-2000:]}"
        )
    figures: dict[str, float] = json.loads(done.stdout)
    return figures


async def _measure_owner() -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="gossipsa-bench-") as name:
        places = write_mesh(Path(name), count=3, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
        async with run_gateways(places, python=(sys.executable, "-m", _MODULE, "gateway")) as gateways:
            owner, outside = gateways[0], Endpoint(IPv4Address("127.0.0.1"), 9)
            clients = [
                invent_client(index=index, client=outside, gateway=owner.files.ike, draw=os.urandom)
                for index in range(_CLIENTS)
            ]
            if not await comes_true(partial(_know_each_other, gateways), 60):
                raise BenchError("the gateways do not see each other")
            await owner.offer(clients)
            sources = [str(state.ike_sa.virtual_addresses[0]) for _, state in clients]
            routes = "".join(f"route add local {source} dev lo\n" for source in sources)
            await trio.run_process(["ip", "-batch", "-"], stdin=routes.encode())
            await trio.to_thread.run_sync(_connect, sources, 1)
            with socket.socket(type=socket.SOCK_DGRAM) as probe:
                probe.bind((sources[0], 0))
                probe.sendto(b"", ("127.0.0.1", 9))
            if not await comes_true(partial(_is_replicated, owner, sources[0]), 30):
                raise BenchError("the replicas got no connections")
            idle = await _cpu_share(owner, partial(time.sleep, _LOAD_S / 2))
            began_s = time.monotonic()
            busy = await _cpu_share(owner, partial(_connect, sources, _LOAD_S))
            return {"idle": idle, "busy": busy, "rate": RATE * _LOAD_S / (time.monotonic() - began_s)}


async def _is_replicated(owner: GatewayProcess, client: str) -> bool:
    explain = ["-m", "gossipsa", "explain", "--json", "--config", str(owner.files.configuration), client]
    done = await trio.run_process([sys.executable, *explain], capture_stdout=True)
    (found,) = json.loads(done.stdout)["clients"]
    return [each["count"] > 0 for each in found["connections"].values()] == [True] * 3


async def _cpu_share(gateway: GatewayProcess, work: partial[None]) -> float:
    began_s, used_s = time.monotonic(), cpu_s(gateway.pid)
    await trio.to_thread.run_sync(work)
    return (cpu_s(gateway.pid) - used_s) / (time.monotonic() - began_s)


def _connect(sources: Sequence[str], seconds: int) -> None:
    """Open and close `RATE` connections a second, from each of the addresses in turn."""
    opened: deque[tuple[socket.socket, socket.socket]] = deque()
    began_s = time.monotonic()
    with socket.create_server(("127.0.0.1", 0)) as server:
        for number in range(RATE * seconds):
            # Even a sleep of 0 s would give up the processor, and lower the rate on a busy machine.
            if (ahead_s := began_s + number / RATE - time.monotonic()) > 0:
                time.sleep(ahead_s)
            client = socket.socket()
            client.setsockopt(socket.IPPROTO_IP, _IP_BIND_ADDRESS_NO_PORT, 1)
            client.bind((sources[number % len(sources)], 0))
            client.connect(server.getsockname())
            opened.append((client, server.accept()[0]))
            if len(opened) > _OPEN_AT_ONCE:
                for end in opened.popleft():
                    end.close()
    for ends in opened:
        for end in ends:
            end.close()


async def _measure_writing() -> dict[str, float]:
    flows = [
        flow(
            f"10.99.{n // 12_500}.{n // 50 % 250 + 1}",
            "198.51.100.1",
            40_000 + n % 50,
            snat=("192.0.2.1", 1_024 + n),
        )
        for n in range(ENTRIES)
    ]
    best = {"gossipsa": float("inf"), "plain": float("inf")}
    with closing(ConntrackTable()) as table:
        for way in [*best] * _ROUNDS:
            began_s = time.process_time()
            if way == "plain":
                _write_plainly(flows)
            else:
                # A takeover writes client by client.
                for start in range(0, ENTRIES, 50):
                    await table.write(flows[start : start + 50])
            best[way] = min(best[way], time.process_time() - began_s)
            if set(await table.listed()) != set(flows):
                raise BenchError(f"the kernel does not have the entries after writing them ({way})")
            await table.delete(flows)
    return best


def _write_plainly(flows: Sequence[Flow]) -> None:
    """One `struct.pack` for each entry, 200 requests in a datagram, and no handling of errors."""
    ends = "HHHHHH4sHH4sHHHHB3xHH2s2xHH2s2x"
    layout = struct.Struct(f"=IHHIIB3x{ends}{ends}HHHH4sHHHH2s2xHH4sHH4sHH4sHHHHHHB3xHH2s2xHH2s2x")
    nest, status, timeout, mark = 0x8000, (14).to_bytes(4), (432_000).to_bytes(4), bytes(4)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as link:
        for start in range(0, len(flows), 200):
            requests = []
            for each in flows[start : start + 200]:
                forth, back = each.original, each.reply
                source, target, port, target_port = forth[1:5], forth[5:9], forth[9:11], forth[11:]
                # fmt: off
                requests.append(layout.pack(
                    layout.size, 0x100, 0x601, 0, 0, socket.AF_INET,
                    52, nest | 1, 20, nest | 1, 8, 1, source, 8, 2, target,
                    28, nest | 2, 5, 1, 6, 6, 2, port, 6, 3, target_port,
                    52, nest | 2, 20, nest | 1, 8, 1, target, 8, 2, source,
                    28, nest | 2, 5, 1, 6, 6, 2, target_port, 6, 3, port,
                    24, nest | 6, 8, 1, back[5:9], 12, nest | 3, 6, 1, back[11:],
                    8, 3, status, 8, 7, timeout, 8, 8, mark,
                    32, nest | 4, 28, nest | 1, 5, 1, each.tcp_state, 6, 4, b"\n\n", 6, 5, b"\n\n",
                ))
                # fmt: on
            link.send(b"".join(requests))


def _run_gateway() -> None:
    """Run a daemon that follows the kernel's connections although its SAs are in memory."""
    _, _, _, module, *arguments = sys.argv
    sys.argv = [module, *arguments]
    with mock.patch.object(flow_keeper, "replicates_connections", return_value=True):
        runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    if sys.argv[1] == "gateway":
        _run_gateway()
    else:
        print(json.dumps(trio.run(_measure_owner if sys.argv[1] == "owner" else _measure_writing)))
