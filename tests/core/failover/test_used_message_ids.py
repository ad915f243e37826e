"""A client and our IKE daemon agree on the next message ID, whatever became of the redirects."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.failover.redirect import Redirect
from gossipsa.core.failover.used_message_ids import RESERVED
from gossipsa.core.model.effects import ActivateClient, SendIke
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.ikev2.message import peek_header
from tests.core.failover.test_conflict import SPOKE_NS, Owner
from tests.core.failover.test_redirect import Client

SETTINGS = TakeoverSettings()

fates = st.lists(st.sampled_from(["arrives", "is lost", "answer is lost"]), max_size=24)
"""Of the first requests, in order; all others arrive."""


class Exchange:
    """One client that was redirected, and is then left to `UsedMessageIds`."""

    def __init__(self, fates: list[str], *, known: int, expects: int) -> None:
        self.owner = Owner()
        state = self.owner.owned().record.state
        self.client = Client(state, expects=expects, compares=True)
        self.redirect = Redirect(
            state,
            local=state.ike_sa.local,
            settings=SETTINGS,
            entropy=Random(4).randbytes,
            message_ids=(known, known - 1, known + 1, known + 2),
        )
        self.now_ns = SPOKE_NS
        self._fates = iter(fates)

    def tell(self, data: bytes, heard: Callable[[bytes], object]) -> None:
        fate = next(self._fates, "arrives")
        answer = self.client.hear(data) if fate != "is lost" else None
        if answer is not None and fate == "arrives":
            heard(answer)

    def redirects(self) -> None:
        while not self.redirect.answered_message_id and (sending := self.redirect.next_sending()):
            for data in sending[0]:
                self.tell(data, self.redirect.hear)

    def catches_up(self) -> Iterator[int]:
        """Yields what the client expects, each time that it was told something."""
        used, effects = self.owner.used_message_ids, self.owner.outbox.effects
        effects.clear()
        used.catch_up(self.owner.case, self.redirect, now_ns=self.now_ns)
        while effects or self.owner.deadlines.next_deadline_ns() is not None:
            if not effects:
                self.now_ns = self.owner.deadlines.next_deadline_ns() or self.now_ns
                self.owner.deadlines.tick(now_ns=self.now_ns)
                continue
            effect = effects.pop(0)
            assert isinstance(effect, SendIke)
            self.tell(
                effect.data,
                lambda answer: used.ike_received(
                    self.owner.case, peek_header(answer), answer, now_ns=self.now_ns
                ),
            )
            yield self.client.expects


@given(fates, st.integers(-1, 2))
def test_client_is_led_above_all_that_it_was_sent(fates: list[str], ahead: int) -> None:
    known = 3
    exchange = Exchange(fates, known=known, expects=known + ahead)
    exchange.redirects()
    goes_on_with = exchange.redirect.end_message_id
    assert all(expected <= goes_on_with for expected in exchange.catches_up())
    assert exchange.client.expects == goes_on_with


def test_client_that_is_not_ours_any_more_is_left_alone() -> None:
    exchange = Exchange(["is lost"] * 99, known=3, expects=3)
    exchange.redirects()
    told = exchange.catches_up()
    next(told)
    exchange.owner.cases.disown(exchange.owner.case)
    exchange.owner.outbox.effects.clear()
    assert list(told) == []


def test_ike_daemon_is_told_only_what_it_does_not_know() -> None:
    owner, redirect = Owner(), Exchange([], known=3, expects=3).redirect
    redirect.lead_to(7)
    assert owner.used_message_ids.skip(owner.case, redirect)
    assert not owner.used_message_ids.skip(owner.case, redirect)
    (activation,) = owner.outbox.effects
    assert isinstance(activation, ActivateClient)
    assert activation.message_id_initiator == 7


@pytest.mark.parametrize("asked_since", [0, 1])
def test_ike_daemon_is_told_again_after_a_restart_unless_it_has_gone_on(asked_since: int) -> None:
    owner = Owner()
    case, state = owner.case, owner.case.record.state
    known, responder = state.ike_sa.message_id_initiator, state.ike_sa.message_id_responder
    owner.replicator.note_untaken(
        case.client, SentRequest(spis=state.ike_sa.spis, message_id=known - RESERVED)
    )
    owner.used_message_ids.recover(case, now_ns=SPOKE_NS)
    owner.replicator.change(
        case.client, state.with_message_ids(initiator=known + asked_since, responder=responder)
    )
    effects = owner.outbox.effects
    while not any(isinstance(effect, SendIke) for effect in effects):
        owner.deadlines.tick(now_ns=owner.deadlines.next_deadline_ns())
    told = [effect.message_id_initiator for effect in effects if isinstance(effect, ActivateClient)]
    assert told == ([] if asked_since else [known])
    assert isinstance(effects[0], SendIke if asked_since else ActivateClient)
