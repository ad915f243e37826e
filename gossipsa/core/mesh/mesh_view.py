"""The membership as failover and replica placement see it: SWIM's state, plus each gateway's metadata."""

from gossipsa.core.mesh.mesh_message import METADATA_DECODER, GatewayMetadata
from gossipsa.core.replication.placement import Candidate
from gossipsa.core.swim.messages import MemberState
from gossipsa.core.swim.outputs import MeshPath
from gossipsa.core.swim.swim import Swim
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress
from gossipsa.wire.codec import MessageDecodeError
from gossipsa.wire.keyring import Keyring

_METADATA_MAX = 2_048
"""The size of the metadata cache: more than the number of members at any one time."""
ROUND_TRIP_UNKNOWN_NS = 100_000_000
"""The round-trip time assumed for a gateway that was never measured and has no estimate."""


class MeshView:
    """Implements `model.members.Members` on top of `Swim`. Sites and zones come from mesh identities."""

    def __init__(self, swim: Swim, keyring: Keyring) -> None:
        self._swim = swim
        self._keyring = keyring
        self._metadata: dict[GatewayName, tuple[bytes, GatewayMetadata | None]] = {}
        self.drains_for_faults = 0
        """While failed checks drain this gateway, their number; otherwise 0."""
        self.failed_drills: frozenset[GatewayName] = frozenset()

    def is_alive(self, name: GatewayName) -> bool:
        return self._swim.state(name) is MemberState.ALIVE

    def takes_clients(self, name: GatewayName) -> bool:
        metadata = self.metadata(name)
        return (
            self.is_alive(name) and metadata is not None and metadata.capacity > 0 and not metadata.draining
        )

    def is_draining(self, name: GatewayName) -> bool:
        """Return True if a gateway announces that it is being drained."""
        metadata = self.metadata(name)
        return metadata is not None and metadata.draining

    def faults(self, name: GatewayName) -> int:
        metadata = self.metadata(name)
        return metadata.faults if metadata else 0

    def drops_traffic(self, name: GatewayName) -> bool:
        return name in self.failed_drills

    def is_evacuating(self) -> bool:
        return self.drains_for_faults > 0

    def is_healthy_enough(self, name: GatewayName) -> bool:
        return not self.drains_for_faults or self.faults(name) < self.drains_for_faults

    def is_live(self, name: GatewayName) -> bool:
        return self._swim.is_live(name)

    def has_left(self, name: GatewayName) -> bool:
        return self._swim.state(name) is MemberState.LEFT

    def live(self) -> tuple[GatewayName, ...]:
        return tuple(instance.gateway for instance in self._swim.live_instances())

    def round_trip_ns(self, name: GatewayName) -> int:
        rtt_ns = self._swim.rtt_ns(name)
        return self._estimate_ns(name) if rtt_ns is None else rtt_ns

    def path_delay_ns(self, name: GatewayName) -> int:
        return self._swim.path_rtt_ns(name) or self.round_trip_ns(name)

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        metadata = self.metadata(name)
        return metadata.ike_addresses if metadata else ()

    @property
    def site(self) -> str:
        """This gateway's site; empty if it has none."""
        return self._keyring.own.site

    def separation(self, name: GatewayName) -> int:
        """See `Members`. Only labels that both gateways have count."""
        ours, theirs = self._keyring.own, self._keyring.identity_of(name)
        if theirs is None or (ours.site and ours.site == theirs.site):
            return 0
        if ours.zone and theirs.zone and ours.zone != theirs.zone:
            return 2
        return int(bool(ours.site and theirs.site))

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        place = self._swim.place(name)
        return None if place is None else GatewayInstance(name, place[0])

    def metadata(self, name: GatewayName) -> GatewayMetadata | None:
        """Return the published metadata of a gateway, or of this one; None if unknown or unreadable."""
        metadata = self._swim.metadata_of(name)
        return None if metadata is None else self._decoded(name, metadata)

    def live_instances(self) -> frozenset[GatewayInstance]:
        return frozenset(self._swim.live_instances())

    def candidates(self) -> tuple[Candidate, ...]:
        """Return the gateways that could be replicas.

        Records are sent over TCP, so gateways whose TCP path is blocked are left out. If that is true of all,
        they are returned as suspected, and keep the copies that they have.
        """
        found: list[Candidate] = []
        out_of_reach: list[Candidate] = []
        for instance in self._swim.live_instances():
            name = instance.gateway
            metadata, identity = self.metadata(name), self._keyring.identity_of(name)
            if metadata is None:
                continue
            is_closed = MeshPath.STREAM in self._swim.closed_paths(name)
            (out_of_reach if is_closed else found).append(
                Candidate(
                    instance=instance,
                    # Prefer the path's own delay, or copies would move just when gateways are busiest.
                    round_trip_ns=self.path_delay_ns(name),
                    site=identity.site if identity else "",
                    zone=identity.zone if identity else "",
                    capacity=metadata.capacity,
                    records=metadata.records,
                    draining=metadata.draining,
                    suspected=is_closed or self._swim.state(name) is MemberState.SUSPECT,
                )
            )
        return tuple(found or out_of_reach)

    def _decoded(self, name: GatewayName, metadata: bytes) -> GatewayMetadata | None:
        known = self._metadata.get(name)
        if known is None or known[0] != metadata:
            if len(self._metadata) >= _METADATA_MAX:
                # Names can accumulate without limit. Current members are decoded again on demand.
                self._metadata.clear()
            # A later version may use an encoding that is unreadable here. Keep the previous value then.
            before = known[1] if known else None
            known = self._metadata[name] = (metadata, _decode(metadata) or before)
        return known[1]

    def _estimate_ns(self, name: GatewayName) -> int:
        estimate_ns = self._swim.estimate_rtt_ns(self._swim.name, name)
        return ROUND_TRIP_UNKNOWN_NS if estimate_ns is None else estimate_ns


def _decode(metadata: bytes) -> GatewayMetadata | None:
    try:
        return METADATA_DECODER.decode(metadata)
    except MessageDecodeError:
        return None
