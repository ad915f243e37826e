"""Recognises connections of the same peer by their identities and remote networks.

A peer that reconnects becomes a new client, and a peer may have several connections at once. These clients
share their identities and the networks routed to them. The networks are taken from the CHILD_SAs' traffic
selectors as well as from virtual IPs, because charon reports virtual IPs later and some peers have none.
"""

import hashlib
from operator import is_

from gossipsa.ipsec.security_association import ClientState, Identity

type PeerKeys = tuple[bytes, ...]
"""One digest per network behind a client. Two clients that share a digest are the same peer."""

_KEY_BYTES = 8
_LATEST_MAX = 1_024
_LATEST: dict[int, tuple[tuple[object, ...], PeerKeys]] = {}
"""Cache of `peer_keys`, which several parts of the core call while a client moves. It is keyed by object
identity, so each entry keeps its inputs alive.
"""


def peer_keys(state: ClientState | None) -> PeerKeys:
    """Hash a client's identities with each of its networks. Empty if there is no state or remote identity."""
    if state is None or (ike_sa := state.ike_sa).remote_identity is None:
        return ()
    # A change of message IDs or endpoints creates a new state that shares these objects with the old one.
    parts = (
        state.children,
        ike_sa.virtual_addresses,
        ike_sa.remote_identity,
        ike_sa.remote_eap_identity,
    )
    known = _LATEST.get(id(state.children))
    if known is not None and all(map(is_, known[0], parts, strict=False)):
        return known[1]
    if len(_LATEST) >= _LATEST_MAX:
        _LATEST.clear()
    keys = _digests(state)
    _LATEST[id(state.children)] = (parts, keys)
    return keys


def hash_of_identities(*identities: Identity | None) -> hashlib.blake2b:
    """Return a hash that distinguishes peers without containing their identities."""
    digest = hashlib.blake2b(digest_size=_KEY_BYTES, person=b"gossipsa peer")
    for identity in identities:
        data = b"" if identity is None else bytes((identity.type & 0xFF,)) + identity.data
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
    """Return True if one of a peer's two connections may have replaced the other.

    A reconnecting peer requests its previous networks, one CHILD_SA at a time. If each connection has a
    network that the other lacks, the two are meant to coexist. So are route-based tunnels of different
    configurations, whose traffic selectors name no network.
    """
    if one.ike_sa.connection != other.ike_sa.connection and _is_for_any(one) and _is_for_any(other):
        return False
    keys, others = set(peer_keys(one)), set(peer_keys(other))
    return keys <= others or others <= keys


def _is_for_any(state: ClientState) -> bool:
    selectors = [each for child in state.children for each in child.local_selectors + child.remote_selectors]
    return bool(selectors) and all(
        int(each.end) - int(each.start) + 1 == 2**each.end.max_prefixlen for each in selectors
    )


def packed_addresses(state: ClientState | None) -> tuple[bytes, ...]:
    """Return a client's distinct virtual IPs in network byte order. Empty if there is no state."""
    if state is None:
        return ()
    addresses = state.ike_sa.virtual_addresses
    if len(addresses) == 1:
        return (addresses[0].packed,)
    return tuple(dict.fromkeys(address.packed for address in addresses))
