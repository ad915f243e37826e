"""Daemons find out which clients nobody could take over, and say so while those live."""

import os
from ipaddress import IPv4Address

import msgspec
import pytest
import trio

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until

EVERYTHING = TrafficSelector(
    protocol=0,
    from_port=0,
    to_port=65535,
    start=IPv4Address("0.0.0.0"),
    end=IPv4Address("255.255.255.255"),
)
CHANGES = {
    IneligibleReason.TRANSPORT_MODE: {"mode": IpsecMode.TRANSPORT},
    IneligibleReason.SELECTORS: {"local_selectors": (EVERYTHING,), "remote_selectors": (EVERYTHING,)},
}


@pytest.fixture
def mesh_directory(tmp_path):
    return tmp_path


def test_what_is_said_of_clients_that_nobody_can_take_is_what_happens(mesh_directory):
    async def main():
        async with running_mesh(mesh_directory) as mesh:
            owner = mesh.hosts[0]
            offered = {}
            for index, (obstacle, changes) in enumerate(CHANGES.items(), start=CLIENTS):
                endpoint = Endpoint(IPv4Address("127.0.0.9"), 40_000 + index)
                client, state = invent_client(
                    index=index, client=endpoint, gateway=owner.files.ike, draw=os.urandom
                )
                children = tuple(msgspec.structs.replace(child, **changes) for child in state.children)
                await owner.offer(client, msgspec.structs.replace(state, children=children))
                offered[client.hex()] = obstacle

            async def is_said():
                return await owner.copies() == {"0": len(CHANGES), "2": CLIENTS}

            await until(is_said)
            status = await owner.ask({"op": "status"})
            assert status["immovable"] == dict.fromkeys(CHANGES, 1)
            assert status["short_since_s"] is None
            for client in status["clients"]:
                expected = offered.get(client["client"])
                assert client["movable"] == (expected is None)
                reasons = client["refusals"]
                assert set(reasons) == (
                    set() if expected is None else {host.files.name for host in mesh.hosts[1:]}
                )
                assert all(IneligibleReason.of(reason) is expected for reason in reasons.values())
            metrics = (await owner.ask({"op": "metrics"}))["text"]
            assert 'gossipsa_immovable_clients{reason="transport-mode"} 1\n' in metrics

            async def is_reported():
                await trio.lowlevel.checkpoint()
                return owner.events.getvalue().count("event=clients-immovable") == len(CHANGES)

            await until(is_reported)
            await mesh.cut_power(0)

            async def others_are_served():
                await trio.lowlevel.checkpoint()
                return mesh.moved_clients() == CLIENTS

            await until(others_are_served)

            async def is_told_by_both():
                await trio.lowlevel.checkpoint()
                return all("event=clients-left-behind" in host.events.getvalue() for host in mesh.hosts[1:])

            await until(is_told_by_both)
            for host in mesh.hosts[1:]:
                said = host.events.getvalue()
                assert said.count("event=clients-left-behind") == 1
                assert all(said.count(client) == 0 for client in offered), "nobody tries to take them"

    trio.run(main)
