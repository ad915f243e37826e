"""How often a client whose keys are unknown is asked for new ones."""

from random import Random
from types import SimpleNamespace

import trio
from msgspec.structs import replace

from gossipsa.backends.strongswan.exporting.client_table import ClientTable, client_id_of
from gossipsa.backends.strongswan.exporting.comparison import UNKNOWN_KEYS
from gossipsa.backends.strongswan.exporting.unknown_keys import UnknownKeys
from gossipsa.backends.strongswan.vici.sa_listing import ListedChildSa
from gossipsa.ipsec.security_association import Uncarried
from tests.client_states import make_client_state


async def test_requests_to_a_client_that_refuses_do_not_pile_up(autojump_clock):
    unknown = Uncarried(inbound_spi=256, what=UNKNOWN_KEYS)
    state = replace(make_client_state(Random(1)), children=(), uncarried=(unknown,))
    client, table, minutes = client_id_of(state.ike_sa.spis), ClientTable(), []
    table.adopt(client, state)
    keys, child = UnknownKeys(table), ListedChildSa(name="net", unique_id="1", inbound_spi=256)
    keys.listed(client, state, SimpleNamespace(connection="staff", children=[child]), {})

    async def request(*_):
        minutes.append(trio.current_time() // 60)

    for _ in range(60):
        keys.ask_again(client)
        await trio.sleep(2)
        await keys.rekey(SimpleNamespace(request=request))
        await trio.sleep(58)
    assert minutes == [0, 1, 2, 3, 5, 9, 17, 33]
