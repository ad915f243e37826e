"""When gossipsa runs an updown script. tests/system/test_arrivals.py compares the variables with charon's."""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
import pytest
import trio

from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.arrivals import updown_scripts
from gossipsa.daemon.features.arrivals.updown_calls import Script
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import IkeSpis
from tests.core.tickets.test_ticket import long_state, record

RECORD = record(msgspec.structs.replace(long_state(), children=long_state().children[:1]))
CHILD = RECORD.state.children[0]
IDENTITY = "$(exit 1); `exit 1` '\""


class Gateway:
    """Stands in for the core and for charon, with one client."""

    def __init__(self, command: str) -> None:
        self._command = command
        self._record: ClientRecord | None = None
        self.owned = OwnedClients(self, tell=None)
        send, self.reports = trio.open_memory_channel[Report](10)
        self.updown = updown_scripts.UpdownScripts(self.owned, self, report=send.send_nowait)

    def owned_record(self, _: object) -> ClientRecord | None:
        return self._record

    async def scripts(self) -> dict[tuple[str, str], Script]:
        return {(RECORD.state.ike_sa.connection, CHILD.name): Script(self._command)}

    async def established(self, wanted: Collection[IkeSpis]) -> dict[IkeSpis, object]:
        child = {"name": CHILD.name, "spi-in": f"{CHILD.inbound_spi:08x}"}
        return {spis: {"remote-id": IDENTITY, "child-sas": {"1": child}} for spis in wanted}

    def change(self, cause: OwnershipCause) -> None:
        before, self._record = self._record, None if self._record else RECORD
        self.owned.hear(
            OwnedClientChanged(client=RECORD.client, before=before, after=self._record, cause=cause)
        )

    async def next_run(self) -> str:
        report = await self.reports.receive()
        return f"{report.event} {report.detail}"


@asynccontextmanager
async def running(command: str) -> AsyncIterator[Gateway]:
    gateway = Gateway(command)
    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(gateway.updown.run)
            yield gateway
            nursery.cancel_scope.cancel()


async def test_an_identity_reaches_the_script_as_data(tmp_path: Path) -> None:
    async with running(f"printenv PLUTO_PEER_ID > {tmp_path}/id") as gateway:
        gateway.change(OwnershipCause.TAKEN_OVER)
        assert (await gateway.next_run()).startswith("updown-run up-")
    assert (tmp_path / "id").read_text() == f"{IDENTITY}\n"


@pytest.mark.parametrize(
    ("command", "cause", "runs_down"),
    [
        ("true", OwnershipCause.MOVED, True),
        ("true", OwnershipCause.DISCONNECTED, False),
        ("true _updown iptables", OwnershipCause.DISCONNECTED, True),
    ],
)
async def test_down_runs_unless_charon_has_done_its_job(
    command: str, cause: OwnershipCause, runs_down: bool
) -> None:
    async with running(command) as gateway:
        gateway.change(OwnershipCause.TAKEN_OVER)
        await gateway.next_run()
        gateway.change(cause)
        gateway.change(OwnershipCause.TAKEN_OVER)
        assert (await gateway.next_run()).startswith("updown-run down-" if runs_down else "updown-run up-")


async def test_a_client_that_leaves_before_its_up_gets_no_down() -> None:
    async with running("true") as gateway:
        for cause in (OwnershipCause.TAKEN_OVER, OwnershipCause.MOVED, OwnershipCause.TAKEN_OVER):
            gateway.change(cause)
        assert (await gateway.next_run()).startswith("updown-run up-")


async def test_listings_do_not_slow_down_while_they_find_clients(
    monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery, autojump_clock: object
) -> None:
    gateway = Gateway("true")
    records = {}
    for number in range(8):
        client = ClientId(bytes([number] * 16))
        spis = IkeSpis(initiator=bytes([number] * 8), responder=bytes(8))
        ike_sa = msgspec.structs.replace(RECORD.state.ike_sa, spis=spis)
        state = msgspec.structs.replace(RECORD.state, ike_sas=(ike_sa,))
        records[client] = msgspec.structs.replace(RECORD, client=client, state=state)
    asked_for: list[int] = []

    async def one_more(wanted: Collection[IkeSpis]) -> dict[IkeSpis, object]:
        asked_for.append(len(wanted))
        return await Gateway.established(gateway, list(wanted)[:1])

    monkeypatch.setattr(gateway, "established", one_more)
    monkeypatch.setattr(gateway, "owned_record", records.get)
    nursery.start_soon(gateway.updown.run)
    for client, after in records.items():
        gateway.owned.hear(
            OwnedClientChanged(client=client, before=None, after=after, cause=OwnershipCause.CONNECTED)
        )
    await trio.sleep(2)
    assert asked_for == [8, 7, 6, 5, 4, 3, 2, 1]


async def test_a_script_that_hangs_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(updown_scripts, "TIMEOUT_S", 0.1)
    async with running("sleep 600") as gateway:
        gateway.change(OwnershipCause.TAKEN_OVER)
        assert (await gateway.next_run()).endswith("`sleep 600`: timed out after 0.1 s")
