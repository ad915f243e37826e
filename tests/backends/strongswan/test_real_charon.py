"""The adapter beside a stock charon, with a stock charon as client."""

import signal
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path
from unittest import mock

import msgspec
import pytest
import trio
import trio.testing

from gossipsa.backends.ike_daemon import ActivateIkeSa, IkeDaemonEvent, ImportClient
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.ha.ha_codec import encode_in_each
from gossipsa.backends.strongswan.ha.receive_queue import ReceiveQueue
from gossipsa.backends.strongswan.importing.activation import Activator
from gossipsa.backends.strongswan.importing.import_plan import (
    import_stages,
    pausing_messages,
    remote_address_message,
    with_barrier,
)
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.importing.suitability import CharonCapabilities
from gossipsa.backends.strongswan.segments import borrowed_address
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ListedChild, ListedConnection
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import (
    CapabilitiesChanged,
    ClientChanged,
    ClientDeleted,
    IkeDaemonStarted,
    IkeDaemonStopped,
)
from gossipsa.errors import ClientNotHeldError, IkeDaemonUnavailableError
from gossipsa.identifiers import ClientId, Endpoint, IpNetwork
from gossipsa.ikev2.sa_keys import child_keys_of, ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from gossipsa.ipsec.transforms import EncryptionTransform
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.real_charon import SEGMENT_COUNT, RealCharon, connect, eventually, needs_charon

pytestmark = needs_charon

CHACHA20 = EncryptionTransform.CHACHA20_POLY1305
"""Charon has no plugin for it here."""


@dataclass
class Follower:
    """Reads an adapter's events; keeps the latest state of each client."""

    charon: Charon
    states: dict[ClientId, ClientState] = field(default_factory=dict)
    daemon_events: list[IkeDaemonEvent] = field(default_factory=list)
    means_changes: int = 0
    deletions: dict = field(default_factory=dict)
    last_deletion: ClientDeleted | None = None

    async def run(self) -> None:
        async for event in self.charon.events():
            match event:
                case ClientChanged(client=client, state=state):
                    self.states[client] = state
                case ClientDeleted(client=client):
                    self.states.pop(client, None)
                    self.deletions[client], self.last_deletion = event.how, event
                case CapabilitiesChanged():
                    self.means_changes += 1
                case _:
                    self.daemon_events.append(event)

    async def until(self, condition: Callable[[], bool]) -> None:
        async def holds() -> bool:
            return condition()

        await eventually(holds)

    async def only_client(self) -> tuple[ClientId, ClientState]:
        await self.until(lambda: len(self.states) == 1 and len(self.state.children) == 1)
        # charon reports the message ID after IKE_AUTH only after the CHILD_SA.
        await self.until(
            lambda: self.state.ike_sa.we_initiated or self.state.ike_sa.message_id_responder >= 2
        )
        # The virtual IP follows in a message of its own.
        await self.until(lambda: self.state.ike_sa.we_initiated or bool(self.state.ike_sa.virtual_addresses))
        return next(iter(self.states.items()))

    @property
    def state(self) -> ClientState:
        return next(iter(self.states.values()))


@pytest.fixture
def namespace() -> Iterator[None]:
    with real_charon.network_namespace():
        yield


@pytest.fixture
async def gateway(namespace: None, tmp_path: Path) -> AsyncIterator[RealCharon]:
    charon = real_charon.gateway(tmp_path / "gateway")
    try:
        yield charon
    finally:
        await charon.kill()


@pytest.fixture
async def client(namespace: None, tmp_path: Path) -> AsyncIterator[RealCharon]:
    charon = real_charon.client(tmp_path / "client")
    try:
        await charon.start()
        yield charon
    finally:
        await charon.kill()


@asynccontextmanager
async def following(charon: Charon) -> AsyncIterator[Follower]:
    follower = Follower(charon)
    async with trio.open_nursery() as nursery:
        await nursery.start(charon.run)
        nursery.start_soon(follower.run)
        yield follower
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def beside(
    gateway: RealCharon,
    *,
    inherited: socket.socket | None = None,
    connections_wait_ms: int = 2000,
    address_pools: tuple[IpNetwork, ...] = (),
) -> AsyncIterator[Follower]:
    """An adapter that has seen the gateway's charon."""
    settings = CharonSettings(
        vici_path=gateway.vici_path,
        segment_count=SEGMENT_COUNT,
        connections_wait_ns=connections_wait_ms * 10**6,
        address_pools=address_pools,
    )
    async with following(Charon.open(settings, inherited=inherited)) as follower:
        await follower.until(lambda: follower.daemon_events != [])
        yield follower


def held_socket() -> socket.socket:
    """The HA socket as a supervisor would hold it."""
    held = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    held.bind(("127.0.0.1", 4510))
    held.connect(("127.0.0.2", 4510))
    return held


def copies(state: ClientState, count: int) -> list[ImportClient]:
    """Clients that differ in SPIs and addresses only, and never existed."""
    made = []
    for number in range(count):
        spis = IkeSpis(initiator=number.to_bytes(8, "big"), responder=b"copied..")
        sa = msgspec.structs.replace(
            state.ike_sa,
            spis=spis,
            remote=Endpoint(address=IPv4Address("10.255.1.0") + number, port=4500),
        )
        child = msgspec.structs.replace(
            state.children[0],
            ike_spis=spis,
            inbound_spi=0xC8000000 + number,
            outbound_spi=0xC9000000 + number,
        )
        client = ClientId(number.to_bytes(16, "big"))
        made.append(ImportClient(client=client, state=ClientState(ike_sas=(sa,), children=(child,))))
    return made


async def sa_states(charon: RealCharon) -> dict[IkeSpis, str]:
    return {sa.spis: sa.state for sa in await charon.ike_sas()}


