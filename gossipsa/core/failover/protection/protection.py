"""Obstacles to a failover that lie with the owner or the client's network, so that no replica can see them.

They only change what is reported. Copies are still made, and a takeover or a switchover is still tried: a
NAT may let the redirect in after all.
"""

from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import EligibilityVerdict
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.nat_detection import NatCondition

_BEHIND_NAT = IneligibleReason.BEHIND_NAT.because(
    "the client's NAT will probably drop a redirect from another gateway; connect the client to a service "
    "address, or run the client agent (docs/planning.md)"
)
_UNKNOWN_KEYS = IneligibleReason.UNKNOWN_KEYS.because(
    "the client connected before gossipsa started, and no gateway had its copy; wait for its next rekey, or "
    "reconnect it"
)
_STRONGSWAN = 1 << 4
"""In `IkeSa.extensions`: charon's EXT_STRONGSWAN, set if the client has sent strongSwan's vendor ID."""


class OwnerChecks:
    """Finds the obstacles to a failover that a standby's check of its copy does not cover.

    Args:
        first_standby: the gateway that would get a service address if this one died.

    Attributes:
        ike_daemon_obstacle: why no client of our IKE daemon can fail over; empty if they can.
    """

    def __init__(
        self,
        *,
        addresses: AdvertisedAddresses,
        pinholes: NatPinholes,
        replicator: Replicator,
    ) -> None:
        self._replicator = replicator
        self._addresses = addresses
        self._pinholes = pinholes
        self.ike_daemon_obstacle = ""

    def nat_of(self, owned: OwnedRecord) -> str:
        """`ClientStatus.nat` of a local client: `open`, `closed`, or empty if a NAT does not matter."""
        record = owned.record
        if not _is_behind_nat(record) or self._addresses.moves_with_address(record):
            return ""
        if self._addresses.is_service_address(record.state.ike_sa.local.address) and not self._able(owned):
            # The client lacks a standby. Once it has one, the service address may get through its NAT.
            return ""
        return "open" if self._pinholes.is_kept_open(record.client) else "closed"

    def is_redirect_unproven(self, owned: OwnedRecord) -> bool:
        """True if a local client's failover needs a redirect that the client is not known to follow."""
        record, ike_sa = owned.record, owned.record.state.ike_sa
        standby = self._addresses.first_standby(ike_sa.local.address)
        if self._addresses.moves_with_address(record) and standby in (None, *self._able(owned)):
            return False
        # Every client answers at the address that it uses. Libreswan follows only until it rekeys its IKE_SA.
        has_followed = (
            record.last_redirect is not None
            and record.last_redirect.spis == ike_sa.spis
            and (record.home != record.owner or bool(record.former_owners))
            and not self._addresses.is_service_address(ike_sa.local.address)
        )
        return not (
            has_followed or ike_sa.extensions & _STRONGSWAN or self._pinholes.is_kept_open(record.client)
        )

    def obstacle(self, owned: OwnedRecord) -> str:
        """Why a local client is unprotected even if a standby has a usable copy; empty if it is not."""
        if self.ike_daemon_obstacle:
            return self.ike_daemon_obstacle
        if discrepancy := owned.record.state.discrepancy:
            return discrepancy
        if owned.record.awaits_keys:
            return _UNKNOWN_KEYS
        address = owned.record.state.ike_sa.local.address
        if self._addresses.is_unknown(address):
            return IneligibleReason.UNKNOWN_ADDRESS.because(
                f"the client is connected to {address}, which gossipsa neither probes nor moves; make it a "
                "service address if it floats (keepalived), or else add it to `[ike] addresses`"
            )
        if _is_behind_nat(owned.record) and (standby := self.unable_next_holder(owned)):
            return IneligibleReason.BEHIND_NAT.because(
                f"only {standby}, which would get {address}, can reach the client through its NAT, but "
                f"{standby} has no usable copy; `gossipsa explain` shows why"
            )
        if self.nat_of(owned) != "closed":
            return ""
        if self._addresses.is_service_address(address):
            return IneligibleReason.BEHIND_NAT.because(
                f"no live standby can take over {address}, and the client's NAT will probably drop a "
                "redirect from another address; start or undrain a gateway that has it in `[addresses] takes`"
            )
        return _BEHIND_NAT

    def unable_next_holder(self, owned: OwnedRecord) -> GatewayName | None:
        """The gateway that would get a client's address, if only other standbys have a usable copy."""
        standby = self._addresses.first_standby(owned.record.state.ike_sa.local.address)
        able = self._able(owned) if standby else []
        return standby if able and standby not in able else None

    def stays_here(self, address: IpAddress) -> bool:
        """True for a service address of this gateway that no standby would take."""
        return (
            bool(self._addresses.is_address_here(address)) and self._addresses.first_standby(address) is None
        )

    def binds_clients(self, address: IpAddress) -> bool:
        """True for a service address that this gateway could hold. It redirects none of its clients."""
        return self._addresses.binds_clients(address)

    @staticmethod
    def hear_verdict(owned: OwnedRecord | None, sender: GatewayInstance, verdict: EligibilityVerdict) -> None:
        """Note whether a replica has checked its copy of a local client."""
        if owned is not None and owned.record.epoch == verdict.epoch and sender in owned.copies:
            owned.copies[sender].is_unchecked = verdict.is_unchecked

    def obstacle_of_copy(self, record: ClientRecord) -> str:
        """Why this replica's redirect would not reach another gateway's client; empty if it would."""
        is_reached = (
            not _is_behind_nat(record)
            or self._addresses.is_service_address(record.state.ike_sa.local.address)
            or self._pinholes.has_any(record.client)
        )
        return "" if is_reached else _BEHIND_NAT

    def _able(self, owned: OwnedRecord) -> list[GatewayName]:
        """The standbys that have checked their copy and accept the client."""
        return [
            replica.gateway
            for replica in self._replicator.standbys(owned)
            if not owned.copies[replica].is_unchecked
        ]


def _is_behind_nat(record: ClientRecord) -> bool:
    return bool(record.state.ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT)
