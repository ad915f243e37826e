"""Gateways exchange client networks, and guard them from the first move on."""

import errno
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.core.model.effects import HeardFromGateway, NoteClientNetworks, Report
from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import AnswerGateway
from gossipsa.daemon.features.guards.formats import encode_answer
from gossipsa.daemon.features.guards.network_guards import QUESTION_NUMBER, STATE_FILE, NetworkGuards
from gossipsa.errors import KernelError
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName, IpNetwork
from tests.daemon.recorders import make_client

CLIENT, STATE = make_client(1)
(ADDRESS,) = STATE.ike_sa.virtual_addresses
POOL = str(ip_network((ADDRESS, 20), strict=False))
OTHER_POOL = "172.20.0.0/16"


class Host:
    """One gateway's guards, and what they asked of the kernel."""

    def __init__(self, name: str, mesh: dict[str, Host], directory: Path, boot_id: str) -> None:
        self.name, self.mesh = GatewayName(name), mesh
        self.guarded: dict[str, set[str]] = {}
        self.refuses_version = 0
        self.pools = [POOL, OTHER_POOL]
        self.reports: list[Report] = []
        directory.mkdir(exist_ok=True)
        (directory / "boot_id").write_text(boot_id)
        kernel: Any = self
        self.guards = NetworkGuards(
            self.name,
            kernel,
            directory=directory,
            read_pools=self._read_pools,
            live_peers=lambda: list(mesh),
            tell=self._send,
            report=self.reports.append,
            boot_id_file=directory / "boot_id",
        )

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[IpNetwork], destinations: Sequence[IpNetwork]
    ) -> None:
        if version == self.refuses_version:
            raise KernelError("refused", errno=errno.EACCES)
        assert set(sources) == set(destinations)
        if version == 4:
            self.guarded[name] = set(map(str, destinations))

    def note(self, *, owner: str, state: Any = STATE) -> None:
        holder = GatewayInstance(GatewayName(owner), BootId(bytes(16)))
        self.guards.note(NoteClientNetworks(home=GatewayName("a"), owner=holder, state=state))

    async def _read_pools(self) -> list[IpNetwork]:
        return list(map(ip_network, self.pools))

    async def _send(self, event: Any) -> None:
        assert isinstance(event, SayToGateway)
        assert self.mesh[event.to].guards.hear(HeardFromGateway(sender=self.name, message=event.message))


@asynccontextmanager
async def running(directory: Path, names: str, *, boot_id: str = "1") -> AsyncIterator[list[Host]]:
    mesh: dict[str, Host] = {}
    async with trio.open_nursery() as nursery:
        for name in names:
            mesh[name] = Host(name, mesh, directory / name, boot_id)
            await nursery.start(mesh[name].guards.run)
        yield list(mesh.values())
        await settle()
        nursery.cancel_scope.cancel()


@pytest.fixture(autouse=True)
def _threads_take_no_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """The virtual clock would jump ahead of a real thread."""

    async def run_here(function: Any) -> Any:
        await trio.lowlevel.checkpoint()
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)


pytestmark = pytest.mark.usefixtures("autojump_clock")


async def settle() -> None:
    await trio.sleep(2)


async def test_pools_are_guarded_from_the_first_move_on_and_passed_on(tmp_path: Path) -> None:
    async with running(tmp_path, "abc") as (a, b, c):
        a.note(owner="a")
        b.note(owner="a")
        await settle()
        assert a.guarded == b.guarded == {}
        del a.mesh["a"]
        assert await b.guards.guard_arriving({CLIENT: STATE}) == {}
        assert b.guarded == {"a": {POOL, OTHER_POOL}}
        b.note(owner="b")
        c.note(owner="b")
        await settle()
        assert c.guarded == {}
        await c.guards.guard_arriving({CLIENT: STATE})
        assert c.guarded == b.guarded
    async with running(tmp_path, "c", boot_id="2") as (c,):
        assert c.guarded == b.guarded


@pytest.mark.parametrize("has_record", [True, False], ids=["no answer yet", "ticket"])
async def test_pool_is_assumed_if_the_home_gateway_told_nothing(tmp_path: Path, has_record: bool) -> None:
    async with running(tmp_path, "b") as (b,):
        if has_record:
            b.note(owner="a")
        await b.guards.guard_arriving({CLIENT: STATE})
        assert list(b.guarded.values()) == [{str(ip_network((ADDRESS, 24), strict=False))}]


async def test_own_networks_are_guarded_after_a_reboot_but_not_after_a_restart(tmp_path: Path) -> None:
    async with running(tmp_path, "a") as (a,):
        a.note(owner="a")
    async with running(tmp_path, "a") as (a,):
        assert a.guarded == {}
    async with running(tmp_path, "a", boot_id="2") as (a,):
        assert a.guarded == {"a": {POOL, OTHER_POOL}}


@pytest.mark.parametrize(("missing_s", "guarded"), [(130, {POOL}), (70, {POOL, OTHER_POOL})])
async def test_removed_pool_is_not_guarded_after_a_reboot(tmp_path, autojump_clock, missing_s, guarded):
    async with running(tmp_path, "a") as (a,):
        a.note(owner="a")
        await settle()
        a.pools = [POOL]
        await trio.sleep(missing_s)
    async with running(tmp_path, "a", boot_id="2") as (a,):
        assert a.guarded == {"a": guarded}


@pytest.mark.parametrize(("version", "refused"), [(4, [CLIENT]), (6, [])])
async def test_client_is_refused_if_its_address_family_cannot_be_guarded(
    tmp_path: Path, version: int, refused: list[bytes]
) -> None:
    async with running(tmp_path, "b") as (b,):
        b.refuses_version = version
        assert list(await b.guards.guard_arriving({CLIENT: STATE})) == refused
        assert [report.event for report in b.reports] == ["guard-refused"]
        b.refuses_version = 0
        assert await b.guards.guard_arriving({CLIENT: STATE}) == {}


@pytest.mark.parametrize(
    ("sender", "answer"),
    [
        ("a", b'{"error": "unknown topic"}'),
        ("a", b'{"home": "a", "networks": ["10.0.0.1/8"]}'),
        ("a", b'{"home": "a", "networks": ["\xff"]}'),
        ("a", b'{"other": ' + b"[" * 100_000),
        ("c", encode_answer(GatewayName("a"), [prefix_of(ip_network(OTHER_POOL))])),
    ],
    ids=["unknown topic", "invalid network", "invalid text", "deep nesting", "not asked"],
)
async def test_unusable_answers_and_state_are_ignored(tmp_path: Path, sender: str, answer: bytes) -> None:
    (tmp_path / "b").mkdir()
    (tmp_path / "b" / STATE_FILE).write_bytes(answer)
    async with running(tmp_path, "b") as (b,):
        b.note(owner="a")
        message = AnswerGateway(number=QUESTION_NUMBER, answer=answer)
        assert b.guards.hear(HeardFromGateway(sender=GatewayName(sender), message=message))
        await b.guards.guard_arriving({CLIENT: STATE})
        assert b.guarded == {"a": {str(ip_network((ADDRESS, 24), strict=False))}}


async def test_lessor_of_a_moved_client_is_known_after_a_restart_alone(tmp_path: Path) -> None:
    async with running(tmp_path, "ab") as (a, b):
        a.note(owner="a")
        b.note(owner="a")
        await settle()
        assert b.guards.lessor_of(STATE) is None
        await b.guards.guard_arriving({CLIENT: STATE})
        assert a.guards.lessor_of(STATE) is None
    async with running(tmp_path, "b") as (b,):
        assert b.guards.lessor_of(STATE) == "a"
