"""examples/observer takes demo clients over from a killed gossipsa, and gossipsa takes them back."""

import os
import subprocess
import sys
from collections.abc import Sequence
from itertools import groupby
from pathlib import Path

import msgspec
import trio

from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.gateway_processes import comes_true, run_gateways
from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_new_mesh
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.lanes import SHARED_FIRST, lane_of

ROOT = Path(__file__).parents[2]
DEMO_CLIENTS = 6
"""One for each of the demo's ciphers, with and without ESN."""
WITHIN_S = 40.0


def observer_command(files: GatewayFiles, seed: GatewayFiles) -> list[str]:
    """Runs the observer in an interpreter that cannot import gossipsa."""
    code = "import sys; sys.modules['gossipsa'] = None; from examples.observer.__main__ import main; main()"
    command = [sys.executable, "-c", code, "--trust", str(files.configuration.with_name("trust"))]
    for kind in ("key", "identity"):
        command += [f"--{kind}", str(files.configuration.with_suffix(f".{kind}"))]
    return [*command, "--listen", str(files.mesh), "--ike", str(files.ike), str(seed.mesh)]


async def wait_for_traffic(clients: Sequence[Client], gateway: Endpoint) -> None:
    async def flows() -> bool:
        return all(sum(each.gateway == gateway for each in client.packets) >= 10 for client in clients)

    assert await comes_true(flows, WITHIN_S), [(str(client.gateway), client.refused) for client in clients]


async def test_clients_fail_over_to_the_observer_and_back(tmp_path: Path) -> None:
    addresses = LoopbackAddresses(os.urandom)
    first, second, foreign = write_new_mesh(tmp_path, count=3, addresses=addresses)
    # The second gateway answers claims at once, but starts its own takeovers late, so the observer is first.
    settings = second.configuration.read_text()
    second.configuration.write_text(settings.replace("[takeover]", "[takeover]\nike_probe_wait_ms = 2500"))
    with ClientSockets() as sockets, foreign.log.open("wb") as log:
        async with run_gateways([first, second]) as (owner, standby), trio.open_nursery() as nursery:
            observer = await trio.lowlevel.open_process(
                observer_command(foreign, first), cwd=ROOT, stdout=log, stderr=subprocess.STDOUT
            )
            try:
                states = []
                for index in range(DEMO_CLIENTS + 1):
                    endpoint = await sockets.open(addresses.client(index))
                    client, state = invent_client(
                        index=index, client=endpoint, gateway=first.ike, draw=os.urandom
                    )
                    if index == DEMO_CLIENTS:
                        ike_sa = msgspec.structs.replace(state.ike_sa, connection="sales")
                        state = msgspec.structs.replace(state, ike_sas=(ike_sa,))
                    states.append((client, state))
                clients = [Client(client=client, state=state) for client, state in states]
                *demo, refused = clients

                async def is_joined() -> bool:
                    views = [(await gateway.summary()).members for gateway in (owner, standby)]
                    return all([member.state for member in view] == ["alive"] * 2 for view in views)

                async def has_verdict() -> bool:
                    copies = (await owner.summary()).copies
                    return (copies.get("2"), copies.get("1")) == (DEMO_CLIENTS, 1)

                async def is_replicated_by_observer() -> bool:
                    listed = (await standby.ask("status"))["clients"]
                    return sum(each["owner"] == foreign.name for each in listed) == DEMO_CLIENTS

                assert await comes_true(is_joined, WITHIN_S), foreign.log.read_text()
                await owner.offer(states)
                nursery.start_soon(exchange_packets, clients, sockets.sockets, 0.05)
                await wait_for_traffic(clients, first.ike)
                assert await comes_true(has_verdict, WITHIN_S), (await owner.summary()).copies

                owner.kill()
                await wait_for_traffic(demo, foreign.ike)
                await wait_for_traffic([refused], second.ike)
                assert await comes_true(is_replicated_by_observer, WITHIN_S)

                observer.kill()
                await wait_for_traffic(demo, second.ike)
            finally:
                observer.kill()
                nursery.cancel_scope.cancel()

    for client in clients:
        by_gateway = groupby(client.packets, key=lambda packet: packet.gateway)
        turns = [(gateway, [each.sequence for each in packets]) for gateway, packets in by_gateway]
        path = [first, second] if client is refused else [first, foreign, second]
        assert [gateway for gateway, _ in turns] == [each.ike for each in path]
        numbers = [packet.sequence for packet in client.packets]
        assert numbers == sorted(set(numbers))
        assert len({packet.iv for packet in client.packets}) == len(numbers)
        assert not client.refused
        assert max(turns[0][1]) < SHARED_FIRST
        lanes = [{lane_of(number) for number in sent} for _, sent in turns]
        assert len(set().union(*lanes)) == len(path)
    shown = foreign.log.read_text()
    assert shown.count(f"taken over from {first.name}") == DEMO_CLIENTS
    assert f"client {refused.client.hex()[:8]} left to {second.name}" in shown
    assert "Traceback" not in shown
    assert "refused" not in [word for line in second.events.read_text().splitlines() for word in _event(line)]


def _event(line: str) -> list[str]:
    return msgspec.json.decode(line)["event"].split("-")
