"""gossipsa answers the liveness checks of a client that waits for its import, and no other request."""

import os

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.core.model.inputs import CheckAnswered, ClientImported
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.liveness_checks import response_to_check
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import nat_detection_between
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.backends.reconciler.bench import restore_of
from tests.backends.reconciler.test_imports import _carried
from tests.backends.reconciler.test_order_of_work import told
from tests.daemon.recorders import remove_of

SOON_S, IMPORTED_S = 0.1, 1


def check_of(state, *payloads, ahead=0, exchange=ExchangeType.INFORMATIONAL):
    ike_sa = state.ike_sa
    keys = ike_keys_of(ike_sa)
    message = Message(
        spi_i=ike_sa.spis.initiator,
        spi_r=ike_sa.spis.responder,
        exchange=exchange,
        is_initiator=not ike_sa.we_initiated,
        is_response=False,
        message_id=ike_sa.message_id_responder + ahead,
        payloads=payloads,
    )
    data = seal_message(message, keys, iv=os.urandom(keys.suite.iv_bytes))
    return IkeDatagram(ike_sa.remote, ike_sa.local, data)


def watch_imports(bench):
    imported, unwatched = [], bench.ike.import_clients
    bench.ike.import_clients = lambda some: imported.extend(some) or unwatched(some)
    return imported


async def test_checks_do_not_hasten_the_import_which_gets_the_next_id(bench, autojump_clock):
    _, state = await _carried(bench)
    ike_sa, imported = state.ike_sa, watch_imports(bench)
    behind_nat = nat_detection_between(ike_sa.spis, source=ike_sa.remote, destination=ike_sa.local)
    first, second = check_of(state), check_of(state, *behind_nat, ahead=1)
    for each in (first, first, second, second):
        bench.reconciler.hear(each)
    await bench.wait(SOON_S)

    responses = [open_message(each.response, ike_keys_of(ike_sa)) for each in told(bench, CheckAnswered)]
    assert [each.message_id - ike_sa.message_id_responder for each in responses] == [0, 1]
    assert all(each.is_response for each in responses)
    assert [len(each.payloads) for each in responses] == [0, 2]
    assert not imported
    await bench.wait(IMPORTED_S)
    assert [each.state.ike_sa.message_id_responder for each in imported] == [ike_sa.message_id_responder + 2]
    assert not bench.paths.redelivered


@pytest.mark.parametrize("is_forced", [False, True])
async def test_own_hash_is_false_if_the_connection_forces_encapsulation(bench, autojump_clock, is_forced):
    _, state = await _carried(bench)
    ike_sa = state.ike_sa
    names = (ike_sa.connection, state.children[0].name)
    bench.host.scopes.policies = {names: ChildPolicy(forces_encapsulation=is_forced)}
    real = nat_detection_between(ike_sa.spis, source=ike_sa.local, destination=ike_sa.remote)
    bench.reconciler.hear(check_of(state, *real))
    await bench.wait(SOON_S)
    (answer,) = told(bench, CheckAnswered)
    own, peers = open_message(answer.response, ike_keys_of(ike_sa)).payloads
    assert (own != real[0], peers) == (is_forced, real[1])


def _changed(check, **changes):
    return replace(check, **{name: change(getattr(check, name)) for name, change in changes.items()})


@pytest.mark.parametrize(
    "make",
    [
        lambda state: _changed(check_of(state), data=lambda it: it[:-1] + bytes([it[-1] ^ 1])),
        lambda state: _changed(check_of(state), source=lambda it: Endpoint(it.address, it.port ^ 1)),
        lambda state: _changed(check_of(state), destination=lambda it: Endpoint(it.address + 1, it.port)),
        lambda state: check_of(state, ahead=1),
        lambda state: check_of(state, Notify(type=NotifyType.UPDATE_SA_ADDRESSES)),
        lambda state: check_of(state, exchange=ExchangeType.CREATE_CHILD_SA),
    ],
    ids=["forged", "other port", "other address", "ahead", "roaming", "rekey"],
)
async def test_any_other_request_hastens_the_import(bench, autojump_clock, make):
    client, state = await _carried(bench)
    bench.reconciler.hear(request := make(state))
    assert await bench.wait(SOON_S) == (ClientImported(client=client),)
    assert bench.paths.redelivered == [request]


async def test_a_check_during_the_import_is_left_to_the_ike_daemon(bench, autojump_clock):
    _, state = await _carried(bench)
    check = check_of(state)

    async def ask():
        bench.reconciler.hear(check)

    bench.before("block_outbound", ask)
    await bench.wait(IMPORTED_S)
    assert not told(bench, CheckAnswered)
    assert bench.paths.redelivered == [check]


async def test_no_check_is_answered_after_a_failed_import(bench, autojump_clock):
    _, state = await _carried(bench)
    bench.ike.refuses.add("await_configured")
    await bench.wait(IMPORTED_S)
    bench.reconciler.hear(check_of(state))
    await bench.wait(20)
    assert not told(bench, CheckAnswered)


async def test_no_check_is_answered_after_a_removal(bench, autojump_clock):
    client, state = await _carried(bench)
    bench.submit(remove_of(client, state))
    bench.reconciler.hear(check_of(state))
    await bench.wait(IMPORTED_S)
    assert not told(bench, CheckAnswered)


async def test_a_check_is_answered_while_a_restarted_ike_daemon_gets_other_clients(bench, autojump_clock):
    client, state = await _carried(bench)
    await bench.wait(IMPORTED_S)
    bench.restart_ike()
    imported = watch_imports(bench)
    bench.submit(restore_of(client, state))
    bench.reconciler.hear(check_of(state))
    await trio.sleep(IMPORTED_S)
    assert len(told(bench, CheckAnswered)) == 1
    assert imported[0].state.ike_sa.message_id_responder == state.ike_sa.message_id_responder + 1


async def test_each_message_id_has_one_response_with_an_iv_of_its_own(bench, autojump_clock):
    (_, state), (_, other) = bench.client(1), bench.client(2)
    cases = [(state, 0), (state, 0), (state, 1), (other, 0)]
    responses = [response_to_check(check_of(it, ahead=ahead).data, it.ike_sa) for it, ahead in cases]
    assert responses[0] == responses[1]
    assert len({each[32:40] for each in responses}) == 3
