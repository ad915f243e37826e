"""IKEv1 peers, which have no record but appear in the status as unprotected clients."""

import msgspec

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import ClientStatus


class Ikev1Peer(msgspec.Struct, frozen=True, kw_only=True):
    """An established IKEv1 SA of this gateway's IKE daemon."""

    client: ClientId
    spis: IkeSpis
    connection: str
    identity: str
    local: IpAddress
    remote: Endpoint
    virtual_addresses: tuple[str, ...]
    inbound_spis: tuple[int, ...]

    @property
    def names(self) -> tuple[str, ...]:
        """The names by which an operator can find the peer."""
        return (self.identity, *self.virtual_addresses, str(self.remote.address))

    def status(self, *, owner: str) -> ClientStatus:
        return ClientStatus(
            client=self.client.hex(),
            role="owner",
            owner=owner,
            epoch="0",
            sequence=0,
            remote=str(self.remote),
            virtual_addresses=self.virtual_addresses,
            children=len(self.inbound_spis),
            replicas=(),
            acknowledged=0,
            ike_spis=str(self.spis),
            inbound_spis=tuple(f"{spi:08x}" for spi in self.inbound_spis),
            identity=self.identity,
            connection=self.connection,
            movable=False,
            unprotected_because=IneligibleReason.IKEV1.because("only IKEv2 clients can fail over"),
        )
