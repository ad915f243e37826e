"""Gateways in network namespaces: one has no IPv4, one no IPv6, and its address changes under its daemon."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import write_mesh
from gossipsa.identifiers import IpAddress
from tests.daemon.test_three_gateways import until
from tests.releases.gateway_process import ROOT, WITHIN_S, Gateway

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.skipif(shutil.which("ip") is None, reason="needs ip"),
]
BOTH, ONLY_IPV4, ONLY_IPV6 = range(3)


class _Addresses:
    def gateway(self, index: int) -> IpAddress:
        if index == ONLY_IPV6:
            return IPv6Address(f"fd77::{index + 1}")
        return IPv4Address(f"10.77.0.{index + 1}")


def _ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


@pytest.fixture
def hosts() -> Iterator[list[str]]:
    """Namespaces joined by a bridge, which is in one of its own."""
    switch, *names = (f"gossipsa-test-{os.getpid()}-{part}" for part in ("switch", 0, 1, 2))
    try:
        for name in (switch, *names):
            _ip(f"netns add {name}")
            _ip(f"-n {name} link set lo up")
        _ip(f"-n {switch} link add bridge up type bridge")
        for index, name in enumerate(names):
            _ip(f"link add wan netns {name} type veth peer name port{index} netns {switch}")
            _ip(f"-n {switch} link set port{index} master bridge up")
            _ip(f"-n {name} link set wan up")
            if index != ONLY_IPV4:
                _ip(f"-n {name} address add fd77::{index + 1}/64 dev wan nodad")
            if index != ONLY_IPV6:
                _ip(f"-n {name} address add 10.77.0.{index + 1}/24 dev wan")
        yield names
    finally:
        for name in (switch, *names):
            subprocess.run(["ip", "netns", "delete", name], check=False, capture_output=True)


@pytest.fixture
def gateways(hosts: list[str], tmp_path: Path) -> Iterator[list[Gateway]]:
    """Each listens on all addresses, and advertises one."""
    files = write_mesh(tmp_path, count=len(hosts), addresses=_Addresses(), draw=os.urandom)
    for each in files:
        text = re.sub(
            r'listen = "(.*:(\d+))"', r'listen = "[::]:\2"\nadvertise = "\1"', each.configuration.read_text()
        )
        each.configuration.write_text(text)
    found = [
        Gateway(each, within=("ip", "netns", "exec", host)) for each, host in zip(files, hosts, strict=True)
    ]
    yield found
    for gateway in found:
        gateway.kill()


async def test_gateways_without_a_common_family_stay_alive_when_one_moves(
    gateways: list[Gateway], hosts: list[str]
) -> None:
    for gateway in gateways:
        await gateway.start(ROOT)
    for gateway in gateways:
        await until(partial(gateway.sees, 2), within_s=WITHIN_S)

    _ip(f"-n {hosts[ONLY_IPV4]} address delete 10.77.0.{ONLY_IPV4 + 1}/24 dev wan")
    _ip(f"-n {hosts[ONLY_IPV4]} address add 10.77.0.99/24 dev wan")

    async def is_known_there() -> bool:
        members = (await gateways[0].ask({"op": "status"}))["members"]
        return any(member["address"].startswith("10.77.0.99:") for member in members)

    await until(is_known_there, within_s=WITHIN_S)
    for gateway in gateways:
        await until(partial(gateway.sees, 2), within_s=WITHIN_S)
        assert "gateway-failed" not in {event for event, _ in gateway.events()}

    async def says_that_nothing_passes() -> bool:
        members = (await gateways[ONLY_IPV4].ask({"op": "status"}))["members"]
        return any(
            member["address"].startswith("[fd77::") and len(member["closed"]) == 3 for member in members
        )

    await until(says_that_nothing_passes, within_s=WITHIN_S)

    async def reaches_everybody_every_way() -> bool:
        members = (await gateways[BOTH].ask({"op": "status"}))["members"]
        return [member["closed"] for member in members] == [[], []]

    await until(reaches_everybody_every_way, within_s=WITHIN_S)
