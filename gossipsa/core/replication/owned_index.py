"""Owned clients by what the kernel and other records know them by."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from gossipsa.core.replication.client_index import ClientIndex
from gossipsa.core.replication.peer_index import PeerKeys, packed_addresses, peer_keys
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState, IkeSpis


class OwnedIndex:
    """Finds owned clients by IKE_SA, inbound SPI, virtual address, peer, and the address that they speak to.

    `Replicator` keeps it.
    """

    def __init__(self) -> None:
        self._by_ike_sa: ClientIndex[bytes] = ClientIndex()
        """By the responder's SPI of each IKE_SA: that is enough to find one."""
        self._by_inbound_spi: ClientIndex[int] = ClientIndex()
        self._by_address: ClientIndex[bytes] = ClientIndex()
        """By virtual address, packed."""
        self._peers: ClientIndex[bytes] = ClientIndex()
        self._peer_keys: dict[ClientId, PeerKeys] = {}
        self._at: dict[bytes, dict[ClientId, None]] = {}
        """By our own address, packed: few have very many."""
        self._came: dict[ClientId, None] = {}

    def replace(self, client: ClientId, before: ClientState | None, after: ClientState | None) -> None:
        """A client has another state; None stands for one that is not owned."""
        self._by_ike_sa.replace(client, _responder_spis(before), _responder_spis(after))
        self._by_inbound_spi.replace(client, _inbound_spis(before), _inbound_spis(after))
        self._by_address.replace(client, packed_addresses(before), packed_addresses(after))
        self._move(client, _own_address(before), _own_address(after))
        peers, more = self.peer_keys_of(client), peer_keys(after)
        self._peers.replace(client, peers, more)
        if after is None:
            self._peer_keys.pop(client, None)
            self._came.pop(client, None)
        elif peers != more:
            self._peer_keys[client] = more
            self._came[client] = None

    def _move(self, client: ClientId, before: bytes | None, after: bytes | None) -> None:
        if before == after:
            return
        if before is not None:
            del self._at[before][client]
            if not self._at[before]:
                del self._at[before]
        if after is not None:
            self._at.setdefault(after, {})[client] = None

    def at(self, address: IpAddress) -> Collection[ClientId]:
        """The clients that speak to an address of ours. Not a copy."""
        return self._at.get(address.packed, ())

    def peer_keys_of(self, client: ClientId) -> PeerKeys:
        """`peer_keys` of an owned client, without computing them; none of any other."""
        return self._peer_keys.get(client, ())

    def with_ike_sa(self, spis: IkeSpis) -> ClientId | None:
        """The client that has an IKE_SA, or has CHILD_SAs that were made under it."""
        return self._by_ike_sa.latest(spis.responder)

    def with_inbound_spi(self, spi: int) -> ClientId | None:
        """The one that came last, in the rare case that there are two."""
        return self._by_inbound_spi.latest(spi)

    def all_with_inbound_spi(self, spi: int) -> tuple[ClientId, ...]:
        """An inbound SPI is unique at an address: one that came here brings SPIs chosen elsewhere along."""
        return self._by_inbound_spi.of(spi)

    def with_any_address(self, addresses: Iterable[IpAddress]) -> tuple[ClientId, ...]:
        """The clients that have one of these virtual addresses, each once."""
        return self._by_address.with_any(address.packed for address in addresses)

    def of_peer(self, state: ClientState) -> tuple[ClientId, ...]:
        """The clients that are the same peer as one with this state, which is among them if it is owned."""
        found = self._peers.with_any(peer_keys(state))
        # One that was found with the IKE daemon, which has yet to tell of its CHILD_SAs.
        same = self.with_ike_sa(state.ike_sa.spis)
        return found if same is None or same in found else (*found, same)

    def with_any_key(self, keys: PeerKeys) -> tuple[ClientId, ...]:
        """The same by digests of the peer."""
        return self._peers.with_any(keys)

    def take_came(self) -> tuple[ClientId, ...]:
        """The clients that became ours since the last call, or have other networks behind them: whatever else
        is here of the same peer has to be looked at."""
        came, self._came = tuple(self._came), {}
        return came


def _own_address(state: ClientState | None) -> bytes | None:
    return state.ike_sa.local.address.packed if state is not None else None


def _responder_spis(state: ClientState | None) -> tuple[bytes, ...]:
    return tuple([ike_sa.spis.responder for ike_sa in state.ike_sas]) if state is not None else ()


def _inbound_spis(state: ClientState | None) -> tuple[int, ...]:
    if state is None:
        return ()
    carried = [child.inbound_spi for child in state.children]
    return tuple(carried + [part.inbound_spi for part in state.uncarried if part.inbound_spi])
