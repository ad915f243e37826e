"""A skip is confirmed only when charon has applied it."""

from types import SimpleNamespace

from gossipsa.backends.strongswan.ha.ha_attributes import wire_formats_of_version
from gossipsa.backends.strongswan.ha.ha_codec import encode
from gossipsa.backends.strongswan.importing.activation import Activation, Activator
from gossipsa.backends.strongswan.importing.import_plan import message_id_message
from tests.core.failover.one_gateway import state_of


async def test_skip_is_applied_although_charon_stalls_on_the_last_message_that_it_has_read():
    applied, sa, wire_format = [], state_of(1).ike_sa, wire_formats_of_version("6.0.1")[0]

    async def send_until_read(datagrams):
        applied.extend(datagrams[:-1])

    await Activator(SimpleNamespace(send_until_read=send_until_read)).activate(
        [Activation(sa=sa, message_id_initiator=9, is_passive=False)],
        wire_formats=[wire_format],
        segment_count=16,
        other_clients=(),
        logins=None,
        listing=None,
    )
    assert applied == [encode(message_id_message(sa, 9), wire_format)]
