"""The replicated state of IKE_SAs and CHILD_SAs: what another gateway needs to continue them.

The types are independent of the IKE daemon, whose adapter converts them from and to its own format.
Transforms are IANA IKEv2 numbers. Each type is encoded as a MessagePack array (see wire/codec.py), so a new
field must be added at the end and have a default.
"""

from enum import IntEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.identifiers import IKE_SPI_BYTES, U16, U32, U64, Endpoint, IpAddress, Secret
from gossipsa.ipsec.traffic_selector import TrafficSelector

ADDITIONAL_KEY_EXCHANGES_MAX = 7
"""RFC 9370 section 2.1."""
IKE_SAS_MAX = 16
"""Maximum IKE_SAs per client: the current one, and predecessors whose CHILD_SAs still exist."""
CHILDREN_MAX = 256
"""Maximum CHILD_SAs per client, including those that were just rekeyed."""
SELECTORS_MAX = 255
"""RFC 7296 section 3.13: the Number of TSs field has 8 bits."""
ADDRESSES_MAX = 64
IDENTITY_BYTES_MAX = 4_096
NAME_CHARACTERS_MAX = 255
WINDOW_WORDS_MAX = 128
"""The longest replay window of the kernel (XFRMA_REPLAY_ESN_MAX), in 32-bit words."""
MOBILITY_HEADER = 135
"""The IP protocol of Mobile IPv6 signalling between mobile node and home agent (RFC 6275 section 6.1)."""
MESSAGE_ID_MAX = (1 << 32) - 16
"""Message IDs must not wrap (RFC 7296 section 2.2). The margin leaves room to try the next few IDs."""

IkeSpi = Annotated[bytes, Meta(min_length=IKE_SPI_BYTES, max_length=IKE_SPI_BYTES)]
MessageId = Annotated[int, Meta(ge=0, le=MESSAGE_ID_MAX)]
Name = Annotated[str, Meta(max_length=NAME_CHARACTERS_MAX)]
KeyExchanges = Annotated[tuple[U16, ...], Meta(max_length=ADDITIONAL_KEY_EXCHANGES_MAX)]
Selectors = Annotated[tuple[TrafficSelector, ...], Meta(max_length=SELECTORS_MAX)]


class IpsecMode(IntEnum):
    """RFC 4301 section 3.2."""

    TRANSPORT = 1
    TUNNEL = 2
    BEET = 3


class IkeSpis(msgspec.Struct, frozen=True, array_like=True, order=True, gc=False):
    """SPIs of an IKE_SA (RFC 7296 section 3.1), 8 bytes each, in network order."""

    initiator: IkeSpi
    responder: IkeSpi

    def __str__(self) -> str:
        return f"{self.initiator.hex()}_i {self.responder.hex()}_r"


class Identity(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """RFC 7296 section 3.5: ID type and identification data."""

    type: U16
    data: Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)]


