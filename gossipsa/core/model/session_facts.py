"""What events and the session log say about a session: the parts of its record that contain no key."""

from typing import Annotated, NamedTuple

from msgspec import Meta

from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import Epoch, GatewayName, IpAddress
from gossipsa.ikev2.identity_text import identity_text
from gossipsa.ipsec.security_association import (
    ADDRESSES_MAX,
    IDENTITY_BYTES_MAX,
    NAME_CHARACTERS_MAX,
    Identity,
    Name,
)
from gossipsa.wire.codec import Value


class Login(Value, frozen=True):
    """The facts that a session keeps when its client roams or moves to another gateway."""

    ike_identity: Identity | None
    eap_identity: Identity | None
    connection: Name
    virtual_ips: Annotated[tuple[IpAddress, ...], Meta(max_length=ADDRESSES_MAX)]

    @property
    def identity(self) -> str:
        """The EAP identity, or else the IKE identity. The client chooses this text."""
        return identity_text(self.eap_identity or self.ike_identity)


class SessionFacts(NamedTuple):
    """One version of a client's record."""

    login: Login
    remote: IpAddress
    owner: GatewayName
    epoch: Epoch
    sequence: int
    started_ms: int

    @classmethod
    def of(cls, record: ClientRecord) -> SessionFacts:
        sa = record.state.ike_sa
        # An own record has not passed a decoder, and a stored value beyond its limits would look like damage.
        login = Login(
            _bounded(sa.remote_identity),
            _bounded(sa.remote_eap_identity),
            sa.connection[:NAME_CHARACTERS_MAX],
            sa.virtual_addresses[:ADDRESSES_MAX],
        )
        return cls(login, sa.remote.address, record.owner, record.epoch, record.sequence, record.started_ms)


def _bounded(identity: Identity | None) -> Identity | None:
    return identity and Identity(identity.type, identity.data[:IDENTITY_BYTES_MAX])
