"""What a client requires of a standby: connection, CHILD_SAs, algorithms and address family.

Keys and message IDs are excluded, because a rekey does not change which standbys can serve the client.
"""

import msgspec

from gossipsa.identifiers import Secret
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_NO_SPIS = IkeSpis(bytes(8), bytes(8))
_NO_KEY = Secret(b"")


def demands_of(state: ClientState) -> ClientState:
    """Strip keys, SPIs and message IDs from a state, so that states can be compared by their requirements."""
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
    # Remove duplicates: during a rekey, the old and the new CHILD_SA both exist.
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
