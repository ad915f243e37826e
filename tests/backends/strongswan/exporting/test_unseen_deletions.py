"""Which deletions in the backlog count as terminations."""

import socket
import time

import pytest

from gossipsa.backends.strongswan.exporting.unseen_deletions import UnseenDeletions
from gossipsa.backends.strongswan.ha.ha_attributes import MessageType
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from tests.core.failover.one_gateway import CLIENT, STATE


@pytest.mark.parametrize(
    ("asked_s", "deleted_s", "how"),
    [
        (2.0, 2.0002, Deletion.FORCED),
        (2.0, 2.0006, Deletion.CLOSED),
        (2.0, 1.5, Deletion.CLOSED),
        (0.5, 0.5002, Deletion.CLOSED),
        (None, None, Deletion.CLOSED),
    ],
    ids=["forced", "answered", "clock-set-back", "earlier-charon", "undated"],
)
def test_only_a_deletion_at_once_after_a_request_is_forced(asked_s, deleted_s, how):
    unseen, spis = UnseenDeletions(), STATE.ike_sa.spis
    unseen.charon_started_s = 1.0
    unseen.hear(MessageType.IKE_MID_INITIATOR, spis, asked_s)
    unseen.hear(MessageType.IKE_DELETE, spis, deleted_s)
    assert unseen.explain(ClientDeleted(CLIENT), spis).how is how


@pytest.mark.parametrize(
    ("request_kind", "deleted_s", "is_dated"),
    [
        (MessageType.IKE_MID_RESPONDER, 2.0002, True),
        (MessageType.IKE_MID_INITIATOR, 2.1, True),
        (MessageType.IKE_MID_INITIATOR, 167.0, False),
    ],
    ids=["clients-delete", "answered", "timeout"],
)
def test_only_a_deletion_after_an_exchange_is_dated(request_kind, deleted_s, is_dated):
    unseen, spis = UnseenDeletions(), STATE.ike_sa.spis
    unseen.charon_started_s = 1.0
    unseen.hear(request_kind, spis, 2.0)
    unseen.hear(MessageType.IKE_DELETE, spis, deleted_s)
    event = unseen.explain(ClientDeleted(CLIENT), spis)
    assert (event.how, bool(event.age_ns)) == (Deletion.CLOSED, is_dated)


def test_deletion_of_a_replaced_ike_sa_is_not_dated():
    unseen, spis = UnseenDeletions(), STATE.ike_sa.spis
    unseen.charon_started_s = 1.0
    unseen.rekeyed(spis, CLIENT)
    unseen.hear(MessageType.IKE_MID_RESPONDER, spis, 2.0)
    unseen.hear(MessageType.IKE_DELETE, spis, 2.001)
    assert unseen.explain(ClientDeleted(CLIENT), spis) == ClientDeleted(CLIENT)


def test_message_that_an_older_release_has_left_gets_no_false_date():
    with socket.socket(type=socket.SOCK_DGRAM) as held, socket.socket(type=socket.SOCK_DGRAM) as charon:
        held.bind(("127.0.0.1", 0))
        charon.connect(held.getsockname())
        held.connect(charon.getsockname())
        charon.send(b"request")
        time.sleep(0.02)
        charon.send(b"deletion")
        link = HaSocket(held, receive_buffer_bytes=65_536)
        assert len(link.receive_batch()) == 2
    # The kernel dates all packets while any socket of the host asks for that.
    asked_s, deleted_s = link.arrivals_s
    assert asked_s is None or deleted_s is None or deleted_s - asked_s > 0.01