class IkeSa(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """One IKE_SA. Keys are not stored: they are derived from nonces and secrets (RFC 7296 section 2.14)."""

    spis: IkeSpis
    we_initiated: bool
    """True if the gateway was the original initiator; of clients' SAs it is False."""
    ike_version: U16 = 2
    prf: U16
    encryption: U16
    encryption_key_bits: U16
    integrity: U16 | None
    """None with AEAD ciphers."""
    dh: U16
    nonce_i: Secret
    nonce_r: Secret
    shared_secret: Secret
    """g^ir of the exchange that made this SA."""
    old_sk_d: Secret | None = None
    """SK_d of the predecessor, if this SA came from a rekey."""
    old_prf: U16 | None = None
    """PRF of the predecessor. As in charon, it computes SKEYSEED and also expands it into the keys. RFC 7296
    section 2.18 specifies the new PRF for the expansion."""
    authentication: U16 = 0
    """IKEv2 Authentication Method (RFC 7296 section 3.8), 0 if unknown."""
    local: Endpoint
    remote: Endpoint
    local_identity: Identity | None = None
    remote_identity: Identity | None = None
    remote_eap_identity: Identity | None = None
    connection: Name = ""
    """The IKE daemon's name of the configuration that this SA uses."""
    conditions: U64 = 0
    extensions: U64 = 0
    """Bit sets of the IKE daemon, passed through untouched."""
    peer_addresses: Annotated[tuple[Endpoint, ...], Meta(max_length=ADDRESSES_MAX)] = ()
    virtual_addresses: Annotated[tuple[IpAddress, ...], Meta(max_length=ADDRESSES_MAX)] = ()
    """Addresses assigned to the client by configuration payload."""
    message_id_initiator: MessageId = 0
    """Message ID of the next request that the gateway starts."""
    message_id_responder: MessageId = 0
    """Message ID of the next request expected from the client."""
    established: bool = False
    additional_secrets: Secret | None = None
    """The concatenated secrets of the additional key exchanges in the rekey that created this SA (RFC 9370
    section 2.2.4). Those of an initial IKE_SA are reported separately, because each derives new keys as a
    rekey does."""
    additional_key_exchanges: KeyExchanges = ()
    """The methods of those key exchanges; 0 for one that was omitted."""
    is_sk_d_known: bool = True
    """False if SK_d cannot be derived from these fields, because it depends on a postquantum preshared key
    (RFC 8784 section 3) that the IKE daemon does not export."""


class ChildSa(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """One CHILD_SA: a pair of ESP SAs. Keys follow from the SK_d of `ike_spis` (RFC 7296 section 2.17)."""

    ike_spis: IkeSpis
    """The IKE_SA under which it was negotiated; later rekeys of the IKE_SA do not change its keys."""
    name: Name
    inbound_spi: U32
    outbound_spi: U32
    """Host integers whose big-endian form is on the wire. Inbound is client to gateway."""
    mode: IpsecMode
    encryption: U16
    encryption_key_bits: U16
    integrity: U16 | None
    esn: bool
    dh: U16 | None = None
    """Group of a PFS exchange, None without."""
    ipcomp: U16 = 0
    inbound_cpi: U16 = 0
    outbound_cpi: U16 = 0
    we_initiated: bool
    """True if the gateway sent the request that made this CHILD_SA (decides which nonce is Ni)."""
    nonce_i: Secret
    nonce_r: Secret
    shared_secret: Secret | None = None
    local_selectors: Selectors
    remote_selectors: Selectors
    additional_secrets: Secret | None = None
    """The concatenated secrets of additional key exchanges (RFC 9370 section 2.2.4)."""
    additional_key_exchanges: KeyExchanges = ()
    """The methods of those key exchanges; 0 for one that was omitted."""


def ends_of(child: ChildSa, ike_sa: IkeSa) -> tuple[IpAddress, IpAddress]:
    """Return the local and the remote address of a CHILD_SA's ESP SAs.

    These are the IKE_SA's addresses, except for a mobile node (RFC 4877 section 4.2). The SA for its binding
    updates ends at its home address wherever the node is, so both addresses come from the traffic selectors.
    """
    if is_of_mobile_node(child):
        return child.local_selectors[0].start, child.remote_selectors[0].start
    return ike_sa.local.address, ike_sa.remote.address


def is_of_mobile_node(child: ChildSa) -> bool:
    """Return True if a CHILD_SA protects the binding updates between a mobile node and its home agent."""
    if child.mode is not IpsecMode.TRANSPORT or not child.local_selectors or not child.remote_selectors:
        return False
    local, remote = child.local_selectors[0], child.remote_selectors[0]
    is_of_bindings = local.protocol == remote.protocol == MOBILITY_HEADER
    return is_of_bindings and local.start == local.end and remote.start == remote.end


class Uncarried(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """A part of a client's state that cannot be replicated."""

    inbound_spi: U32
    """The SPI of the affected CHILD_SA, or 0."""
    what: Name
    """A description for the log."""

    @property
    def is_discrepancy(self) -> bool:
        """True if the record merely lacks or misdescribes this CHILD_SA. `what` is then a full reason."""
        return self.what.startswith(("unknown-keys:", "sa-differs:"))


class ClientState(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """All IKE and IPsec state of one client.

    `ike_sas` runs from the oldest to the current one: a predecessor stays for as long as a CHILD_SA made
    under it lives. The last one is the client's IKE_SA.
    """

    ike_sas: Annotated[tuple[IkeSa, ...], Meta(min_length=1, max_length=IKE_SAS_MAX)]
    children: Annotated[tuple[ChildSa, ...], Meta(max_length=CHILDREN_MAX)] = ()
    uncarried: Annotated[tuple[Uncarried, ...], Meta(max_length=CHILDREN_MAX)] = ()
    """Parts of the client that cannot be replicated. Any but a discrepancy prevents a move."""

    @property
    def is_bare(self) -> bool:
        """True if no CHILD_SA is known, as for a client adopted without its record until it rekeys them."""
        return not self.children and all(part.is_discrepancy for part in self.uncarried)

    @property
    def lacks_keys(self) -> bool:
        """True if the owner's IKE daemon has a CHILD_SA whose keys gossipsa has missed."""
        return any(part.what.startswith("unknown-keys:") for part in self.uncarried)

    @property
    def awaiting_delete(self) -> set[int]:
        """The outbound SPIs of the CHILD_SAs that a gateway has rekeyed, and has yet to delete."""
        traffic = [(each.name, each.local_selectors, each.remote_selectors) for each in self.children]
        return {
            self.children[before].outbound_spi
            for after, later in enumerate(self.children)
            if later.we_initiated
            for before in range(after)
            if traffic[before] == traffic[after]
        }

    @property
    def discrepancy(self) -> str:
        """How the state differs from the owner's real SAs, as `REASON: details`; empty if it agrees."""
        for part in self.uncarried:
            if part.is_discrepancy:
                return part.what
        return ""

    @property
    def ike_sa(self) -> IkeSa:
        """The current IKE_SA."""
        return self.ike_sas[-1]

    def shares_ike_sa(self, other: ClientState) -> bool:
        """Return True if both states have an IKE_SA in common, and so describe the same connection."""
        return not {ike_sa.spis for ike_sa in self.ike_sas}.isdisjoint(
            ike_sa.spis for ike_sa in other.ike_sas
        )

    def with_message_ids(self, *, initiator: int, responder: int) -> ClientState:
        """Return the state with these message IDs in the current IKE_SA."""
        current = self.ike_sas[-1]
        if (current.message_id_initiator, current.message_id_responder) == (initiator, responder):
            return self
        current = msgspec.structs.replace(
            current, message_id_initiator=initiator, message_id_responder=responder
        )
        return msgspec.structs.replace(self, ike_sas=(*self.ike_sas[:-1], current))


class SaCounters(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """The sequence numbers of one CHILD_SA, as read from the kernel."""

    outbound_spi: U32
    inbound_spi: U32
    sent: U64
    """Last sequence number sent by the gateway (oseq)."""
    received: U64
    """Highest sequence number received and authenticated (seq)."""
    window_bitmap: Annotated[tuple[U32, ...], Meta(max_length=WINDOW_WORDS_MAX)] = ()
    """32-bit words of the kernel's replay bitmap (xfrm_replay_state_esn), empty if unknown."""
