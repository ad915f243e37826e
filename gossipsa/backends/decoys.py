"""Gives an imported client useless ESP keys.

The IKE daemon installs imported SAs at sequence number zero, and may do so long after gossipsa has given up
or died. With decoy keys that is harmless. `Kernel.replace_sas` supplies the real keys.
"""

from collections.abc import Callable

from msgspec.structs import replace

from gossipsa.identifiers import Secret
from gossipsa.ipsec.security_association import ClientState


def with_decoy_keys(state: ClientState, random_bytes: Callable[[int], bytes]) -> ClientState:
    """Return the client with a random nonce in each CHILD_SA. Use each result for one import only.

    Former IKE_SAs are omitted, because they only serve to derive the real keys.
    """
    children = tuple(
        replace(child, ike_spis=state.ike_sa.spis, nonce_i=Secret(random_bytes(len(child.nonce_i))))
        for child in state.children
    )
    return replace(state, ike_sas=(state.ike_sa,), children=children)
