"""Which of two clients with one virtual IP must reconnect."""

import pytest
from msgspec.structs import replace

from gossipsa.core.model.attachments import Attachment
from gossipsa.daemon.features.leases.clashes import ATTACHMENT, losers, of_pool, tenant_of
from tests.daemon.features.leases.one_host import client, user


def dated(number, unix_ms, **fields):
    return replace(
        client(number, 0), attachments=(Attachment(name=ATTACHMENT, value=unix_ms.to_bytes(8)),), **fields
    )


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        (dated(2, 255), dated(1, 256, former_owners=("a",))),
        (client(2, 0), dated(1, 1)),
        (replace(client(2, 0), former_owners=("a",)), client(1, 0)),
        (client(1, 0), client(2, 0)),
    ],
    ids=["by date", "before the partition", "has moved", "by client ID"],
)
def test_all_gateways_choose_the_younger_client(older, newer):
    assert list(losers([older, newer])) == list(losers([newer, older])) == [newer]
    assert list(losers([newer], [tenant_of(older, 0)])) == [newer]
    assert not list(losers([older], [tenant_of(newer, 0)]))
    assert list(losers([older, newer], stranded=[newer.client])) == [older]


@pytest.mark.parametrize(
    "other", [client(2, 0, remote_eap_identity=user(1)), client(2, 0, connection="fixed")]
)
def test_reconnection_or_client_of_another_pool_is_no_clash(other):
    assert not list(losers(of_pool([client(1, 0), other], ["net"])))
