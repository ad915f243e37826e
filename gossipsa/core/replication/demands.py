"""What a client demands of whoever takes it over: connection, children, algorithms, address family.

Not its keys and message IDs: whoever could take it before a rekey can do so after it.
"""

from __future__ import annotations

import msgspec

from gossipsa.identifiers import Secret
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_NO_SPIS = IkeSpis(bytes(8), bytes(8))
_NO_KEY = Secret(b"")


def demands_of(state: ClientState) -> ClientState:
    """Equal for two states of one client if nothing but keys, SPIs and message IDs has changed."""
    ike_sa = msgspec.structs.replace(
        state.ike_sa,
        spis=_NO_SPIS,
        nonce_i=_NO_KEY,
        nonce_r=_NO_KEY,
        shared_secret=_NO_KEY,
        old_sk_d=None,
        old_prf=None,
        message_id_initiator=0,
        message_id_responder=0,
    )
    # During a rekey a child is there twice.
    children = dict.fromkeys(
        msgspec.structs.replace(
            child,
            ike_spis=_NO_SPIS,
            inbound_spi=0,
            outbound_spi=0,
            inbound_cpi=0,
            outbound_cpi=0,
            dh=None,
            we_initiated=False,
            nonce_i=_NO_KEY,
            nonce_r=_NO_KEY,
            shared_secret=None,
        )
        for child in state.children
    )
    return ClientState(ike_sas=(ike_sa,), children=tuple(children))
