"""What an operator asks at any gateway is answered for the whole mesh, by the commands that he types."""

import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from gossipsa.cli import main
from gossipsa.cli.demo.client import Client
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.traffic import ClientSockets, exchange_packets
from gossipsa.daemon.admin.admin_client import DaemonRefusedError
from tests.daemon.test_three_gateways import Host, _power_up, until

CLIENTS = 3


@asynccontextmanager
async def four_gateways(directory: Path) -> AsyncIterator[list[Host]]:
    """Clients of the first one; with two copies each there is always a gateway that knows nothing of one."""
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(directory, count=4, addresses=addresses, draw=os.urandom)
    with ClientSockets() as sockets:
        async with trio.open_nursery() as nursery:
            hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
            for host in hosts:
                await host.start()

            async def all_see_each_other() -> bool:
                return all([list((await host.members()).values()) == ["alive"] * 3 for host in hosts])

            await until(all_see_each_other)
            clients = []
            for index in range(CLIENTS):
                endpoint = await sockets.open(addresses.client(index))
                client, state = invent_client(
                    index=index, client=endpoint, gateway=files[0].ike, draw=os.urandom
                )
                await hosts[0].offer(client, state)
                clients.append(Client(client=client, state=state))

            async def all_are_copied() -> bool:
                # A replica acknowledges a copy before it has checked it.
                status = await hosts[0].ask({"op": "status"})
                return status["copies"] == {"2": CLIENTS} and all(it["movable"] for it in status["clients"])

            await until(all_are_copied)
            nursery.start_soon(exchange_packets, clients, sockets.sockets, 0.2)
            yield hosts
            nursery.cancel_scope.cancel()


async def test_every_gateway_answers_for_the_mesh(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async def typed(host: Host, *arguments: str, status: int = 0) -> str:
        command = [*arguments, "--config", str(host.files.configuration)]
        assert await trio.to_thread.run_sync(main, command) == status
        return capsys.readouterr().out

    async with four_gateways(tmp_path) as hosts:
        owner = hosts[0].files.name
        # One of them has no copy.
        found = [json.loads(await typed(host, "explain", "client-0001", "--json")) for host in hosts]
        assert {len(each["clients"]) for each in found} == {1}
        for (client,) in (each["clients"] for each in found):
            assert (client["owner"], client["roles"][owner]) == (owner, "owner")
            assert client["taker"] in {copy["gateway"] for copy in client["copies"] if copy["usable"]}
        assert [event["event"] for event in found[0]["clients"][0]["history"]] == ["client-connected"]
        said = await typed(hosts[3], "explain", "10.77.0.2")
        assert f"client-0001.demo is served by {owner} since" in said
        assert "would take over" in said
        assert await typed(hosts[3], "explain", "client-0009", status=1) == ""

        rehearsed = json.loads(await typed(hosts[3], "rehearse", owner, "--json"))
        assert (rehearsed["by"], sum(rehearsed["carried"].values()), rehearsed["left"]) == (
            owner,
            CLIENTS,
            {},
        )

        members = json.loads(await typed(hosts[1], "members", "--json"))["members"]
        assert {member["name"]: member["clients"] for member in members} == {
            host.files.name: CLIENTS if host is hosts[0] else 0 for host in hosts
        }
        assert len({member["address"] for member in members}) == len(hosts)

        # One that never answers a call.
        mute, state = invent_client(
            index=CLIENTS, client=hosts[3].files.ike, gateway=hosts[0].files.ike, draw=os.urandom
        )
        await hosts[0].offer(mute, state)

        async def has_its_copies() -> bool:
            return await hosts[0].copies() == {"2": CLIENTS + 1}

        await until(has_its_copies)
        await hosts[0].kill()

        async def is_seen_dead() -> bool:
            return all([(await host.members())[owner] == "failed" for host in hosts[1:]])

        await until(is_seen_dead)

        async def only_the_mute_one_is_left() -> bool:
            answers = (await hosts[3].ask({"op": "unserved"}))["answers"].values()
            left = sum(sum(reasons.values()) for each in answers for reasons in each["counts"].values())
            named = {client["client"] for each in answers for client in each["clients"]}
            return (left, named) == (1, {mute.hex()})

        await until(only_the_mute_one_is_left)

        async def all_others_are_on_record_as_served() -> bool:
            told = (await hosts[3].ask({"op": "takeovers"}))["answers"].values()
            courses = [
                course for each in told for account in each["takeovers"] for course in account["clients"]
            ]
            return sum(served_s is not None for _, _, served_s, _ in courses) == CLIENTS

        await until(all_others_are_on_record_as_served)
        told = [json.loads(line) for line in (await typed(hosts[1], "events", "--json")).splitlines()]
        assert await typed(hosts[1], "rehearse", "nowhere", status=1) == ""
        verdicts = [event for event in told if event["event"] == "gateway-failed"]
        assert {event["own"] for event in verdicts} == {host.files.name for host in hosts[1:]}
        assert len({event["takeover"] for event in verdicts}) == 1, "one id, and nobody agreed on it"
        assert verdicts[0]["takeover"].startswith(f"{owner}-")


async def test_client_is_moved_there_and_back_by_its_gateway_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with four_gateways(tmp_path) as hosts:
        here, elsewhere = hosts[0], hosts[3]

        async def rehearse(host: Host) -> int:
            command = ["rehearse", "--for-real", "client-0001", "--config", str(host.files.configuration)]
            return await trio.to_thread.run_sync(main, command)

        assert await rehearse(elsewhere) == 1
        assert f"is served by {here.files.name}. Run this command on that gateway" in capsys.readouterr().err
        assert await rehearse(here) == 0
        assert "client-0001.demo moved back from " in capsys.readouterr().out
        roles = await here.roles()
        assert list(roles.values()).count("owner") == CLIENTS

        # Who never had a client cannot have it sent.
        request = {"op": "call-back", "client": next(iter(roles)), "about": here.files.name}
        with pytest.raises(DaemonRefusedError, match="refused to move the client back"):
            await elsewhere.ask(request)
