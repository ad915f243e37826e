"""Seeds that are DNS names, and seeds that a reload changes."""

import dataclasses
import os
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from ipaddress import ip_address
from pathlib import Path

import msgspec
import pytest
import trio
from trio.testing import MockClock

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.config_files.seeds import SeedName
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import Input, SeedsChanged
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor.seed_checks import check_seed_names
from gossipsa.daemon.transport.seed_lookup import SeedLookupError, look_up_seed, system_resolver
from gossipsa.daemon.transport.seed_resolver import SeedResolver
from gossipsa.findings import Finding, NotChecked
from gossipsa.identifiers import Endpoint, IpAddress
from tests.daemon.loopback import unused_endpoint
from tests.daemon.process.test_process import Supervisor, change, events, reload, running, until

OWN = Endpoint(ip_address("192.0.2.1"), 7946)


class Dns:
    """A DNS zone that a test can change. A lookup of `slow` never returns."""

    def __init__(self, **records: str) -> None:
        self.records = records

    async def resolve(self, host: str) -> tuple[IpAddress, ...]:
        if host == "slow":
            await trio.sleep_forever()
        if host not in self.records:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return tuple(map(ip_address, self.records[host].split()))


class Daemon:
    """What the resolver sees of a daemon."""

    def __init__(self, configuration: Configuration, dns: Dns, *names: str) -> None:
        self.configuration = with_names(configuration, *names)
        self.has_peers = True
        self.seeds: list[str] = []
        self.reports: list[Report] = []
        self._reloaded = trio.Event()
        self.resolver = SeedResolver(
            lambda: self.configuration,
            reloaded=self._wait_for_reload,
            has_peers=lambda: self.has_peers,
            tell=self._tell,
            report=self.reports.append,
            resolve=dns.resolve,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.resolver.run)
            await trio.sleep(1)
            yield
            nursery.cancel_scope.cancel()

    def reload(self, *names: str) -> None:
        self.configuration = with_names(self.configuration, *names)
        self._reloaded.set()
        self._reloaded = trio.Event()

    async def _wait_for_reload(self) -> None:
        await self._reloaded.wait()

    async def _tell(self, event: Input) -> None:
        assert isinstance(event, SeedsChanged)
        self.seeds = [str(seed.address) for seed in event.resolved]


def with_names(configuration: Configuration, *names: str) -> Configuration:
    return dataclasses.replace(configuration, seed_names=tuple(SeedName(name, 7946) for name in names))


@pytest.fixture
def configuration(tmp_path: Path) -> Configuration:
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    loaded = load_configuration(files.configuration)
    gateway = msgspec.structs.replace(loaded.gateway, mesh_endpoint=OWN, seeds=())
    return dataclasses.replace(loaded, gateway=gateway, listen=OWN)


async def test_every_record_is_used_and_changes_are_followed(
    configuration: Configuration, autojump_clock: MockClock
) -> None:
    dns = Dns(vpn="192.0.2.3 192.0.2.1 192.0.2.2 2001:db8::2", own="127.0.1.1")
    daemon = Daemon(configuration, dns, "slow", "vpn", "own")
    async with daemon.running():
        assert daemon.seeds == ["192.0.2.2", "192.0.2.3"]
        described = "slow:7946 (not resolved), vpn:7946 (192.0.2.2:7946, 192.0.2.3:7946)"
        assert daemon.resolver.describe() == described
        daemon.reports.clear()
        dns.records["vpn"] = "192.0.2.1 192.0.2.2 192.0.2.3"
        await trio.sleep(60)
        assert daemon.reports == []

        dns.records["vpn"] = "192.0.2.4"
        await trio.sleep(50)
        assert daemon.seeds == ["192.0.2.2", "192.0.2.3"]
        await trio.sleep(10)
        assert daemon.seeds == ["192.0.2.4"]
        assert daemon.reports == [Report(event="seed-resolved", detail="vpn: 192.0.2.4:7946")]

        daemon.has_peers = False
        dns.records["vpn"] = "192.0.2.5"
        await trio.sleep(5)
        assert daemon.seeds == ["192.0.2.5"]


