"""A copy counts only where it can be used; if another gateway might take the client, a copy goes there."""

from collections import Counter

import msgspec
import pytest

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.replication_messages import EligibilityVerdict, PutRecords, TellVerdicts
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.ipsec.security_association import IpsecMode
from tests.client_states import make_client_state
from tests.core.replication.test_replicator import (
    SECOND,
    B,
    C,
    D,
    Mesh,
    client_id,
    everywhere,
)

MISSING = IneligibleReason.NO_CONNECTION.because("charon has no connection named 'net'")


class JudgingMesh(Mesh):
    """Replicas that tell what they think of each client as they get it."""

    def __init__(self, refusals):
        super().__init__()
        self.refusals = refusals
        self.told = Counter()
        """Whole records that each replica was sent."""
        self.owner.place(everywhere(B, C), alive=(B, C, D), reserves=everywhere(D))

    def deliver(self, **how):
        flush = self.owner.flush

        def counted(*, now_ns):
            out = flush(now_ns=now_ns)
            for to, message in out:
                if isinstance(message, PutRecords):
                    self.told[to] += len(message.copies)
            return out

        self.owner.flush = counted
        try:
            super().deliver(**how)
        finally:
            self.owner.flush = flush
        for holder, store in self.stores.items():
            self.tell(holder, tuple(store.clients()))

    def tell(self, holder, clients, **more):
        owned = {client: self.owner.get(client) for client in clients}
        verdicts = tuple(
            EligibilityVerdict(client=client, epoch=each.record.epoch, reason=self.refusals.get(holder, ""))
            for client, each in owned.items()
            if each is not None
        )
        self.owner.hear_verdicts(holder, TellVerdicts(number=1, verdicts=verdicts, **more))

    def connect(self, number=1):
        self.owner.create(client_id(number), make_client_state(self.random))
        self.settle()
        return self.owner.get(client_id(number))


def test_a_copy_that_cannot_be_used_does_not_count_and_another_gateway_gets_one():
    mesh = JudgingMesh({B: MISSING})
    owned = mesh.connect()
    assert set(owned.standbys()) == {C, D}
    assert mesh.owner.copies() == {2: 1}
    assert not mesh.owner.lack
    # It is no taker, and so the last one; but it finds out when it could be.
    assert owned.record.replicas == (C, D, B)
    assert client_id(1) in mesh.stores[B]


def test_a_client_that_nobody_can_take_keeps_its_copies_and_is_offered_once():
    mesh = JudgingMesh(dict.fromkeys((B, C, D), MISSING))
    owned = mesh.connect()
    assert set(owned.copies) == {B, C}
    assert client_id(1) not in mesh.stores[D]
    assert mesh.owner.copies() == {0: 1}
    assert mesh.owner.unprotected.counts == {IneligibleReason.NO_CONNECTION: 1}
    assert not mesh.owner.lack, "there is no lack of what cannot be had"
    told = dict(mesh.told)
    for _ in range(10):
        mesh.settle()
    assert mesh.told == told == {"b": 1, "c": 1, "d": 1}


def test_who_has_new_means_is_tried_again():
    mesh = JudgingMesh(dict.fromkeys((B, C, D), MISSING))
    owned = mesh.connect()
    mesh.refusals.pop(D)
    mesh.tell(D, (), has_new_capabilities=True)
    mesh.settle()
    assert owned.standbys() == (D,)
    assert mesh.owner.copies() == {1: 1}
    assert mesh.owner.lack.since_ns is not None
    mesh.refusals.clear()
    mesh.settle()
    assert set(owned.standbys()) == set(owned.copies) == {B, C}
    assert mesh.owner.copies() == {2: 1}
    assert not mesh.owner.unprotected


def test_what_no_gateway_could_do_is_asked_of_no_further_one():
    reason = IneligibleReason.TRANSPORT_MODE.because("x")
    mesh = JudgingMesh(dict.fromkeys((B, C), reason))
    mesh.connect()
    assert mesh.told == {"b": 1, "c": 1}
    assert mesh.owner.unprotected.counts == {IneligibleReason.TRANSPORT_MODE: 1}


def test_a_client_with_other_demands_is_offered_again():
    mesh = JudgingMesh(dict.fromkeys((B, C, D), MISSING))
    owned = mesh.connect()
    mesh.refusals = dict.fromkeys((B, C), MISSING)
    (child,) = owned.record.state.children
    rekeyed = msgspec.structs.replace(child, inbound_spi=5, outbound_spi=6)
    mesh.owner.change(client_id(1), msgspec.structs.replace(owned.record.state, children=(rekeyed,)))
    mesh.settle()
    assert mesh.told["d"] == 1, "a rekey changes no demands"
    beet = msgspec.structs.replace(rekeyed, mode=IpsecMode.BEET)
    mesh.owner.change(client_id(1), msgspec.structs.replace(owned.record.state, children=(beet,)))
    mesh.settle()
    assert owned.standbys() == (D,)


@pytest.mark.parametrize("boot", ["same", "other"])
def test_a_refusal_outlives_a_silence_but_not_a_restart(boot):
    mesh = JudgingMesh({B: MISSING})
    owned = mesh.connect()
    mesh.owner.place(everywhere(C, D), alive=(C, D))
    mesh.settle()
    back = B if boot == "same" else msgspec.structs.replace(B, boot=b"n" * 16)
    mesh.owner.place(everywhere(back, C), alive=(back, C, D), reserves=everywhere(D))
    assert (back in owned.refusals) == (boot == "same")
    assert B not in owned.standbys()


def test_clients_that_leave_are_forgotten():
    mesh = JudgingMesh(dict.fromkeys((B, C, D), MISSING))
    mesh.connect()
    mesh.owner.disown(client_id(1))
    assert mesh.owner.copies() == {}
    assert not mesh.owner.unprotected
    mesh.owner.place(everywhere(D), alive=(D,), reserves=((),) * SHARD_COUNT)
    assert mesh.now_ns > SECOND
