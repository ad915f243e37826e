"""Clients by the peer that they are: the same identities, and the same networks behind them.

A peer that connects anew is another client to everybody, and it may have several connections at one time.
They share who the peer is, and what is sent to it. Its CHILD_SAs name that from the first moment on; charon
tells of virtual addresses later, and some peers have none.
"""

from __future__ import annotations

import hashlib
from operator import is_

from gossipsa.ipsec.security_association import ClientState, Identity

PeerKeys = tuple[bytes, ...]
"""One for each network behind a client. Two clients that share one are one peer."""

_KEY_BYTES = 8
_LATEST_MAX = 1_024
_LATEST: dict[int, tuple[tuple[object, ...], PeerKeys]] = {}
"""Of the states that were asked for last: of a client that moves, several parts of the core ask. Found by the
identity of what they follow from, which stays alive here."""


def peer_keys(state: ClientState | None) -> PeerKeys:
    """Digests of a client's identities with each network behind it; none for None, or for a nameless one."""
    if state is None or (ike_sa := state.ike_sa).remote_identity is None:
        return ()
    # A state with other message IDs or endpoints is another one, made of the same parts.
    parts = (
        state.children,
        ike_sa.virtual_addresses,
        ike_sa.remote_identity,
        ike_sa.remote_eap_identity,
    )
    known = _LATEST.get(id(state.children))
    if known is not None and all(map(is_, known[0], parts)):
        return known[1]
    if len(_LATEST) >= _LATEST_MAX:
        _LATEST.clear()
    keys = _digests(state)
    _LATEST[id(state.children)] = (parts, keys)
    return keys


def hash_of_identities(*identities: Identity | None) -> hashlib.blake2b:
    """Tells peers apart by who they say they are, and tells nobody else who that is."""
    digest = hashlib.blake2b(digest_size=_KEY_BYTES, person=b"gossipsa peer")
    for identity in identities:
        data = b"" if identity is None else identity.type.to_bytes(1, "big") + identity.data
        digest.update(len(data).to_bytes(4, "big") + data)
    return digest


def _digests(state: ClientState) -> PeerKeys:
    ike_sa = state.ike_sa
    known = hash_of_identities(ike_sa.remote_identity, ike_sa.remote_eap_identity)
    networks = {address.packed * 2: None for address in ike_sa.virtual_addresses}
    for child in state.children:
        for selector in child.remote_selectors:
            networks[selector.start.packed + selector.end.packed] = None
    keys = []
    for network in networks:
        digest = known.copy()
        digest.update(network)
        keys.append(digest.digest())
    return tuple(keys)


def may_be_one(one: ClientState, other: ClientState) -> bool:
    """True if one of two connections of a peer may have taken the place of the other.

    A peer that connects anew asks for the networks that it had, one CHILD_SA after the other. If each of the
    two has some that the other one lacks, both are meant to live.
    """
    keys, others = set(peer_keys(one)), set(peer_keys(other))
    return keys <= others or others <= keys


def packed_addresses(state: ClientState | None) -> tuple[bytes, ...]:
    """The virtual addresses of a client, each once, as they travel; none for None."""
    if state is None:
        return ()
    addresses = state.ike_sa.virtual_addresses
    if len(addresses) == 1:
        return (addresses[0].packed,)
    return tuple(dict.fromkeys(address.packed for address in addresses))