async def test_a_client_is_reported_from_connect_to_delete(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        (listed,) = await gateway.ike_sas()
        assert state.ike_sa.spis == listed.spis
        assert (state.ike_sa.local, state.ike_sa.remote) == (listed.local, listed.remote)
        assert state.ike_sa.connection == listed.connection
        assert [child.inbound_spi for child in state.children] == [listed.children[0].inbound_spi]
        await follower.until(lambda: follower.state.ike_sa.virtual_addresses == (IPv4Address("10.254.0.1"),))
        assert follower.daemon_events == [IkeDaemonStarted(resumed=False)]
        await client.request("terminate", {"ike": "c0"})
        await follower.until(lambda: not follower.states)


async def connect_and_rekey(client: RealCharon, follower: Follower) -> tuple[ClientId, ClientState]:
    """Return the client's ID, and its state from before the rekey of its IKE_SA."""
    await connect(client, 0)
    name, first = await follower.only_client()
    await client.rekey_ike_sa("c0")
    await follower.until(lambda: follower.state.ike_sa.spis != first.ike_sa.spis)
    return name, first


async def test_rekeys_by_both_sides_stay_one_client(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        name, first = await connect_and_rekey(client, follower)
        rekeyed = follower.states[name]
        assert [sa.spis for sa in rekeyed.ike_sas] == [first.ike_sa.spis, rekeyed.ike_sa.spis]

        await follower.charon.rekey_child(name, rekeyed.children[0])
        await follower.until(
            lambda: [child.ike_spis for child in follower.state.children] == [rekeyed.ike_sa.spis]
        )
        assert list(follower.states) == [name]
        assert len(follower.state.ike_sas) == 1
        assert follower.state.children[0].we_initiated
        assert follower.state.children[0].shared_secret is not None


async def test_a_client_that_moves_is_reported_at_its_new_address(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        real_charon.move_client()
        await follower.until(lambda: follower.state.ike_sa.remote != state.ike_sa.remote)
        (listed,) = await gateway.ike_sas()
        assert follower.state.ike_sa.remote == listed.remote
        assert follower.state.ike_sa.spis == state.ike_sa.spis


async def test_an_unknown_child_cannot_be_rekeyed(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        child = msgspec.structs.replace(state.children[0], inbound_spi=1)
        with pytest.raises(CharonRefusedError, match="00000001"):
            await follower.charon.rekey_child(name, child)


@pytest.mark.parametrize("with_decoy_keys", [False, True])
async def test_a_killed_charon_takes_its_clients_back_and_they_rekey(
    gateway: RealCharon, client: RealCharon, *, with_decoy_keys: bool
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        # Two generations: the CHILD_SA hangs on the SK_d of an IKE_SA that is gone.
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: len(follower.state.ike_sas) == 2)
        await follower.until(lambda: follower.state.ike_sa.virtual_addresses != ())

        async def has_rekeyed() -> bool:
            return [each.spis for each in await client.ike_sas()] == [follower.state.ike_sa.spis]

        # charon reports the new IKE_SA before it responds to the client.
        await eventually(has_rekeyed)
        await gateway.kill()
        await follower.until(lambda: isinstance(follower.daemon_events[-1], IkeDaemonStopped))
        state = follower.states[name]
        await gateway.start()
        await follower.until(lambda: follower.daemon_events[-1] == IkeDaemonStarted(resumed=False))

        imported = ImportClient(client=name, state=state, with_decoy_keys=with_decoy_keys)
        assert await follower.charon.import_clients([imported]) == (None,)
        assert follower.charon._table.state(name) == state
        (listed,) = await gateway.ike_sas()
        assert listed.state == "PASSIVE"
        assert [child.inbound_spi for child in listed.children] == [state.children[0].inbound_spi]

        activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
        assert await follower.charon.activate_clients([activation]) == (None,)
        (listed,) = await gateway.ike_sas()
        assert (listed.state, listed.remote) == ("ESTABLISHED", state.ike_sa.remote)

        # The client noticed nothing, and both sides have the same keys.
        await client.request("rekey", {"child": "c0"})
        await follower.until(
            lambda: [child.ike_spis for child in follower.state.children] == [state.ike_sa.spis]
        )
        await follower.charon.rekey_child(name, follower.state.children[0])
        before = follower.state.children
        await follower.until(lambda: len(follower.state.children) == 1 and follower.state.children != before)
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: follower.state.ike_sa.spis != state.ike_sa.spis)
        assert list(follower.states) == [name]

        # A message ID for the old IKE_SA must not reach the new one, or the client would ignore this rekey.
        outdated = ActivateIkeSa(client=name, message_id_initiator=9, ike_sa=state.ike_sa.spis)
        assert await follower.charon.activate_clients([outdated]) == (None,)
        before = follower.state.children
        await follower.charon.rekey_child(name, before[0])
        await follower.until(lambda: follower.state.children[-1] != before[-1])


async def test_a_client_that_is_ahead_of_its_record_is_heard_once_its_request_is_expected(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        # With MOBIKE it may tell of its addresses at any time, and be ahead by more than one.
        await connect(client, 0, {"mobike": "no"})
        name, state = await follower.only_client()
        next_id = state.ike_sa.message_id_responder
        await follower.charon.forget_clients([name])
        behind = msgspec.structs.replace(state.ike_sa, message_id_responder=next_id - 1)
        record = msgspec.structs.replace(state, ike_sas=(behind,))
        assert await follower.charon.import_clients([ImportClient(client=name, state=record)]) == (None,)
        activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
        assert await follower.charon.activate_clients([activation]) == (None,)

        await client.request("rekey", {"child": "c0"})

        async def is_ignored() -> bool:
            return f"received message ID {next_id}, expected {next_id - 1}, ignored" in gateway.log

        await eventually(is_ignored)
        expected = ExpectRequest(client=name, message_id=next_id)
        assert await follower.charon.expect_requests([expected]) == (None,)
        await follower.until(lambda: follower.state.children[-1] != state.children[-1])
        # What charon has taken since is not undone.
        after = follower.state.ike_sa.message_id_responder
        assert await follower.charon.expect_requests([expected]) == (None,)
        assert follower.state.ike_sa.message_id_responder >= after > next_id
        await client.request("rekey", {"child": "c0"})
        await follower.until(lambda: follower.state.ike_sa.message_id_responder > after)


async def test_a_client_whose_answer_was_lost_with_its_former_gateway_gets_one(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, {"mobike": "no"})
        name, state = await follower.only_client()
        next_id = state.ike_sa.message_id_responder
        await follower.charon.forget_clients([name])
        answered = msgspec.structs.replace(state.ike_sa, message_id_responder=next_id + 1)
        undelivered = msgspec.structs.replace(state.children[0], inbound_spi=0xC001, outbound_spi=0xC002)
        record = msgspec.structs.replace(state, ike_sas=(answered,), children=(*state.children, undelivered))
        assert await follower.charon.import_clients([ImportClient(client=name, state=record)]) == (None,)
        activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
        assert await follower.charon.activate_clients([activation]) == (None,)

        await client.request("rekey", {"child": "c0"})

        async def is_ignored() -> bool:
            return f"received message ID {next_id}, expected {next_id + 1}, ignored" in gateway.log

        await eventually(is_ignored)
        expected = ExpectRequest(client=name, message_id=next_id, is_repeated=True, undelivered_spi=0xC001)
        await follower.charon.expect_requests([ExpectRequest(client=name, message_id=next_id)])
        assert follower.charon.follower.table.state(name).ike_sa.message_id_responder == next_id + 1
        assert await follower.charon.expect_requests([expected]) == (None,)
        # Otherwise the core would set the ID back again, after charon has answered.
        assert follower.charon.follower.table.state(name).ike_sa.message_id_responder == next_id
        await follower.until(lambda: follower.state.children[-1] not in record.children)
        [listed] = await gateway.ike_sas()
        assert 0xC001 not in [each.inbound_spi for each in (*listed.children, *follower.state.children)]


async def test_generations_are_imported_even_if_charons_queue_cannot_be_seen(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        seen = {follower.state.ike_sa.spis}
        for _ in range(2):
            await client.rekey_ike_sa("c0")
            await follower.until(lambda: follower.state.ike_sa.spis not in seen)
            seen.add(follower.state.ike_sa.spis)
        state = follower.states[name]
        await follower.charon.forget_clients([name])
        nobody = Endpoint(address=IPv4Address("127.0.0.1"), port=1)
        follower.charon._follower.sender._queue = ReceiveQueue(local=nobody, remote=nobody)
        assert await follower.charon.import_clients([ImportClient(client=name, state=state)]) == (None,)
        activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
        assert await follower.charon.activate_clients([activation]) == (None,)
        await follower.charon.rekey_child(name, state.children[0])
        await follower.until(lambda: follower.state.children[-1].ike_spis == state.ike_sa.spis)


async def test_hundreds_of_clients_are_imported_without_loss(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        clients = copies(state, 300)
        assert await follower.charon.import_clients(clients) == (None,) * 300
        listed = {sa.spis: sa for sa in await gateway.ike_sas()}
        for each in clients:
            found = listed[each.state.ike_sa.spis]
            assert found.state == "PASSIVE"
            assert len(found.children) == 1
        # Charon's receive buffer was never too small for them: nothing had to be sent twice.
        assert gateway.log.count("installed HA CHILD_SA") == 300


async def test_only_the_clients_chosen_are_activated(gateway: RealCharon, client: RealCharon) -> None:
    """There are so many that none of charon's segments is without others."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        clients = copies(state, 200)
        await follower.charon.import_clients(clients)
        chosen = clients[10:20]
        for _ in range(2):
            activations = [ActivateIkeSa(client=each.client, message_id_initiator=7) for each in chosen]
            assert await follower.charon.activate_clients(activations) == (None,) * 10
        found = {sa.spis: sa for sa in await gateway.ike_sas()}
        assert found[state.ike_sa.spis].state == "ESTABLISHED"
        for each in clients:
            expected = "ESTABLISHED" if each in chosen else "PASSIVE"
            assert found[each.state.ike_sa.spis].state == expected
            assert found[each.state.ike_sa.spis].remote == each.state.ike_sa.remote


async def test_a_client_that_is_served_gets_a_message_id_and_no_segment_is_switched(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        activation = ActivateIkeSa(client=name, message_id_initiator=9)
        assert await follower.charon.activate_clients([activation]) == (None,)
        await follower.charon.rekey_child(name, state.children[0])
        # Its client does not answer: it has not heard the requests before.
        await follower.until(lambda: follower.state.ike_sa.message_id_initiator == 10)
        assert "remote node takes segment" not in gateway.log


async def test_an_activation_below_the_imported_message_id_is_reported(
    gateway: RealCharon, client: RealCharon
) -> None:
    """The core uses the IDs below the reported one, and charon would delete the IKE_SA on the response."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        await follower.charon.forget_clients([name])
        reserved = state.with_message_ids(initiator=4, responder=state.ike_sa.message_id_responder)
        assert await follower.charon.import_clients([ImportClient(client=name, state=reserved)]) == (None,)
        await follower.charon.activate_clients([ActivateIkeSa(client=name, message_id_initiator=1)])
        await client.request("rekey", {"child": "c0"})
        await follower.until(lambda: follower.state.children[-1] != state.children[-1])
        assert follower.state.ike_sa.message_id_initiator == 1


async def test_both_kinds_of_sas_are_rekeyed_and_listed_once(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, before = await follower.only_client()
        with mock.patch.object(
            CharonListing, "ike_sas", autospec=True, side_effect=CharonListing.ike_sas
        ) as asked:
            await follower.charon.rekey_child(name, before.children[0])
            await follower.charon.rekey_ike_sa(name)
            assert asked.call_count == 1
        await follower.until(lambda: follower.state.ike_sa.spis != before.ike_sa.spis)


async def test_child_sa_that_charon_has_not_told_of_is_rekeyed(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        (unknown,) = state.children
        follower.charon._table.adopt(name, msgspec.structs.replace(state, children=()))
        await follower.charon.rekey_unknown_children(name)
        await follower.until(lambda: any(each != unknown for each in follower.state.children))


async def test_client_that_was_put_in_anew_is_rekeyed(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        (copy,) = imported = copies(state, 1)
        assert await follower.charon.import_clients(imported) == (None,)
        # Charon's numbers of both clients are known from here on.
        await follower.charon.rekey_child(name, state.children[0])
        assert await follower.charon.forget_clients([copy.client]) == (None,)
        assert await follower.charon.import_clients(imported) == (None,)
        await follower.charon.rekey_child(copy.client, copy.state.children[0])
        await follower.charon.rekey_ike_sa(copy.client)


async def test_who_connects_while_others_are_activated_is_left_alone(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        imported = copies(state, 60)
        assert await follower.charon.import_clients(imported) == (None,) * 60

        # Somebody connects in every segment but one.
        addresses = [
            real_charon.address_in(segment) for segment in range(1, SEGMENT_COUNT + 1) if segment != 5
        ]
        await real_charon.begin_to_connect(await real_charon.first_message(client), addresses)

        async def all_are_connecting() -> bool:
            return list((await sa_states(gateway)).values()).count("CONNECTING") == len(addresses)

        await eventually(all_are_connecting)
        activations = [ActivateIkeSa(client=each.client, message_id_initiator=7) for each in imported]
        assert await follower.charon.activate_clients(activations) == (None,) * 60
        assert await all_are_connecting()
        assert list((await sa_states(gateway)).values()).count("ESTABLISHED") == 61


async def test_importing_twice_leaves_each_client_once(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        clients = copies(state, 3)
        for _ in range(2):
            assert await follower.charon.import_clients(clients) == (None,) * 3
        listed = await gateway.ike_sas()
        assert len(listed) == 4
        assert all(len(sa.children) == 1 for sa in listed)


async def test_forgotten_clients_are_gone_without_a_word(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        assert await follower.charon.forget_clients([name]) == (None,)

        async def is_empty() -> bool:
            return await gateway.ike_sas() == []

        await eventually(is_empty)
        assert [sa.state for sa in await client.ike_sas()] == ["ESTABLISHED"]
        assert list(follower.states) == [name]


async def test_clients_of_a_dead_charon_are_held_by_nobody(gateway: RealCharon, client: RealCharon) -> None:
    """So that they can be moved: nobody has to wait for a charon that stays away."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        await gateway.kill()
        await follower.until(lambda: isinstance(follower.daemon_events[-1], IkeDaemonStopped))
        (answer,) = await follower.charon.forget_clients([name])
        assert isinstance(answer, ClientNotHeldError)
        await gateway.start()
        await follower.until(lambda: follower.daemon_events[-1] == IkeDaemonStarted(resumed=False))
        (answer,) = await follower.charon.forget_clients([name])
        assert isinstance(answer, ClientNotHeldError)


async def test_one_client_that_cannot_be_imported_does_not_stop_the_others(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway, connections_wait_ms=0) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        good, unconfigured, childless, unsupported = copies(state, 4)

        def with_sa(each: ImportClient, **changes: object) -> ImportClient:
            sa = msgspec.structs.replace(each.state.ike_sa, **changes)
            return ImportClient(client=each.client, state=msgspec.structs.replace(each.state, ike_sas=(sa,)))

        child = msgspec.structs.replace(childless.state.children[0], name="nowhere")
        childless = ImportClient(
            client=childless.client, state=msgspec.structs.replace(childless.state, children=(child,))
        )
        answers = await follower.charon.import_clients(
            [
                with_sa(unconfigured, connection="nobody"),
                childless,
                with_sa(unsupported, encryption=CHACHA20, encryption_key_bits=256, integrity=None),
                good,
            ]
        )
        assert [None if answer is None else str(answer) for answer in answers] == [
            "no-connection: charon has no connection named 'nobody'; "
            "load it on the standby under the same name as on the owner",
            "no-child: connection 'rw' has no child named 'nowhere'; "
            "load it on the standby under the same name as on the owner",
            "other: charon has no plugin for CHACHA20_POLY1305, which the IKE_SA uses; "
            "load the same plugins on all gateways",
            None,
        ]
        assert all(isinstance(answer, CharonRefusedError | None) for answer in answers)


async def test_what_could_be_taken_over_follows_the_configuration(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        kept = copies(state, 1)
        assert await follower.charon.check_clients(kept) == (None,)
        assert follower.charon.local_addresses() == (IPv4Address(real_charon.GATEWAY_ADDRESS),)

        before = follower.means_changes
        await gateway.request("unload-conn", {"name": "rw"})
        await follower.until(lambda: follower.means_changes > before)
        (answer,) = await follower.charon.check_clients(kept)
        assert IneligibleReason.of(str(answer)) is IneligibleReason.NO_CONNECTION

        await gateway.kill()
        await follower.until(lambda: isinstance(follower.daemon_events[-1], IkeDaemonStopped))
        (answer,) = await follower.charon.check_clients(kept)
        assert isinstance(answer, CharonUnavailableError)
        assert isinstance(answer, IkeDaemonUnavailableError), "the reconciler would take it for a refusal"
        before = follower.means_changes
        await gateway.start()
        await follower.until(lambda: follower.means_changes > before)

        async def is_suitable() -> bool:
            return await follower.charon.check_clients(kept) == (None,)

        await eventually(is_suitable)


async def test_a_client_of_a_newly_loaded_connection_is_accepted(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        # The last periodic listing was made before the connection was loaded.
        session = follower.charon._follower.session
        await follower.until(lambda: session.connections is not None)
        session.connections = {"other": session.connections["rw"]}
        session.listed_s -= 3
        assert await follower.charon.check_clients(copies(state, 1)) == (None,)


async def test_an_interface_id_of_the_connection_keeps_a_client_where_it_is(
    gateway: RealCharon, client: RealCharon
) -> None:
    _, connections = gateway.loads[-1]
    connection = connections["rw"]
    assert isinstance(connection, dict)
    connection["if_id_in"] = "42"
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        await follower.until(lambda: any(state.uncarried for state in follower.states.values()))
        name, state = await follower.only_client()
        (answer,) = await follower.charon.check_clients([ImportClient(client=name, state=state)])
        assert "if_id" in str(answer)


async def test_a_client_with_a_ppk_can_be_moved_once_everything_was_rekeyed(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    for host in (gateway, client):
        await host.request("load-shared", {"type": "PPK", "data": "of tests only", "owners": ["ppk-1"]})
    async with beside(gateway) as follower:
        await connect(client, 0, {"ppk_id": "ppk-1", "ppk_required": "yes"})
        name, state = await follower.only_client()

        async def obstacle() -> IneligibleReason | None:
            kept = [ImportClient(client=name, state=follower.state)]
            (answer,) = await follower.charon.check_clients(kept)
            return None if answer is None else IneligibleReason.of(str(answer))

        assert await obstacle() is IneligibleReason.PPK
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: follower.state.ike_sa.spis != state.ike_sa.spis)
        # Its CHILD_SA has its keys from the first IKE_SA.
        assert await obstacle() is IneligibleReason.PPK
        await client.request("rekey", {"child": "c0"})
        await follower.until(lambda: len(follower.state.ike_sas) == 1)
        assert await obstacle() is None


async def test_keys_of_additional_key_exchanges_are_those_that_charon_has(
    gateway: RealCharon, client: RealCharon
) -> None:
    ike, esp = ["aes128-sha256-x25519-ke1_ecp256"], ["aes128gcm16-x25519-ke1_ecp256"]
    _, connections = gateway.loads[-1]
    connection = connections["rw"]
    assert isinstance(connection, dict)
    connection |= {
        "proposals": ike,
        "children": {"net": {"local_ts": [real_charon.INNER_NETWORK], "esp_proposals": esp}},
    }
    gateway.logs_keys = True
    for host in (gateway, client):
        await host.kill()
        host.plugins += " openssl"
        try:
            await host.start()
        except CharonRefusedError:
            pytest.skip("this charon has no additional key exchanges")
    async with beside(gateway) as follower:
        child = {"remote_ts": [real_charon.INNER_NETWORK], "esp_proposals": esp}
        await connect(client, 0, {"proposals": ike, "children": {"c0": child}})
        await follower.only_client()
        before = follower.state.ike_sa
        assert before.additional_key_exchanges == (19,)
        for _ in range(2):
            await client.rekey_ike_sa("c0")
            await follower.until(lambda former=before.spis: follower.state.ike_sa.spis != former)
            # Charon tells the SK_d that it had before with each rekey.
            assert follower.state.ike_sa.old_sk_d == ike_keys_of(before).sk_d
            before = follower.state.ike_sa
            assert before.additional_secrets is not None
        await client.request("rekey", {"child": "c0"})
        await follower.until(lambda: follower.state.children[-1].additional_secrets is not None)
        await follower.until(lambda: len(follower.state.children) == 1)
        keys = child_keys_of(follower.state.ike_sa, follower.state.children[0])
        for initiator, direction in (
            ("initiator", keys.initiator_to_responder),
            ("responder", keys.responder_to_initiator),
        ):
            assert gateway.last_logged_key(f"encryption {initiator} key") == direction.encryption_key

        # A charon that is given the client goes on with the same keys.
        ((name, state),) = follower.states.items()
        assert await follower.charon.forget_clients([name]) == (None,)
        assert await follower.charon.import_clients([ImportClient(client=name, state=state)]) == (None,)
        activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
        assert await follower.charon.activate_clients([activation]) == (None,)
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: follower.state.ike_sa.spis != state.ike_sa.spis)


async def test_child_sas_of_one_processor_keep_a_client_where_it_is(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        spis = state.ike_sa.spis
        # As strongSwan 6.0.2 and later tells it.
        child: ViciMessage = {"name": "net", "uniqueid": "9", "spi-in": "c0000009", "per-cpu-sas": "yes"}
        event: ViciMessage = {
            "rw": {
                "initiator-spi": spis.initiator.hex(),
                "responder-spi": spis.responder.hex(),
                "child-sas": {"net-9": child},
            }
        }
        await follower.charon._follower._take_vici("child-updown", {"up": "yes", **event})
        await follower.until(lambda: [part.inbound_spi for part in follower.state.uncarried] == [0xC0000009])
        await follower.charon._follower._take_vici("child-updown", event)
        await follower.until(lambda: follower.state.uncarried == ())
        assert follower.state.children == state.children


async def test_a_charon_that_hangs_counts_as_absent_until_it_answers(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        await connect(client, 1)
        await follower.until(lambda: len(follower.states) == 2)
        await follower.until(lambda: all(state.children for state in follower.states.values()))
        forgotten, kept = follower.states
        spis = follower.states[kept].ike_sa.spis
        newcomers = copies(follower.state, 2)
        assert gateway.process is not None

        gateway.freeze()
        with trio.fail_after(5):
            # Begun before anybody knows.
            answers = await follower.charon.import_clients(newcomers)
        assert all(isinstance(answer, CharonUnavailableError) for answer in answers)
        await follower.until(lambda: follower.daemon_events[-1] == IkeDaemonStopped(is_hung=True))
        (answer,) = await follower.charon.forget_clients([forgotten])
        assert isinstance(answer, ClientNotHeldError)

        gateway.process.send_signal(signal.SIGCONT)
        await follower.until(lambda: follower.daemon_events[-1] == IkeDaemonStarted(resumed=True))
        # Nothing that was given up meanwhile is left in it.
        assert list(await sa_states(gateway)) == [spis]


async def test_a_rekey_that_overtakes_a_deletion_leaves_no_ike_sa(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        gateway.freeze()
        await client.start_ike_rekey("c0")
        await follower.until(lambda: follower.daemon_events[-1] == IkeDaemonStopped(is_hung=True))
        await follower.charon.forget_clients([name])
        gateway.process.send_signal(signal.SIGCONT)

        async def is_empty() -> bool:
            return not await gateway.ike_sas()

        await eventually(is_empty)
        assert list(follower.states) == [name]


async def test_deletion_is_completed_after_its_caller_has_given_up(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        full = CharonUnavailableError("charon's HA receive buffer is full")
        with mock.patch.object(follower.charon._follower.sender, "send_now", side_effect=full):
            assert await follower.charon.forget_clients([name]) == (full,)

        async def is_deleted() -> bool:
            return not await sa_states(gateway)

        await eventually(is_deleted)


async def test_imports_of_an_earlier_instance_are_discarded(gateway: RealCharon, client: RealCharon) -> None:
    held = held_socket()
    await gateway.start()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        assert await follower.charon.import_clients(copies(state, 2)) == (None, None)

    async with beside(gateway, inherited=held) as follower:
        await follower.charon.discard_unknown_imports()
        assert list(await sa_states(gateway)) == [state.ike_sa.spis]


async def test_our_own_restart_finds_the_clients_again(gateway: RealCharon, client: RealCharon) -> None:
    held = held_socket()
    await gateway.start()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0)
        await connect(client, 1)
        await follower.until(lambda: len(follower.states) == 2)
        await follower.until(lambda: all(len(state.children) == 1 for state in follower.states.values()))
        recalled = [ImportClient(client=name, state=state) for name, state in follower.states.items()]

    # While nobody reads, one client rekeys and the other goes.
    await client.start_ike_rekey("c0")
    await client.request("terminate", {"ike": "c1"})
    gone = recalled[1]

    async def is_rekeyed() -> bool:
        # The former IKE_SA stays until it is deleted, after the new one was made.
        spis = {sa.spis for sa in await gateway.ike_sas()}
        return len(spis) == 1 and recalled[0].state.ike_sa.spis not in spis

    await eventually(is_rekeyed)
    async with beside(gateway, inherited=held) as follower:
        assert follower.daemon_events == [IkeDaemonStarted(resumed=True)]
        assert await follower.charon.adopt_clients(recalled) == (recalled[0].client,)
        await follower.until(lambda: recalled[0].client in follower.states)
        (listed,) = await gateway.ike_sas()
        assert follower.states[recalled[0].client].ike_sa.spis == listed.spis
        assert gone.client not in follower.states


async def test_clients_from_before_our_first_start_are_asked_for(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    await connect(client, 0)
    async with beside(gateway) as follower:
        assert follower.daemon_events == [IkeDaemonStarted(resumed=True)]
        assert await follower.charon.adopt_clients([]) == ()
        await follower.until(lambda: bool(follower.states))
        # charon does not remember the CHILD_SA's keys. Any request shows that the client can answer a rekey.
        real_charon.move_client()
        _, state = await follower.only_client()
        (listed,) = await gateway.ike_sas()
        assert state.ike_sa.spis == listed.spis
        assert state.children[0].inbound_spi in {child.inbound_spi for child in listed.children}


async def test_passive_remains_of_our_earlier_boot_go(gateway: RealCharon, client: RealCharon) -> None:
    """Also if a record names one: its SAs may count from zero, and adoption would unblock them."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        imported = copies(state, 3)
        assert await follower.charon.import_clients(imported) == (None,) * 3
    async with beside(gateway) as follower:
        assert follower.daemon_events == [IkeDaemonStarted(resumed=True)]
        own = ImportClient(client=name, state=state)
        assert await follower.charon.adopt_clients([own, imported[0]]) == (name,)

        async def only_own_is_left() -> bool:
            return list(await sa_states(gateway)) == [state.ike_sa.spis]

        await eventually(only_own_is_left)


async def test_import_that_ended_after_its_first_message_is_not_adopted(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        (begun,) = copies(state, 1)
        link = follower.charon._follower
        formats = link.session.wire_formats
        await link.sender.send_until_read(
            encode_in_each(import_stages(begun.state, formats[0])[0][:1], formats)
        )

        async def is_half_open() -> bool:
            return (await sa_states(gateway)).get(begun.state.ike_sa.spis) == "CONNECTING"

        await eventually(is_half_open)
    async with beside(gateway) as follower:
        assert await follower.charon.adopt_clients([ImportClient(client=name, state=state), begun]) == (name,)


async def test_passive_client_that_carries_traffic_is_activated_by_adoption(
    gateway: RealCharon, client: RealCharon
) -> None:
    """gossipsa died after unblocking the client, and before charon activated its IKE_SA."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        served, unfinished = copies(state, 2)
        assert await follower.charon.import_clients([served, unfinished]) == (None, None)
    async with beside(gateway) as follower:
        own = ImportClient(client=name, state=state)
        served = msgspec.structs.replace(served, carries_traffic=True)
        assert await follower.charon.adopt_clients([own, served, unfinished]) == (name, served.client)
        expected = dict.fromkeys((state.ike_sa.spis, served.state.ike_sa.spis), "ESTABLISHED")

        async def both_are_established() -> bool:
            return await sa_states(gateway) == expected

        await eventually(both_are_established)


async def activate_slowly(follower: Follower, name: ClientId, meanwhile: Callable[[], Awaitable]) -> None:
    """Import a client again, and act while its IKE_SA is active at the borrowed address."""
    charon, state, flip = follower.charon, follower.states[name], Activator._flip

    async def flip_and_wait(*arguments: object) -> None:
        await flip(*arguments)
        await meanwhile()

    await charon.forget_clients([name])
    assert await charon.import_clients([ImportClient(client=name, state=state)]) == (None,)
    activation = ActivateIkeSa(client=name, message_id_initiator=state.ike_sa.message_id_initiator)
    with mock.patch.object(Activator, "_flip", flip_and_wait):
        assert await charon.activate_clients([activation]) == (None,)


@pytest.mark.parametrize("kind", ["child", "ike"])
async def test_a_rekey_during_the_activation_waits_for_the_real_address(
    gateway: RealCharon, client: RealCharon, kind: str
) -> None:
    """charon would create the new SA at the borrowed address, and never correct that."""

    async def is_heard() -> bool:
        return ", ignored" in gateway.log or "generating CREATE_CHILD_SA response" in gateway.log

    async def rekey() -> None:
        await client.request("rekey", {kind: "c0"})
        await eventually(is_heard)
        assert "generating CREATE_CHILD_SA response" not in gateway.log

    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        await activate_slowly(follower, name, rekey)
        await follower.until(
            lambda: (
                follower.state.ike_sa.spis != state.ike_sa.spis or follower.state.children != state.children
            )
        )
        assert {each.remote for each in await gateway.ike_sas()} == {state.ike_sa.remote}


async def test_an_ike_sa_that_inherits_the_borrowed_address_gets_the_real_one(
    gateway: RealCharon, client: RealCharon
) -> None:
    """charon cannot be made to ignore request 0, which is the first after a rekey of the IKE_SA."""

    async def is_corrected() -> bool:
        return [each.remote for each in await gateway.ike_sas()] == [first.ike_sa.remote]

    await gateway.start()
    async with beside(gateway) as follower:
        name, first = await connect_and_rekey(client, follower)
        second = follower.state.ike_sa
        assert second.message_id_responder == 0
        await activate_slowly(follower, name, lambda: client.rekey_ike_sa("c0"))
        await follower.until(lambda: follower.state.ike_sa.spis != second.spis)
        assert follower.state.ike_sa.remote == first.ike_sa.remote
        await eventually(is_corrected)


async def test_adoption_undoes_a_borrowed_address(gateway: RealCharon, client: RealCharon) -> None:
    """gossipsa died after the segment flip, and before it gave the IKE_SA its own address again."""

    async def is_at(remote: Endpoint) -> bool:
        return [sa.remote for sa in await gateway.ike_sas()] == [remote]

    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        borrowed = Endpoint(borrowed_address(1, segment_count=SEGMENT_COUNT), state.ike_sa.remote.port)
        lending = [*pausing_messages(state.ike_sa), remote_address_message(state.ike_sa, borrowed)]
        follower.charon._follower.owe(lending)
        await eventually(lambda: is_at(borrowed))
    async with beside(gateway) as follower:
        assert await follower.charon.adopt_clients([ImportClient(client=name, state=state)]) == (name,)
        assert follower.charon._known(name).ike_sa.remote == state.ike_sa.remote
        assert await is_at(state.ike_sa.remote)
        await client.rekey_ike_sa("c0")


@pytest.mark.parametrize("is_lent", [False, True])
async def test_adoption_ends_the_pause_of_a_passive_ike_sa(
    gateway: RealCharon, client: RealCharon, is_lent: bool
) -> None:
    """gossipsa died before the segment flip, when charon already ignored the client's requests."""
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        await follower.charon.forget_clients([name])
        assert await follower.charon.import_clients([ImportClient(client=name, state=state)]) == (None,)
        borrowed = Endpoint(borrowed_address(1, segment_count=SEGMENT_COUNT), state.ike_sa.remote.port)
        remote = borrowed if is_lent else state.ike_sa.remote
        messages = with_barrier(
            [*pausing_messages(state.ike_sa), remote_address_message(state.ike_sa, remote)]
        )
        link = follower.charon._follower
        await link.sender.send_until_read(encode_in_each(messages, link.session.wire_formats))
    async with beside(gateway) as follower:
        served = ImportClient(client=name, state=state, carries_traffic=True)
        assert await follower.charon.adopt_clients([served]) == (name,)
        await client.rekey_ike_sa("c0")
        await follower.until(
            lambda: name in follower.states and follower.state.ike_sa.spis != state.ike_sa.spis
        )
        assert follower.state.ike_sa.remote == state.ike_sa.remote


async def test_without_charon_every_request_is_refused(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        name, state = await follower.only_client()
        await gateway.kill()
        await follower.until(lambda: isinstance(follower.daemon_events[-1], IkeDaemonStopped))
        charon = follower.charon
        (imported,) = await charon.import_clients([ImportClient(client=name, state=state)])
        (activated,) = await charon.activate_clients([ActivateIkeSa(client=name, message_id_initiator=1)])
        assert isinstance(imported, CharonUnavailableError)
        assert isinstance(activated, CharonRefusedError | CharonUnavailableError)
        assert await charon.adopt_clients([ImportClient(client=name, state=state)]) == ()
        (forgotten,) = await charon.forget_clients([name])
        assert isinstance(forgotten, ClientNotHeldError)


async def test_an_orderly_stop_reports_the_deletes_before_the_end(
    gateway: RealCharon, client: RealCharon
) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0)
        await follower.only_client()
        assert gateway.process is not None
        gateway.process.terminate()
        await follower.until(lambda: isinstance(follower.daemon_events[-1], IkeDaemonStopped))
        assert follower.states == {}


async def test_more_segments_than_configured_are_noticed(gateway: RealCharon, client: RealCharon) -> None:
    settings = CharonSettings(vici_path=gateway.vici_path, segment_count=1)
    async with following(Charon.open(settings)) as follower:
        await gateway.start()
        await follower.until(lambda: follower.daemon_events != [])
        await connect(client, 0)
        _, state = await follower.only_client()
        # Charon names its segments one second after its start.
        await follower.until(lambda: "requesting HA resynchronization" in gateway.log)
        await trio.testing.wait_all_tasks_blocked()
        clients = copies(state, 2)
        await follower.charon.import_clients(clients)
        activation = ActivateIkeSa(client=clients[0].client, message_id_initiator=1)
        assert await follower.charon.activate_clients([activation]) == (None,)
        found = await sa_states(gateway)
        assert found[clients[0].state.ike_sa.spis] == "ESTABLISHED"
        assert found[clients[1].state.ike_sa.spis] == "PASSIVE"


def stands_still(pid: int) -> bool:
    """True if all threads of a process are stopped: a signal takes a while to reach them."""
    stats = (task.read_text() for task in Path(f"/proc/{pid}/task").glob("*/stat"))
    return all(stat.rpartition(")")[2].split()[0] == "T" for stat in stats)


def dropped(follower: Follower) -> int:
    """Datagrams for which charon's HA socket had no room."""
    state = follower.charon._follower.sender._queue.look()
    assert state is not None
    return state.drops


async def test_what_charon_had_no_room_for_is_sent_again(
    gateway: RealCharon, client: RealCharon, caplog: pytest.LogCaptureFixture
) -> None:
    held = held_socket()
    await gateway.start()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0)
        _, state = await follower.only_client()
        clients = copies(state, 30)
        assert gateway.process is not None
        pid = gateway.process.pid

        async def is_stopped() -> bool:
            return stands_still(pid)

        gateway.freeze()
        await eventually(is_stopped)
        # Charon says of these that they have the wrong version, once it goes on.
        for _ in range(1000):
            held.send(bytes(600))
        flooded = dropped(follower)
        assert flooded > 0

        async def finds_no_room() -> bool:
            return dropped(follower) > flooded

        async def go_on() -> None:
            await eventually(finds_no_room)
            assert gateway.process is not None
            gateway.process.send_signal(signal.SIGCONT)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(go_on)
            # Below `import_clients`, which would first ask the stopped charon for its connections.
            session = follower.charon._follower.session
            answers = await follower.charon._importer.install(
                [each.state for each in clients],
                capabilities=CharonCapabilities(
                    connections={"rw": ListedConnection(children={"net": ListedChild()})},
                    formats=session.wire_formats,
                    message_bytes_max=2048,
                ),
                listing=session.listing,
            )
        assert answers == (None,) * 30
        assert "charon's HA receive buffer was full" in caplog.text
        listed = await gateway.ike_sas()
        assert len(listed) == 31
        assert all(len(sa.children) == 1 for sa in listed)


async def test_what_clients_do_while_all_are_listed_after_our_restart_harms_nobody(
    gateway: RealCharon, client: RealCharon
) -> None:
    """A list of very many takes seconds: meanwhile one rekeys its IKE_SA, one goes, and the others roam."""
    held = held_socket()
    await gateway.start()
    async with beside(gateway, inherited=held.dup()) as follower:
        for number in range(3):
            await connect(client, number)
        await follower.until(lambda: [len(state.children) for state in follower.states.values()] == [1] * 3)
        recalled = [ImportClient(client=name, state=state) for name, state in follower.states.items()]
    rekeys, goes, roams = recalled
    list_sas = CharonListing.ike_sas

    async def list_slowly(listing: CharonListing) -> object:
        listed = await list_sas(listing)
        await client.request("rekey", {"ike": "c0"})
        await follower.until(
            lambda: follower.states.get(rekeys.client, rekeys.state).ike_sa.spis != rekeys.state.ike_sa.spis
        )
        await client.request("terminate", {"ike": "c1"})
        await follower.until(lambda: follower.charon._table.state(goes.client) is None)
        real_charon.move_client()
        await follower.until(
            lambda: follower.states.get(roams.client, roams.state).ike_sa.remote != roams.state.ike_sa.remote
        )
        return listed

    async with beside(gateway, inherited=held) as follower:
        with mock.patch.object(CharonListing, "ike_sas", list_slowly):
            assert await follower.charon.adopt_clients(recalled) == (rekeys.client, roams.client)
        assert follower.charon._table.state(roams.client).ike_sa.remote != roams.state.ike_sa.remote
        await trio.testing.wait_all_tasks_blocked()
        assert "resyncs" not in follower.charon.counters


async def test_ikev1_peer_is_listed_until_it_disconnects(gateway: RealCharon, client: RealCharon) -> None:
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 1, {"version": "1"})
        await connect(client, 2)
        await follower.until(lambda: follower.charon.ikev1_peers() != ())
        (peer,) = follower.charon.ikev1_peers()
        assert (peer.identity, str(peer.local)) == ("c1@example.org", real_charon.GATEWAY_ADDRESS)
    async with beside(gateway) as restarted:
        await restarted.charon.adopt_clients([])
        await restarted.until(lambda: [each.spis for each in restarted.charon.ikev1_peers()] == [peer.spis])
        await client.request("terminate", {"ike": "c1"})
        await restarted.until(lambda: restarted.charon.ikev1_peers() == ())
