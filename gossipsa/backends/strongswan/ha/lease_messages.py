"""HA messages that change charon's leases. No IO.

When charon deletes an IKE_SA, it releases the virtual IPs that the IKE_SA has at that moment, in the name of
its peer. An IKE_UPDATE replaces them without releasing any. Source: strongSwan, src/libcharon/sa/ike_sa.c.
"""

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address

from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, HaValue, IkeId
from gossipsa.backends.strongswan.vici.sa_listing import ListedIkeSa
from gossipsa.identifiers import ClientId, Endpoint, IpAddress, Secret
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.security_association import ClientState, Identity, IkeSa, IkeSpis
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform

CONNECTION = "gossipsa-leases"
SPI_PREFIX = b"gsapool"
"""Begins the initiator's SPI of the IKE_SAs that lease placeholders. They are not clients."""

_MARKER = IkeId(version=2, spis=IkeSpis(b"gossipsa", b"address."), we_initiated=False)
DELETE_MARKER = HaMessage(MessageType.IKE_DELETE, ((Attribute.IKE_ID, _MARKER),))
_ADD_MARKER = HaMessage(
    MessageType.IKE_ADD,
    (
        (Attribute.IKE_VERSION, 2),
        (Attribute.IKE_ID, _MARKER),
        (Attribute.ALG_ENCR, int(EncryptionTransform.AES_CBC)),
        (Attribute.ALG_ENCR_LEN, 128),
        (Attribute.ALG_INTEG, int(IntegrityTransform.SHA2_256_128)),
        (Attribute.ALG_PRF, int(PrfTransform.HMAC_SHA2_256)),
        (Attribute.NONCE_I, Secret(bytes(16))),
        (Attribute.NONCE_R, Secret(bytes(16))),
        (Attribute.SECRET, Secret(bytes(32))),
    ),
)
_NEW_MARKER = (DELETE_MARKER, _ADD_MARKER)
"""Creates a passive IKE_SA without a peer, after deleting any that an interrupted attempt left."""
_NO_ADDRESS = IPv4Address("255.255.255.255")
_ADDRESSES_A_MESSAGE = 16
"""Fits the smallest `ha_message_bytes_max`, with IPv6 and the longest connection name."""


class LeaseWatcher:
    """Follows the clients that gossipsa puts into charon and takes out. This one lets charon release all."""

    def importing(self, client: ClientId, state: ClientState) -> None:
        """The client's import begins."""

    def leaving(self, client: ClientId, state: ClientState) -> None:
        """The client is about to be deleted from charon, or its import has failed."""

    def keeps(self, connection: str, address: IpAddress) -> bool:
        """True if the lease must outlast such a deletion."""
        return False


def keeping_messages(sa: IkeSa | ListedIkeSa, watcher: LeaseWatcher) -> Iterator[HaMessage]:
    """What must precede the deletion of an IKE_SA whose client may be served elsewhere."""
    released = [each for each in sa.virtual_addresses if not watcher.keeps(sa.connection, each)]
    if len(released) < len(sa.virtual_addresses):
        yield with_addresses(IkeId(version=2, spis=sa.spis, we_initiated=sa.we_initiated), released)


def is_placeholder(spis: IkeSpis | None) -> bool:
    return spis is not None and spis.initiator.startswith(SPI_PREFIX)


def with_addresses(
    ike_id: IkeId, addresses: Sequence[IpAddress], *more: tuple[Attribute, HaValue]
) -> HaMessage:
    """The message that replaces an IKE_SA's virtual IPs. Those that it had stay leased."""
    given = ((Attribute.REMOTE_VIP, Endpoint(each, 0)) for each in addresses or (_NO_ADDRESS,))
    return HaMessage(MessageType.IKE_UPDATE, ((Attribute.IKE_ID, ike_id), *more, *given))


def marking_messages(connection: str, addresses: Sequence[IpAddress]) -> Iterator[HaMessage]:
    """The messages that reserve addresses in the ha pools of a connection."""
    if addresses:
        yield from _NEW_MARKER
        for some in _in_parts(addresses):
            yield with_addresses(_MARKER, some, (Attribute.CONFIG_NAME, connection))
        yield with_addresses(_MARKER, ())
        yield DELETE_MARKER


def unmarking_messages(
    connection: str, addresses: Sequence[IpAddress], lessee: Identity | None = None
) -> Iterator[HaMessage]:
    """The messages that release addresses in the pools of a connection. Only ha pools need no `lessee`."""
    named = () if lessee is None else ((Attribute.REMOTE_ID, lessee),)
    for some in _in_parts(addresses):
        yield from _NEW_MARKER
        yield with_addresses(_MARKER, some, *named, (Attribute.CONFIG_NAME, connection))
        yield DELETE_MARKER


def receipt_messages(receipt: IpAddress) -> Iterator[HaMessage]:
    """The messages after which charon lists an IKE_SA with this virtual IP, until `DELETE_MARKER`."""
    yield from _NEW_MARKER
    yield with_addresses(_MARKER, (receipt,), (Attribute.CONFIG_NAME, CONNECTION))


def _in_parts(addresses: Sequence[IpAddress]) -> Iterator[Sequence[IpAddress]]:
    for start in range(0, len(addresses), _ADDRESSES_A_MESSAGE):
        yield addresses[start : start + _ADDRESSES_A_MESSAGE]
