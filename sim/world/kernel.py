"""A simulated kernel: the in-memory SAD, with extra access for checkers and faults."""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Answer, KernelSa, NewSa, OutboundBlock, SaId, SetNumbers
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.kernel.prefix import covering_prefix
from gossipsa.backends.memory.sad import MemorySad
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.traffic_selector import Network

_REMEMBERED_MAX = 1 << 16


class SimulatedKernel(MemorySad):
    """The kernel of one host, from boot to power cut.

    Args:
        carries: called with the first address of each destination selector of a new SA.
    """

    def __init__(
        self, *, random_bytes: Callable[[int], bytes], carries: Callable[[IpAddress], None] = lambda _: None
    ) -> None:
        super().__init__(random_bytes=random_bytes)
        self._carries = carries
        self.decoy_keys: set[str] = set()
        """The names of the random keys with which the IKE daemon has imported clients."""
        self._blocks: dict[OutboundBlock, None] = {}
        self.own_policies: dict[Network, tuple[Network, int]] = {}
        """gossipsa's policies that no IKE daemon has replaced: local network and reqid by remote network."""
        self._policies_of_ike_daemons: dict[Network, None] = {}
        """Policies outlive SAs. A packet with a policy but no SA is dropped; one with neither leaves in the
        clear.
        """

    def add_own_policies(self, policies: Sequence[tuple[Network, Network, int]]) -> bool:
        """Add gossipsa's policies (remote network, local network, reqid), unless one of them exists."""
        new = {remote: (local, reqid) for remote, local, reqid in policies}
        if len(new) < len(policies) or not self._policies_of_ike_daemons.keys().isdisjoint(new):
            return False
        self.change_policies(added=new)
        self.own_policies.update(new)
        return True

    def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        for sa in sas:
            for selector in sa.destinations:
                self._carries(selector.start)
        return super().add_sas(sas)

    def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        self._blocks.update(dict.fromkeys(blocks))
        return super().block_outbound(blocks)

    def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        for block in blocks:
            self._blocks.pop(block, None)
        return super().unblock_outbound(blocks)

    def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        answers = super().delete_outbound_policies(destinations)
        for block, refusal in zip(destinations, answers, strict=True):
            if refusal is None:
                self.change_policies(deleted=map(covering_network, block.destinations))
        return answers

    def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        answers = super().delete_unused_policies(destinations)
        for block, refusal in zip(destinations, answers, strict=True):
            if refusal is None:
                unused = (each for each in block.destinations if covering_prefix(each) not in self._policies)
                self.change_policies(deleted=map(covering_network, unused))
        return answers

    def change_policies(self, *, added: Iterable[Network] = (), deleted: Iterable[Network] = ()) -> None:
        """Add and delete an IKE daemon's outbound policies."""
        added, deleted = tuple(added), tuple(deleted)
        for network in (*added, *deleted):
            self.own_policies.pop(network, None)
        for network in deleted:
            self._policies_of_ike_daemons.pop(network, None)
        self._policies_of_ike_daemons.update(dict.fromkeys(added))

    def lets_out_unsealed(self, inner_address: IpAddress) -> bool:
        """True if a packet for that address is neither encrypted nor dropped."""
        return not self.is_blocked(inner_address) and not any(
            inner_address in network for network in self._policies_of_ike_daemons
        )

    def is_blocked(self, inner_address: IpAddress) -> bool:
        """Return whether an outbound block covers that address."""
        return any(
            int(selector.start) <= int(inner_address) <= int(selector.end)
            for block in self._blocks
            for selector in block.destinations
        )

    def outbound_sas(self, remote: IpAddress) -> tuple[KernelSa, ...]:
        """SAs towards a client's outer address, the oldest first."""
        return tuple(sa.to_kernel_sa() for sa_id, sa in self._sas.items() if sa_id.destination == remote)

    def serves(self, remote: IpAddress, inner_address: IpAddress) -> bool:
        """True if packets for a client leave this gateway."""
        has_sa = any(sa_id.destination == remote for sa_id in self._sas)
        return has_sa and not self.is_blocked(inner_address)

    def move_sa(self, old: SaId, new: NewSa) -> None:
        """Move an SA as charon does: delete it, and add it again with its keys and counters."""
        sa = self._sas.get(old)
        if sa is None:
            return
        self._delete(old)
        self._add(replace(new, encryption_key=sa.new.encryption_key, integrity_key=sa.new.integrity_key))
        moved = self._sas[new.id]
        moved.sent, moved.packets, moved.window = sa.sent, sa.packets, sa.window
        moved.soft, moved.hard, moved.is_dying, moved.is_used = sa.soft, sa.hard, sa.is_dying, sa.is_used

    def note_decoys(self, sas: Iterable[NewSa]) -> None:
        self.decoy_keys.update(_name_of(sa.encryption_key) for sa in sas)

    def key_name(self, sa_id: SaId) -> str:
        """Return a digest that identifies an SA's key."""
        return _name_of(self._sas[sa_id].new.encryption_key)

    def source_of(self, sa_id: SaId) -> IpAddress:
        """Return the source address of an SA."""
        return self._sas[sa_id].new.source

    def is_from_peer(self, inbound: SaId, source: Endpoint) -> bool:
        """Return whether an inbound SA expects its packets from this endpoint."""
        new = self._sas[inbound].new
        return new.source == source.address and (not new.encapsulation or new.encapsulation[0] == source.port)

    def set_back(self, sa_id: SaId, numbers: int) -> None:
        """Lower an SA's sequence number, which gossipsa's own interface refuses."""
        sa = self._sas[sa_id]
        sa.sent = max(0, sa.sent - numbers)

    def use_up(self, sa: KernelSa, packets: int) -> int:
        """Counts packets as sent, as far as the limit allows. Returns the last number used."""
        last = min(sa.sent + packets, sa.packet_limit)
        self.set_numbers([SetNumbers(id=sa.id, sent=last)])
        return last


@lru_cache(maxsize=_REMEMBERED_MAX)
def _name_of(key: bytes) -> str:
    return hashlib.blake2b(key, digest_size=8).hexdigest()
