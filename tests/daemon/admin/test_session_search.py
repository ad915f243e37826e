"""`disconnect` finds a session by every name that `clients` prints."""

from types import SimpleNamespace

import pytest
from hypothesis import assume, example, given
from hypothesis import strategies as st

from gossipsa.core.inspection.client_search import names_of
from gossipsa.daemon.admin.session_search import search_texts, sessions_among
from gossipsa.ipsec.security_association import Identity
from gossipsa.plain_text import plain
from tests.core.inspection.test_client_search import DN, client, is_adopted


def sessions(typed, identity):
    made, ike_sa = client(identity)
    status = SimpleNamespace(
        client=made.hex(),
        identity=names_of(ike_sa)[0],
        virtual_addresses=(),
        owner="a",
        role="owner",
        ike_spis=f"{ike_sa.spis.initiator.hex()}_i {ike_sa.spis.responder.hex()}_r",
    )
    found = [status for text in search_texts(typed) if is_adopted(text, made, ike_sa)]
    inspection = SimpleNamespace(owned_record=lambda _: None)
    return sessions_among(found, typed, inspection, is_complete=True).sessions


@given(st.text("sSx0ab,= .:@[]\\?ßİ\u212a\n", min_size=1) | st.text(min_size=1))
@example("x,ou=y@example.net")
@example("x , ou=y")
@example("2001:DB8:0::5")
@example("[192.0.2.9]")
@example("Straße")
@example("\u212a")
def test_every_printed_name_is_found(name):
    assume(plain(name).strip())
    assert [each.identity for each in sessions(plain(name).strip(), Identity(3, name.encode()))] == [name]


@pytest.mark.parametrize("typed", ["C=DE, CN=Notebook", "c=de,cn=notebook", "C=DE , CN=Notebook"])
def test_distinguished_name_is_found_once_with_any_spacing(typed):
    assert len(sessions(typed, Identity(9, DN))) == 1