async def test_failure_is_reported_once_and_keeps_the_last_addresses(
    configuration: Configuration, autojump_clock: MockClock
) -> None:
    dns = Dns(vpn="192.0.2.2")
    daemon = Daemon(configuration, dns, "vpn")
    async with daemon.running():
        dns.records.clear()
        await trio.sleep(610)
        assert daemon.seeds == ["192.0.2.2"]
        dns.records["vpn"] = "192.0.2.2"
        await trio.sleep(5)
    assert [each.event for each in daemon.reports] == ["seed-resolved", "seed-lookup-failed", "seed-resolved"]
    assert daemon.reports[1].detail == "cannot resolve the seed vpn: Name or service not known"


async def test_reload_adds_and_removes_names(configuration: Configuration, autojump_clock: MockClock) -> None:
    daemon = Daemon(configuration, Dns(a="192.0.2.2", b="192.0.2.3"), "a")
    async with daemon.running():
        for names, seeds in (("ab", ["192.0.2.2", "192.0.2.3"]), ("b", ["192.0.2.3"]), ("", [])):
            daemon.reload(*names)
            await trio.sleep(1)
            assert daemon.seeds == seeds
        await trio.sleep(100)
    assert (len(daemon.reports), daemon.resolver.describe()) == (2, "")


@pytest.mark.parametrize(
    ("listen", "versions"), [("0.0.0.0", [4]), ("192.0.2.1", [4]), ("2001:db8::1", [6]), ("::", [4, 6])]
)
async def test_only_reachable_families_are_used(listen: str, versions: list[int]) -> None:
    dns = Dns(vpn="2001:db8::2 192.0.2.2", blocked="0.0.0.0 ::")
    found = await look_up_seed(SeedName("vpn", 1), listen=ip_address(listen), resolve=dns.resolve)
    assert [seed.address.version for seed in found] == versions
    with pytest.raises(SeedLookupError, match=r"it resolves to 0\.0\.0\.0, ::"):
        await look_up_seed(SeedName("blocked", 1), listen=ip_address(listen), resolve=dns.resolve)


async def test_doctor_warns_of_a_failed_lookup_and_does_not_wait_for_a_slow_one(
    configuration: Configuration, autojump_clock: MockClock
) -> None:
    names = with_names(configuration, "slow", "vpn", "typo")
    failed, slow = await check_seed_names(names, Dns(vpn="192.0.2.2").resolve)
    assert isinstance(failed, Finding)
    assert (failed.severity, "typo" in failed.cause) == ("warning", True)
    assert isinstance(slow, NotChecked)
    assert "lookup of slow in" in slow.reason


async def test_system_resolver_reads_the_hosts_file() -> None:
    assert ip_address("127.0.0.1") in await system_resolver()("localhost")


@pytest.mark.parametrize("seed", ["name at start", "name by reload", "address by reload"])
def test_daemons_find_each_other(tmp_path: Path, seed: str) -> None:
    first, second = write_mesh(tmp_path, count=2, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    for files in (first, second):
        change(files, f'seeds = ["{first.mesh}", "{second.mesh}"]', "seeds = []")
    listen = unused_endpoint()
    change(first, str(first.mesh), str(listen))
    seeds = f'seeds = ["localhost:{listen.port}"]' if "name" in seed else f'seeds = ["{listen}"]'
    if "start" in seed:
        change(second, "seeds = []", seeds)
    supervisor = Supervisor(tmp_path / "second")
    with running(first, Supervisor(tmp_path / "first")), running(second, supervisor) as daemon:
        if "reload" in seed:
            change(second, "seeds = []", seeds)
            reload(daemon, supervisor)
            until(lambda: "event=reloaded detail=mesh.seeds" in second.log.read_text())
        until(lambda: all("gateway-alive" in events(files.events) for files in (first, second)))
    assert ("seed-resolved" in events(second.events)) == ("name" in seed)
    assert "restart-needed" not in events(second.events)
